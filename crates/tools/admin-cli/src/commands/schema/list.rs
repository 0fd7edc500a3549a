//! `highwater schema list`: lists subjects.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Table, print_json, print_text, say};
use highwater_client::{Admin, v1};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only subjects whose names start with this text
    prefix: Option<String>,
    /// Include deleted subjects
    #[arg(long)]
    deleted: bool,
}

pub(super) async fn run(args: ListArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let mut request =
        v1::ListSubjectsRequest { name_prefix: args.prefix.unwrap_or_default(), ..Default::default() };
    if args.deleted {
        request.set_deleted(v1::DeletedSchemas::Included);
    }
    let subjects = admin.list_subjects(&request).await?;
    if format == OutputFormat::Json {
        return print_json(&subjects.iter().map(view).collect::<Vec<_>>());
    }
    if subjects.is_empty() {
        match request.name_prefix.as_str() {
            "" => say("no subjects; create one with `highwater schema register SUBJECT FILE`"),
            prefix => say(&format!("no subject begins with '{prefix}'; `highwater schema list` shows all")),
        }
        return Ok(());
    }
    let mut table =
        Table::new(&["SUBJECT", "FORMAT", "VERSION", "ID", "COMPATIBILITY", "STATE"]).optional(&["STATE"]);
    for subject in subjects {
        let (version, id) = (subject.latest_version.to_string(), subject.latest_id.to_string());
        let state = if subject.is_deleted { "deleted" } else { "" };
        table.row(vec![subject.name, subject.format, version, id, subject.compatibility, state.to_owned()]);
    }
    print_text(&table.render())
}

fn view(subject: &v1::SubjectSummary) -> Value {
    json!({
        "subject": subject.name,
        "format": subject.format,
        "version": subject.latest_version,
        "id": subject.latest_id,
        "compatibility": subject.compatibility,
        "is_deleted": subject.is_deleted,
    })
}
