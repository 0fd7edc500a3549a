//! `highwater schema register`: adds a schema to a subject.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::{Admin, v1};

use super::describe::version_view;
use super::parse_subject;
use super::schema_file::SchemaFile;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema register payments-value payment.avsc",
    "highwater schema register orders-value order.proto --reference money.proto=money:1",
))]
pub struct RegisterArgs {
    /// Name of the subject, usually TOPIC-value or TOPIC-key. A missing subject is created
    #[arg(value_parser = parse_subject)]
    subject: String,
    #[command(flatten)]
    schema: SchemaFile,
    /// Sort the parts whose order has no meaning, such as the keys of a JSON schema
    #[arg(long)]
    normalize: bool,
}

pub(super) async fn run(args: RegisterArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let request = v1::RegisterSchemaRequest {
        subject: args.subject,
        definition: Some(args.schema.read()?),
        normalize: args.normalize,
        ..Default::default()
    };
    let registered = admin.register_schema(&request).await?;
    let version = registered.version.ok_or(CliError::IncompleteAnswer { what: "the version" })?;
    if format == OutputFormat::Json {
        let mut view = version_view(&version);
        view["is_new"] = registered.is_new.into();
        return print_json(&view);
    }
    let done = if registered.is_new { "registered" } else { "already registered as" };
    let v1::SchemaVersion { subject, version, id, .. } = version;
    print_text(&format!("{done} version {version} of {}, with id {id}\n", escaped(&subject)))
}
