//! `highwater rabbitmq import` and `export`: definitions files.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, escaped, print_json, print_text, say};
use highwater_client::{Client, v1};
use highwater_definitions::{INDENTED_FILE_BYTES_MAX, compact};
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater rabbitmq import definitions.json --dry-run",
    "rabbitmqctl export_definitions - | highwater rabbitmq import -",
))]
pub struct ImportArgs {
    /// The definitions, or - for stdin
    file: PathBuf,
    /// Only check the file, and show what would change
    #[arg(long)]
    dry_run: bool,
    /// Leave out shovels, federation and exchanges of unknown types, instead of refusing the file
    #[arg(long)]
    skip_unsupported: bool,
    /// Leave out the bindings whose queue or exchange does not exist, instead of refusing the file
    #[arg(long)]
    skip_dangling_bindings: bool,
    /// Import the export of a single virtual host into this one, which must exist
    #[arg(long, value_name = "HOST")]
    vhost: Option<String>,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Export only this virtual host, without users and permissions
    #[arg(long, value_name = "HOST")]
    vhost: Option<String>,
}

pub(super) async fn import(args: ImportArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let report = match compact(&read(&args.file)?) {
        Ok(file) => {
            let request = v1::ImportDefinitionsRequest {
                file: file.into(),
                virtual_host: args.vhost.unwrap_or_default(),
                validate_only: args.dry_run,
                skip_unsupported: args.skip_unsupported,
                skip_dangling_bindings: args.skip_dangling_bindings,
            };
            client.admin().import_definitions(&request).await?
        }
        Err(problems) => v1::ImportDefinitionsResponse { problems: problems.lines(), ..Default::default() },
    };
    let is_accepted = report.problems.is_empty();
    match format {
        OutputFormat::Json => print_json(&report_json(&report, is_accepted && !args.dry_run))?,
        OutputFormat::Table if is_accepted => print_text(&report_text(&report, args.dry_run))?,
        OutputFormat::Table => {}
    }
    if is_accepted { Ok(()) } else { Err(CliError::DefinitionsRefused { problems: report.problems }) }
}

pub(super) async fn export(args: ExportArgs, client: &Client) -> Result<(), CliError> {
    let request = v1::ExportDefinitionsRequest { virtual_host: args.vhost.unwrap_or_default() };
    let export = client.admin().export_definitions(&request).await?;
    export.notes.iter().for_each(|note| say(&format!("note: {note}")));
    print_text(&(export.file + "\n"))
}

/// Reads a file, or stdin for `-`. Stops just beyond the size that an import accepts.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    let failed = |cause| CliError::Unreadable { name: path.display().to_string(), cause };
    let input: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path).map_err(failed)?),
    };
    let mut bytes = Vec::new();
    input.take(INDENTED_FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

fn report_json(report: &v1::ImportDefinitionsResponse, is_imported: bool) -> Value {
    let count = |v1::DefinitionCount { kind, created, changed, unchanged }: &v1::DefinitionCount| {
        (kind.clone(), json!({ "created": created, "changed": changed, "unchanged": unchanged }))
    };
    json!({
        "imported": is_imported,
        "counts": report.counts.iter().map(count).collect::<Value>(),
        "problems": report.problems,
        "skipped": report.skipped,
        "notes": report.notes,
    })
}

fn report_text(report: &v1::ImportDefinitionsResponse, is_dry_run: bool) -> String {
    let mut table = Table::new(&["KIND", "NEW", "CHANGED", "UNCHANGED"]);
    for v1::DefinitionCount { kind, created, changed, unchanged } in &report.counts {
        table.row(vec![
            kind.replace('_', " "),
            created.to_string(),
            changed.to_string(),
            unchanged.to_string(),
        ]);
    }
    let mut text = table.render() + "\n";
    for (label, lines) in [("skipped", &report.skipped), ("note", &report.notes)] {
        text.extend(lines.iter().map(|line| format!("{label}: {}\n", escaped(line))));
    }
    text + if is_dry_run { "the file can be imported; nothing was changed\n" } else { "imported\n" }
}
