//! `highwater queue create`: creates a queue.

use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::{Client, NewQueue};
use highwater_types::time_text::parse_duration;
use serde_json::json;

use super::limits::{Overflow, parse_size};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue create emails --dead-letter-queue emails.failed",
    "highwater queue create prices --message-ttl 5m           # old prices are of no use",
))]
pub(crate) struct CreateArgs {
    /// Name of the queue
    queue: String,
    /// Keep messages that cannot be processed in this queue, instead of deleting them. A missing queue is created
    #[arg(long, value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// Dead-letter a message that was returned to the queue more often than this, for example because its consumers
    /// crashed
    #[arg(long, value_name = "N")]
    delivery_limit: Option<u32>,
    /// Dead-letter messages that are older than this (for example, 1h)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    message_ttl: Option<Duration>,
    /// Maximum number of messages that wait for a consumer
    #[arg(long, value_name = "N")]
    max_messages: Option<u64>,
    /// Maximum total size of the messages that wait for a consumer (for example, 1GiB)
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_bytes: Option<u64>,
    /// What happens when the queue exceeds its maximum length [default: reject-new]
    #[arg(long, value_enum)]
    overflow: Option<Overflow>,
    /// Deliver messages with a higher priority first. Priorities range from 0 to this number
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    max_priority: Option<u8>,
    /// Deliver the messages of each key one at a time, in order. SOURCE supplies the key of a message without an
    /// explicit key: routing-key or header:NAME
    #[arg(long, value_name = "SOURCE", conflicts_with = "max_priority", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    order_by: Option<String>,
    /// Delete the queue if nobody uses it for this time (for example, 1d)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    expires: Option<Duration>,
}

pub(super) async fn run(args: CreateArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let CreateArgs { queue, dead_letter_queue, delivery_limit, message_ttl, .. } = args;
    let CreateArgs { max_messages, max_bytes, overflow, max_priority, expires, .. } = args;
    let mut new = NewQueue::new(&queue);
    if let Some(overflow) = overflow {
        new = new.overflow(overflow.into());
    }
    if let Some(name) = &dead_letter_queue {
        new = new.dead_letter_queue(name);
    }
    if let Some(returns) = delivery_limit {
        new = new.delivery_limit(returns);
    }
    if let Some(ttl) = message_ttl {
        new = new.message_ttl(ttl);
    }
    if let Some(messages) = max_messages {
        new = new.max_messages(messages);
    }
    if let Some(bytes) = max_bytes {
        new = new.max_bytes(bytes);
    }
    if let Some(priority) = max_priority {
        new = new.max_priority(priority);
    }
    if let Some(source) = args.order_by {
        new = new.order_by(source);
    }
    if let Some(unused) = expires {
        new = new.expires(unused);
    }
    let is_new = client.admin().create_queue(new).await?;
    if format == OutputFormat::Json {
        return print_json(
            &json!({ "queue": queue, "is_new": is_new, "dead_letter_queue": dead_letter_queue }),
        );
    }
    let name = escaped(&queue);
    let text = match (is_new, dead_letter_queue) {
        (false, _) => format!("queue {name} already exists with these settings\n"),
        (true, Some(failed)) => format!("created queue {name}; failed messages go to {}\n", escaped(&failed)),
        (true, None) => format!("created queue {name}\n"),
    };
    print_text(&text)
}
