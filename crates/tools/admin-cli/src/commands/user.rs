//! `highwater user`: creates, lists and deletes users with passwords.

mod create;

use clap::Subcommand;
use highwater_access::{Requester, plain_user};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text, say};
use highwater_client::v1::quota::Entity;
use highwater_client::{Admin, Client, ClientConfig, ClientError, Profile};
use highwater_types::dynamic_settings::SUPER_USERS;
use serde_json::json;

use crate::commands::quota::{quota_of, set_quota};
use crate::delete_by_name::delete_by_name;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user with rights to topics and groups, or give an existing one a new password
    Create(create::CreateArgs),
    /// List the users that have a password
    List,
    /// Delete users with their access rules and quotas
    #[command(after_help = examples!("highwater user delete billing"))]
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
            delete_by_name("user", "user", names, format, async |name| delete(name, &client.admin()).await)
                .await
        }
    }
}

/// Leaves nothing under either spelling that the next user of this name would inherit.
async fn delete(name: &str, admin: &Admin) -> Result<(), ClientError> {
    let plain = plain_user(name);
    let rules = admin.list_access_rules().await?.into_iter().filter(|rule| plain_user(&rule.user) == plain);
    admin.change_access_rules(Vec::new(), rules.collect()).await?;
    set_quota(admin, quota_of(Entity::User(plain.to_owned()), Some(0), Some(0))).await?;
    admin.delete_user(plain).await?;
    if name != plain {
        admin.delete_user(name).await?;
    }
    // Only a warning, so a caller without the right to read the settings does without it.
    let settings = admin.cluster_settings().await.unwrap_or_default();
    if settings
        .iter()
        .any(|setting| setting.name == SUPER_USERS && Requester::from(plain).is_among(&setting.value))
    {
        let user = escaped(plain);
        say(&format!(
            "warning: {SUPER_USERS} still lists {user}, so a new user of that name would have full access"
        ));
    }
    Ok(())
}
