//! `highwater schema settings` and `schema set`: show and change the settings of the registry or of a subject.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, print_json, print_text};
use highwater_client::{Admin, v1};
use serde_json::json;

use super::parse_subject;

pub(super) const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];
pub(super) const READWRITE: &str = "READWRITE";
pub(super) const READONLY: &str = "READONLY";
pub(super) const IMPORT: &str = "IMPORT";

#[derive(Debug, Args)]
pub struct ScopeArgs {
    /// Name of a subject [default: the registry, whose settings apply to subjects without their own]
    #[arg(value_parser = parse_subject)]
    subject: Option<String>,
}

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater schema set payments-value --compatibility FULL",
    "highwater schema set payments-value --reset              # follows the registry again",
    "highwater schema set --mode READONLY",
))]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct SetArgs {
    #[command(flatten)]
    scope: ScopeArgs,
    /// BACKWARD: a new version reads the records of the latest one. FORWARD: the reverse. FULL: both. TRANSITIVE
    /// compares with all versions
    #[arg(long, group = "change", value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    compatibility: Option<String>,
    /// Compare only versions whose metadata agrees in this property
    #[arg(long, group = "change", value_name = "PROPERTY")]
    compatibility_group: Option<String>,
    /// Whether to normalize each schema, as `schema register --normalize` does
    #[arg(long, group = "change", value_name = "BOOL")]
    normalize: Option<bool>,
    /// Which changes are allowed. READONLY_OVERRIDE also applies to subjects with a mode of their own
    #[arg(long, group = "change", value_parser = [READWRITE, READONLY, "READONLY_OVERRIDE", IMPORT], ignore_case = true)]
    mode: Option<String>,
    /// Remove all settings except the mode, before the other options apply
    #[arg(long, group = "change")]
    reset: bool,
    /// Remove the mode
    #[arg(long, group = "change", conflicts_with = "mode")]
    reset_mode: bool,
    /// Allow the mode IMPORT although versions exist
    #[arg(long, requires = "mode")]
    force: bool,
}

pub(super) async fn show(scope: ScopeArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let (here, above) = if scope.subject.is_some() { ("subject", "registry") } else { ("registry", "default") };
    let request = v1::GetSchemaSettingsRequest { subject: scope.subject.unwrap_or_default() };
    let found = admin.get_schema_settings(&request).await?;
    let (own, effective) = (found.own.unwrap_or_default(), found.effective.unwrap_or_default());
    let (mut view, mut table) = (json!({}), Table::new(&["SETTING", "VALUE", "SOURCE"]));
    for ((name, value), (_, own)) in by_name(effective).into_iter().zip(by_name(own)) {
        let source = if own.is_some() { here } else { above };
        view[name] = json!({ "value": value, "source": source });
        table.row(vec![name.to_owned(), value.unwrap_or_else(|| "-".to_owned()), source.to_owned()]);
    }
    match format {
        OutputFormat::Json => print_json(&view),
        OutputFormat::Table => print_text(&table.render()),
    }
}

pub(super) async fn set(args: SetArgs, admin: &Admin, format: OutputFormat) -> Result<(), CliError> {
    let request = v1::AlterSchemaSettingsRequest {
        subject: args.scope.subject.clone().unwrap_or_default(),
        set: Some(v1::SchemaSettings {
            compatibility: args.compatibility.map(|level| level.to_ascii_uppercase()),
            normalize: args.normalize,
            compatibility_group: args.compatibility_group,
            mode: args.mode.map(|mode| mode.to_ascii_uppercase()),
        }),
        reset_config: args.reset,
        reset_mode: args.reset_mode,
        force: args.force,
    };
    admin.alter_schema_settings(&request).await?;
    show(args.scope, admin, format).await
}

fn by_name(settings: v1::SchemaSettings) -> [(&'static str, Option<String>); 4] {
    [
        ("compatibility", settings.compatibility),
        ("compatibility_group", settings.compatibility_group),
        ("normalize", settings.normalize.map(|normalize| normalize.to_string())),
        ("mode", settings.mode),
    ]
}
