//! `highwater group`: shows consumer groups and their lag, resets, copies and deletes committed offsets, removes members,
//! and deletes groups.

mod delete_offsets;
mod describe;
mod lag;
mod lag_limits;
mod list;
mod remove_member;
mod reset;
mod time_lag;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, say};
use highwater_client::{Client, ClientError};

use crate::delete_by_name::delete_by_name;

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List groups
    List(list::ListArgs),
    /// Show a group's members, partitions, committed offsets and lag
    #[command(after_help = examples!("highwater group describe billing"))]
    Describe {
        /// Name of the group
        group: String,
    },
    /// Show the lag of one group or of all groups
    Lag(lag::LagArgs),
    /// Preview new committed offsets for a group, or set them with --execute (only if the group has no members)
    Reset(reset::ResetArgs),
    /// Copy one group's committed offsets to another group. Without --execute, only shows the changes
    #[command(visible_alias = "copy")]
    CopyOffsets(reset::CopyArgs),
    /// Delete a group's committed offsets for a topic that no member reads
    #[command(after_help = examples!("highwater group delete-offsets billing --topic orders"))]
    DeleteOffsets(delete_offsets::DeleteOffsetsArgs),
    /// Remove a member that has crashed, so that the others get its partitions at once
    #[command(after_help = examples!("highwater group remove-member billing biller-1"))]
    RemoveMember {
        /// Name of the group
        group: String,
        /// The member as `group describe` shows it, or its whole id
        member: String,
    },
    /// Delete groups and their committed offsets. The groups must have no members
    #[command(after_help = examples!("highwater group delete billing"))]
    Delete {
        /// Names of the groups
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
    },
}

pub async fn run(command: GroupCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        GroupCommand::List(args) => list::run(&args, client, format).await,
        GroupCommand::Describe { group } => describe::run(&group, client, format).await,
        GroupCommand::Lag(args) => lag::run(args, client, format).await,
        GroupCommand::Reset(args) => reset::run(args, client, format).await,
        GroupCommand::CopyOffsets(args) => reset::run(args.into_reset(client).await?, client, format).await,
        GroupCommand::DeleteOffsets(args) => delete_offsets::run(args, client, format).await,
        GroupCommand::RemoveMember { group, member } => {
            remove_member::run(&group, &member, client, format).await
        }
        GroupCommand::Delete { groups } => {
            let delete = async |group: &str| client.admin().delete_group(group).await;
            delete_by_name("group", "group", groups, format, delete).await
        }
    }
}

/// Returns an error if any coordinator did not respond, because its groups are then missing from the list.
fn check_complete(errors: Vec<ClientError>) -> Result<(), CliError> {
    if errors.is_empty() { Ok(()) } else { Err(CliError::IncompleteList { what: "groups", errors }) }
}

fn say_no_groups(prefix: &str) {
    match prefix {
        "" => say("no groups; create one with `highwater consume TOPIC --group NAME`"),
        prefix => say(&format!("no group's name begins with '{prefix}'; `highwater group list` shows all")),
    }
}

/// If any of a group's offsets could not be changed, returns an error with the first cause. `done` describes
/// the change in the error message, for example as "set".
fn check_outcomes(done: &'static str, outcomes: Vec<Result<(), ClientError>>) -> Result<(), CliError> {
    let total = counted(outcomes.len() as u64, "offset");
    let failures: Vec<ClientError> = outcomes.into_iter().filter_map(Result::err).collect();
    let failed = failures.len();
    match failures.into_iter().next() {
        None => Ok(()),
        Some(cause) => Err(CliError::OffsetsUnchanged { failed, total, done, cause }),
    }
}
