//! `highwater schema delete`: deletes a version or a subject, first softly and then for good.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::{Admin, v1};
use serde_json::json;

use super::{LATEST, parse_subject, parse_version};
use crate::confirm::confirm;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema delete payments-value 2",
    "highwater schema delete payments-value                   # all versions",
    "highwater schema delete payments-value --permanent       # after the command above",
))]
pub struct DeleteArgs {
    /// Name of the subject
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Number of the version, or latest [default: all versions]
    #[arg(value_name = "VERSION", value_parser = parse_version)]
    number: Option<u32>,
    /// Remove versions that are already deleted. Records with these versions can no longer be decoded
    #[arg(long)]
    permanent: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(args: DeleteArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let DeleteArgs { subject, number, permanent, yes } = args;
    if permanent {
        let which = match number {
            None => "all versions".to_owned(),
            Some(LATEST) => "the latest version".to_owned(),
            Some(number) => format!("version {number}"),
        };
        let loss = "Nobody can decode a record once no subject has its schema.";
        confirm(&format!("This removes {which} of {subject} for good. {loss}"), yes)?;
    }
    let request = v1::DeleteSchemaVersionsRequest { subject: subject.clone(), version: number, permanent };
    let versions = admin.delete_schema_versions(&request).await?;
    if format == OutputFormat::Json {
        return print_json(&json!({ "subject": subject, "versions": versions, "is_permanent": permanent }));
    }
    let which = match versions.as_slice() {
        [number] => format!("version {number}"),
        all => format!("{} versions", all.len()),
    };
    let how = if permanent { " permanently" } else { "; existing records can still be decoded" };
    print_text(&format!("deleted {which} of {}{how}\n", escaped(&subject)))
}
