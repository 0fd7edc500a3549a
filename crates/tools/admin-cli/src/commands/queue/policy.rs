//! `highwater queue policy`: settings for all queues with matching names.

use std::time::Duration;

use clap::{Args, Subcommand};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, Table, bytes, counted, escaped, print_json, print_text, say, span};
use highwater_client::Client;
use highwater_client::v1::{QueueOverflow, QueuePolicy};
use highwater_types::time_text::parse_duration;
use serde_json::{Value, json};

use super::command_in;
use super::limits::{Overflow, parse_size};

#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// Create a policy, or replace the one with the same name. A policy also applies to queues that are created later
    Set(SetArgs),
    /// List all policies
    List,
    /// Delete policies. The queues keep their own settings
    #[command(after_help = examples!("highwater queue policy delete short-lived"))]
    Delete {
        /// Names of the policies
        #[arg(required = true, value_name = "POLICY")]
        policies: Vec<String>,
    },
}

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue policy set failures --queues '*' --dead-letter-queue failed",
    "highwater queue policy set logs --queues 'logs.*' --message-ttl 1h --priority 1",
    "highwater queue describe logs.eu                         # shows the policy and the settings",
))]
#[command(group = clap::ArgGroup::new("settings").required(true).multiple(true))]
pub(crate) struct SetArgs {
    /// Name of the policy
    policy: String,
    /// Names of the queues. A * at the end stands for any text
    #[arg(long, value_name = "PATTERN")]
    queues: String,
    /// If several policies match a queue, only the one with the highest priority applies
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    priority: i32,
    /// Keep messages that cannot be processed in this queue. A missing queue is created
    #[arg(long, group = "settings", value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// Dead-letter a message that was returned to the queue more often than this
    #[arg(long, group = "settings", value_name = "N")]
    delivery_limit: Option<u32>,
    /// Dead-letter messages that are older than this (for example, 1h)
    #[arg(long, group = "settings", value_name = "DURATION", value_parser = parse_duration)]
    message_ttl: Option<Duration>,
    /// Maximum number of messages that wait for a consumer, in each queue
    #[arg(long, group = "settings", value_name = "N")]
    max_messages: Option<u64>,
    /// Maximum total size of the messages that wait for a consumer, in each queue (for example, 1GiB)
    #[arg(long, group = "settings", value_name = "SIZE", value_parser = parse_size)]
    max_bytes: Option<u64>,
    /// What happens when a queue exceeds its maximum length
    #[arg(long, group = "settings", value_enum)]
    overflow: Option<Overflow>,
}

pub(super) async fn run(command: PolicyCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        PolicyCommand::Set(args) => set(args, client, format).await,
        PolicyCommand::List => list(client, format).await,
        PolicyCommand::Delete { policies } => delete(policies, client, format).await,
    }
}

async fn set(args: SetArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let name = args.policy;
    let policy = QueuePolicy {
        name: name.clone(),
        queues: args.queues,
        priority: args.priority,
        dead_letter_queue: args.dead_letter_queue.unwrap_or_default(),
        delivery_limit: args.delivery_limit,
        message_ttl_ms: args.message_ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
        max_messages: args.max_messages,
        max_bytes: args.max_bytes,
        overflow: args.overflow.map_or(QueueOverflow::Unspecified, QueueOverflow::from).into(),
        ..QueuePolicy::default()
    };
    client.admin().set_policy(policy).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "policy": name })),
        OutputFormat::Table => print_text(&format!("set policy {}\n", escaped(&name))),
    }
}

async fn list(client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let policies = client.admin().list_policies().await?;
    if format == OutputFormat::Json {
        return print_json(&policies.iter().map(as_json).collect::<Vec<_>>());
    }
    if policies.is_empty() {
        say(&format!("no policies; create one with `{} policy set`", command_in(client)));
        return Ok(());
    }
    let mut table = Table::new(&["POLICY", "QUEUES", "PRIORITY", "SETTINGS"]);
    for policy in &policies {
        let settings = settings(policy).join(", ");
        table.row(vec![policy.name.clone(), policy.queues.clone(), policy.priority.to_string(), settings]);
    }
    print_text(&table.render_on(&Screen::stdout()))
}

async fn delete(policies: Vec<String>, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    for name in policies {
        let is_deleted = client.admin().delete_policy(&name).await?;
        match format {
            OutputFormat::Json => print_json(&json!({ "policy": name, "deleted": is_deleted }))?,
            OutputFormat::Table if is_deleted => print_text(&format!("deleted policy {}\n", escaped(&name)))?,
            OutputFormat::Table => {
                say(&format!("there is no policy {name}; `{} policy list` shows all", command_in(client)))
            }
        }
    }
    Ok(())
}

/// Describes what a policy sets, for the table.
fn settings(policy: &QueuePolicy) -> Vec<String> {
    let duration = |ms| span(Duration::from_millis(ms));
    let failed = (!policy.dead_letter_queue.is_empty()).then_some(&policy.dead_letter_queue);
    [
        failed.map(|queue| format!("failed messages to {queue}")),
        policy.delivery_limit.map(|limit| counted(limit.into(), "return")),
        policy.message_ttl_ms.map(|ttl| format!("TTL {}", duration(ttl))),
        policy.max_messages.map(|messages| format!("at most {}", counted(messages, "message"))),
        policy.max_bytes.map(|size| format!("at most {}", bytes(size))),
        overflow(policy).map(str::to_owned),
        policy.is_rabbitmq_policy.then(|| "see `highwater rabbitmq policy list`".to_owned()),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn overflow(policy: &QueuePolicy) -> Option<&'static str> {
    match policy.overflow() {
        QueueOverflow::Unspecified => None,
        QueueOverflow::DropOldest => Some("drop-oldest"),
        QueueOverflow::RejectNew => Some("reject-new"),
        QueueOverflow::DeadLetterNew => Some("dead-letter-new"),
    }
}

fn as_json(policy: &QueuePolicy) -> Value {
    let target = &policy.dead_letter_queue;
    json!({
        "policy": policy.name,
        "queues": policy.queues,
        "is_rabbitmq_policy": policy.is_rabbitmq_policy,
        "priority": policy.priority,
        "dead_letter_queue": (!target.is_empty()).then_some(target),
        "delivery_limit": policy.delivery_limit,
        "message_ttl_ms": policy.message_ttl_ms,
        "max_messages": policy.max_messages,
        "max_bytes": policy.max_bytes,
        "overflow": overflow(policy),
    })
}
