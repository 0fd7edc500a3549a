//! `highwater queue`: creates, changes, fills, reads, describes and deletes work queues, and sets policies for them.

mod alter;
mod create;
mod delete;
mod describe;
mod limits;
mod list;
mod policy;
mod put;
mod redrive;
mod take;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text};
use highwater_client::Client;
use serde_json::json;

use crate::confirm::confirm;

#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub struct QueueArgs {
    /// Virtual host of the queues and policies, instead of /
    #[arg(long, global = true, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    vhost: Option<String>,
    #[command(subcommand)]
    command: QueueCommand,
}

#[derive(Debug, Subcommand)]
enum QueueCommand {
    /// Create a queue
    Create(create::CreateArgs),
    /// Change the settings of a queue, and keep its messages and consumers
    Alter(alter::AlterArgs),
    /// Put messages into a queue
    Put(put::PutArgs),
    /// Take messages from a queue and print them. Printed messages are removed from the queue
    Take(take::TakeArgs),
    /// List queues with their lengths and the ages of their oldest messages
    #[command(after_help = examples!(
        "highwater queue list",
        "highwater queue list emails                              # only names that start with emails",
    ))]
    List {
        /// List only queues whose names start with this text
        #[arg(default_value = "")]
        prefix: String,
        /// List the queues of all virtual hosts
        #[arg(long)]
        all_vhosts: bool,
    },
    /// Show how old the oldest message is, who holds which message, and why messages failed
    #[command(after_help = examples!(
        "highwater queue describe emails",
        "highwater consume emails --from 17 --count 1             # shows message 17 without taking it",
    ))]
    Describe {
        /// Name of the queue
        queue: String,
    },
    /// Permanently delete all messages that no consumer holds
    Purge(PurgeArgs),
    /// Move failed messages back to the queues that they came from
    Redrive(redrive::RedriveArgs),
    /// Manage settings for all queues with matching names
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Delete queues and all their messages
    Delete(delete::DeleteArgs),
    /// Bring a deleted queue back, with its messages, settings and bindings
    #[command(after_help = examples!("highwater queue undelete emails"))]
    Undelete {
        /// Name that the queue had
        queue: String,
    },
}

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue purge emails",
    "highwater queue purge emails --yes                       # without asking",
))]
pub(crate) struct PurgeArgs {
    /// Name of the queue
    queue: String,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub async fn run(args: QueueArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let client = &match &args.vhost {
        Some(host) => client.in_virtual_host(host).await?,
        None => client.clone(),
    };
    match args.command {
        QueueCommand::Create(args) => create::run(args, client, format).await,
        QueueCommand::Alter(args) => alter::run(args, client, format).await,
        QueueCommand::Put(args) => put::run(args, client, format).await,
        QueueCommand::Take(args) => take::run(args, client, format).await,
        // clap would see the conflict only if both options follow the subcommand.
        QueueCommand::List { all_vhosts: true, .. } if args.vhost.is_some() => {
            Err(CliError::Options { reason: "use either --vhost or --all-vhosts" })
        }
        QueueCommand::List { prefix, all_vhosts } => list::run(&prefix, all_vhosts, client, format).await,
        QueueCommand::Describe { queue } => describe::run(&queue, client, format).await,
        QueueCommand::Purge(args) => purge(args, client, format).await,
        QueueCommand::Redrive(args) => redrive::run(args, client, format).await,
        QueueCommand::Policy(command) => policy::run(command, client, format).await,
        QueueCommand::Delete(args) => delete::run(args, client, format).await,
        QueueCommand::Undelete { queue } => delete::undo(&queue, client, format).await,
    }
}

/// Returns the start of a suggested command. Without the host, it would act on a namesake in `/`.
fn command_in(client: &Client) -> String {
    match client.virtual_host() {
        Some(host) => format!("highwater queue --vhost '{}'", host.replace('\'', r"'\''")),
        None => "highwater queue".to_owned(),
    }
}

async fn purge(args: PurgeArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let PurgeArgs { queue, yes } = args;
    let length = client.queue(&queue).len().await?;
    if length > 0 {
        let messages = counted(length, "message");
        confirm(&format!("queue {queue} has {messages}. Those that no consumer holds will be deleted."), yes)?;
    }
    let purged = client.admin().purge_queue(&queue).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "queue": queue, "purged": purged })),
        OutputFormat::Table => {
            print_text(&format!("deleted {} from queue {}\n", counted(purged, "message"), escaped(&queue)))
        }
    }
}
