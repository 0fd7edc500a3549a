//! `highwater schema check`: tells whether a subject would accept a schema. Changes nothing.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text, say};
use highwater_client::{Admin, ErrorCode, v1};
use serde_json::json;

use super::schema_file::SchemaFile;
use super::{parse_subject, parse_version};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema check payments-value payment.avsc",
    "highwater schema check payments-value payment.avsc --against 1",
))]
pub struct CheckArgs {
    /// Name of the subject
    #[arg(value_parser = parse_subject)]
    subject: String,
    #[command(flatten)]
    schema: SchemaFile,
    /// Compare only with this version: a number, or latest [default: those that the compatibility level names]
    #[arg(long, value_name = "VERSION", value_parser = parse_version)]
    against: Option<u32>,
}

pub(super) async fn run(args: CheckArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let (subject, definition) = (args.subject, Some(args.schema.read()?));
    let request =
        v1::CheckSchemaCompatibilityRequest { subject: subject.clone(), definition, version: args.against };
    let reasons = admin.check_schema_compatibility(&request).await?.incompatibilities;
    if format == OutputFormat::Json {
        print_json(
            &json!({ "subject": subject, "is_compatible": reasons.is_empty(), "incompatibilities": reasons }),
        )?;
    }
    if !reasons.is_empty() {
        return Err(CliError::IncompatibleSchema { subject, reasons });
    }
    // A misspelled subject passes every check.
    let latest = v1::GetSchemaVersionRequest { subject: subject.clone(), ..Default::default() };
    if admin
        .get_schema_version(&latest)
        .await
        .is_err_and(|error| error.code() == Some(ErrorCode::UnknownSubject))
    {
        say(&format!("warning: {subject} has no version to compare with; see `highwater schema list`"));
    }
    match format {
        OutputFormat::Json => Ok(()),
        OutputFormat::Table => print_text(&format!("the schema is compatible with {}\n", escaped(&subject))),
    }
}
