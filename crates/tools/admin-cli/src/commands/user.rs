//! `highwater user`: creates, lists and deletes users with passwords.

mod create;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::v1::quota::Entity;
use highwater_client::{Client, ClientConfig, Profile};
use serde_json::json;

use crate::commands::quota::quota_of;
use crate::delete_by_name::delete_by_name;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user with rights to topics and groups, or give an existing one a new password
    Create(create::CreateArgs),
    /// List the users that have a password
    List,
    /// Delete users with their access rules and quotas
    Delete {
        /// Names of the users
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

pub async fn run(
    command: UserCommand,
    client: &Client,
    config: &ClientConfig,
    profile: Option<Profile>,
    format: OutputFormat,
) -> Result<(), CliError> {
    match command {
        UserCommand::Create(args) => create::run(args, client, config, profile, format).await,
        UserCommand::List => {
            let names = client.admin().list_users().await?;
            match format {
                OutputFormat::Json => print_json(&json!(names)),
                OutputFormat::Table => {
                    print_text(&names.iter().map(|name| format!("{}\n", escaped(name))).collect::<String>())
                }
            }
        }
        UserCommand::Delete { names } => {
            delete_by_name("user", "user", names, format, async |name| {
                let admin = client.admin();
                let rules = admin.list_access_rules().await?.into_iter().filter(|rule| rule.user == name);
                admin.change_access_rules(Vec::new(), rules.collect()).await?;
                admin.set_quota(quota_of(Entity::User(name.to_owned()), Some(0), Some(0))).await?;
                admin.delete_user(name).await
            })
            .await
        }
    }
}
