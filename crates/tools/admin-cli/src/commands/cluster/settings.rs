//! `highwater cluster settings` and `cluster set`: the settings that can be changed while the cluster runs.

use clap::Args;
use highwater_cli::args::{OutputFormat, config};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

use crate::confirm::is_typed;
use crate::shorter_retention::{SettingChanges, confirm_for_cluster};
use crate::views::{config_table, configs_json};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster set balance.enable=false               # pauses the balancer",
    "highwater cluster set leader.replication.throttled.rate=20MB",
    "highwater cluster set topic.undelete.ms=1d --reset balance.dead.node.ms",
))]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct SetArgs {
    /// Settings to set: those that `highwater cluster settings` shows, or the defaults of topic settings
    #[arg(group = "change", value_name = "NAME=VALUE", value_parser = config::parse)]
    set: Vec<(String, String)>,
    /// Reset a setting to its default; may be repeated
    #[arg(long, group = "change", value_name = "NAME")]
    reset: Vec<String>,
    /// Do not ask for confirmation if a shorter retention deletes records
    #[arg(long)]
    yes: bool,
}

pub async fn show(client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let settings = client.admin().cluster_settings().await?;
    match format {
        OutputFormat::Json => print_json(&configs_json(&settings)),
        OutputFormat::Table => print_text(&config_table("SETTING", &settings).render_on(&Screen::stdout())),
    }
}

pub async fn set(args: SetArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    if is_typed() && !args.yes {
        confirm_for_cluster(&client.admin(), SettingChanges { set: &args.set, reset: &args.reset }).await?;
    }
    let request = v1::AlterClusterSettingsRequest { set: args.set.into_iter().collect(), reset: args.reset };
    let altered = client.admin().alter_cluster_settings(request).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "metadata_version": altered.metadata_version })),
        OutputFormat::Table => print_text("changed the cluster's settings\n"),
    }
}
