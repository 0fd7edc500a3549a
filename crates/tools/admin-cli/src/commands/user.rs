//! `highwater user`: creates, lists and deletes users with passwords.

mod create;

use clap::Subcommand;
use highwater_access::{Requester, plain_user};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text, say};
use highwater_client::{Admin, Client, ClientConfig, ClientError, Profile};
use highwater_types::dynamic_settings::SUPER_USERS;
use serde_json::json;

use crate::delete_by_name::delete_by_name;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user with rights to topics and groups, or give an existing one a new password
    Create(create::CreateArgs),
    /// List the users that have a password
    List,
    /// Delete users with their quotas and the rules that allow them something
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
    // Only a warning, so a caller without the right to read the settings does without it.
    let settings = admin.cluster_settings().await.unwrap_or_default();
    if name != plain {
        admin.delete_user(name).await?;
    }
    match admin.delete_user_with_rights(plain).await? {
        0 => {}
        kept => say(&format!(
            "kept {}, because a certificate or a login token of this name still works; `highwater acl list --user {}` shows them",
            counted(kept.into(), "deny rule"),
            escaped(plain)
        )),
    }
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
