//! `highwater schema`: the commands of the schema registry.

mod check;
mod copy;
mod delete;
mod describe;
mod export;
mod import;
mod list;
mod register;
mod schema_file;
mod settings;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_client::Client;

/// How requests name the latest version of a subject.
const LATEST: u32 = 0;

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects. A subject is the history of one schema, such as orders-value for the values of orders
    #[command(after_help = examples!("highwater schema list orders"))]
    List(list::ListArgs),
    /// Show a schema, and the versions of its subject
    Describe(describe::DescribeArgs),
    /// Add a schema to a subject, unless the subject has it already
    Register(register::RegisterArgs),
    /// Check whether a schema is compatible with a subject. Exits with 1 if it is not
    Check(check::CheckArgs),
    /// Soft-delete a version or a whole subject. Existing records can still be decoded
    Delete(delete::DeleteArgs),
    /// Show the compatibility level and the mode of the registry or of a subject
    #[command(after_help = examples!(
        "highwater schema settings",
        "highwater schema settings orders-value",
    ))]
    Settings(settings::ScopeArgs),
    /// Change the compatibility level or the mode of the registry or of a subject
    Set(settings::SetArgs),
    /// Copy another registry into this cluster, with its ids
    Import(import::ImportArgs),
    /// Copy this cluster's schemas into another registry, with their ids
    Export(export::ExportArgs),
}

pub async fn run(command: SchemaCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let admin = &client.admin();
    match command {
        SchemaCommand::List(args) => list::run(args, admin, format).await,
        SchemaCommand::Describe(args) => describe::run(args, admin, format).await,
        SchemaCommand::Register(args) => register::run(args, admin, format).await,
        SchemaCommand::Check(args) => check::run(args, admin, format).await,
        SchemaCommand::Delete(args) => delete::run(args, admin, format).await,
        SchemaCommand::Settings(args) => settings::show(args, admin, format).await,
        SchemaCommand::Set(args) => settings::set(args, admin, format).await,
        SchemaCommand::Import(args) => import::run(args, admin, format).await,
        SchemaCommand::Export(args) => export::run(args, admin, format).await,
    }
}

/// In a request, the empty subject means the whole registry. An unset variable in a script must not.
fn parse_subject(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("the subject must not be empty") } else { Ok(text.to_owned()) }
}

fn parse_version(text: &str) -> Result<u32, &'static str> {
    match text {
        "latest" => Ok(LATEST),
        _ => text.parse().ok().filter(|number| *number > 0).ok_or("expected a number from 1, or latest"),
    }
}
