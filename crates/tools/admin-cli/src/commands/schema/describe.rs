//! `highwater schema describe`: shows one schema, with the versions of its subject or those that have its id.

use std::io::{self, IsTerminal as _};

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, escaped, escaped_lines, print_json, print_text};
use highwater_client::{Admin, v1};
use serde_json::{Value, json};

use super::{LATEST, parse_subject, parse_version};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema describe payments-value",
    "highwater schema describe payments-value 1 --text > payment.avsc",
    "highwater schema describe --id 17                        # the schema that a record names",
))]
pub struct DescribeArgs {
    /// Name of the subject
    #[arg(required_unless_present = "id", value_parser = parse_subject)]
    subject: Option<String>,
    /// Number of the version [default: latest]
    #[arg(value_name = "VERSION", value_parser = parse_version)]
    number: Option<u32>,
    /// Show the schema with this id, and the versions that have it
    #[arg(long, conflicts_with = "subject")]
    id: Option<u32>,
    /// Include deleted versions
    #[arg(long)]
    deleted: bool,
    /// Print only the schema's text
    #[arg(long)]
    text: bool,
}

struct Description {
    shown: v1::SchemaVersion,
    definition: v1::SchemaDefinition,
    referenced_by_ids: Vec<u32>,
    versions: Vec<v1::SchemaVersion>,
}

pub(super) async fn run(args: DescribeArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    if args.text && format == OutputFormat::Json {
        return Err(CliError::Options {
            reason: "leave out --text: --output json has it in the field \"text\"",
        });
    }
    let description = Description::fetch(&args, admin).await?;
    let text = escaped_lines(description.definition.text.trim_end());
    match format {
        OutputFormat::Json => print_json(&description.view()),
        OutputFormat::Table if !args.text => {
            print_text(&format!("{}\n{text}\n\n{}", description.facts(), description.table().render()))
        }
        OutputFormat::Table if io::stdout().is_terminal() => print_text(&format!("{text}\n")),
        OutputFormat::Table => print_text(&format!("{}\n", description.definition.text.trim_end())),
    }
}

impl Description {
    async fn fetch(args: &DescribeArgs, admin: &Admin) -> Result<Self, CliError> {
        let include_deleted = args.deleted || args.id.is_some();
        let subject = args.subject.clone().unwrap_or_default();
        let mut list = v1::ListSchemaVersionsRequest { subject, id: args.id, ..Default::default() };
        if include_deleted {
            list.set_deleted(v1::DeletedSchemas::Included);
        }
        let versions = admin.list_schema_versions(&list).await?;
        let (subject, version) = match versions.iter().min_by_key(|version| version.is_deleted) {
            Some(first) if args.id.is_some() => (first.subject.clone(), first.version),
            _ => (list.subject, args.number.unwrap_or(LATEST)),
        };
        let request = v1::GetSchemaVersionRequest {
            subject,
            version,
            include_deleted,
            include_referrers: true,
            ..Default::default()
        };
        let found = admin.get_schema_version(&request).await?;
        let mut shown = found.version.ok_or(CliError::IncompleteAnswer { what: "the version" })?;
        let definition = shown.definition.take().unwrap_or_default();
        Ok(Self { shown, definition, referenced_by_ids: found.referenced_by_ids, versions })
    }

    fn facts(&self) -> String {
        let Self { shown, definition, .. } = self;
        let referrers: Vec<_> = self.referenced_by_ids.iter().map(|id| format!("id {id}")).collect();
        let mut facts = vec![
            ("subject", shown.subject.clone()),
            ("version", format!("{}{}", shown.version, if shown.is_deleted { ", deleted" } else { "" })),
            ("id", shown.id.to_string()),
            ("guid", shown.guid.clone()),
            ("format", definition.format.clone()),
            ("metadata", definition.metadata.clone()),
            ("rule set", definition.rule_set.clone()),
            ("referenced by", referrers.join(", ")),
        ];
        for v1::SchemaReference { name, subject, version } in &definition.references {
            facts.push(("reference", format!("{name}={subject}:{version}")));
        }
        facts.retain(|(_, value)| !value.is_empty());
        let width = facts.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
        facts.iter().map(|(name, value)| format!("{name:width$}  {}\n", escaped(value))).collect()
    }

    fn table(&self) -> Table {
        let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "STATE"]).optional(&["STATE"]);
        for row in &self.versions {
            let state = if row.is_deleted { "deleted" } else { "" };
            table.row(vec![row.subject.clone(), row.version.to_string(), row.id.to_string(), state.to_owned()]);
        }
        table
    }

    fn view(&self) -> Value {
        let definition = &self.definition;
        let mut view = version_view(&self.shown);
        view["format"] = json!(definition.format);
        view["text"] = json!(definition.text);
        view["references"] = definition.references.iter().map(reference_view).collect();
        view["metadata"] = serde_json::from_str(&definition.metadata).unwrap_or_default();
        view["rule_set"] = serde_json::from_str(&definition.rule_set).unwrap_or_default();
        view["referenced_by_ids"] = json!(self.referenced_by_ids);
        view["versions"] = self.versions.iter().map(version_view).collect();
        view
    }
}

pub(super) fn version_view(version: &v1::SchemaVersion) -> Value {
    json!({
        "subject": version.subject,
        "version": version.version,
        "id": version.id,
        "guid": version.guid,
        "is_deleted": version.is_deleted,
    })
}

fn reference_view(reference: &v1::SchemaReference) -> Value {
    json!({ "name": reference.name, "subject": reference.subject, "version": reference.version })
}
