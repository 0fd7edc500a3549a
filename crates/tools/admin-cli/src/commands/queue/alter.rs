//! `highwater queue alter`: changes the settings of a queue.

use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::{Client, QueueChange, v1};
use highwater_types::time_text::parse_duration;
use highwater_types::{Clock as _, SystemClock};
use serde_json::json;

use super::limits::{Overflow, parse_size};
use crate::confirm::{confirm, is_typed};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue alter emails --message-ttl 1d --delivery-limit 10",
    "highwater queue alter emails --message-ttl none          # messages no longer expire",
    "highwater queue describe emails                          # shows the settings",
))]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct AlterArgs {
    /// Name of the queue
    queue: String,
    /// From now on, keep messages that cannot be processed in this queue. A missing queue is created
    #[arg(long, group = "change", value_name = "QUEUE")]
    dead_letter_queue: Option<String>,
    /// From now on, delete messages that cannot be processed
    #[arg(long, group = "change", conflicts_with = "dead_letter_queue")]
    no_dead_letter_queue: bool,
    /// Dead-letter a message that was returned to the queue more often than this; none for no limit
    #[arg(long, group = "change", value_name = "N", value_parser = or_none(str::parse::<u32>))]
    delivery_limit: Option<Limit<u32>>,
    /// Dead-letter messages that are older than this (for example, 1h); none for no limit
    #[arg(long, group = "change", value_name = "DURATION", value_parser = or_none(parse_duration))]
    message_ttl: Option<Limit<Duration>>,
    /// Maximum number of messages that wait for a consumer; none for no limit
    #[arg(long, group = "change", value_name = "N", value_parser = or_none(str::parse::<u64>))]
    max_messages: Option<Limit<u64>>,
    /// Maximum total size of the messages that wait for a consumer (for example, 1GiB); none for no limit
    #[arg(long, group = "change", value_name = "SIZE", value_parser = or_none(parse_size))]
    max_bytes: Option<Limit<u64>>,
    /// What happens when the queue exceeds its maximum length
    #[arg(long, group = "change", value_enum)]
    overflow: Option<Overflow>,
    /// Do not ask for confirmation if a lower limit deletes waiting messages
    #[arg(long)]
    yes: bool,
}

impl AlterArgs {
    /// Returns which of a queue's waiting messages the change deletes at once.
    fn loss(&self, queue: &v1::Queue) -> Option<&'static str> {
        let has_dead_letters = queue.dead_letter_exchange.is_some() && !self.no_dead_letter_queue;
        if queue.waiting == 0 || has_dead_letters || self.dead_letter_queue.is_some() {
            return None;
        }
        let is_outlived = |ttl| queue.oldest_ms.is_none_or(|oldest| oldest <= SystemClock.now().before(ttl).0);
        if self.message_ttl.and_then(|ttl| ttl.0).is_some_and(is_outlived) {
            return Some("are older than the new time to live");
        }
        let had_limit = queue.max_messages.or(queue.max_bytes).is_some();
        let overflow = self.overflow.map(v1::QueueOverflow::from).or(had_limit.then(|| queue.overflow()));
        let is_too_long =
            self.max_messages.map_or(queue.max_messages, |max| max.0).is_some_and(|max| max < queue.waiting);
        // The size of the waiting messages is not known here.
        let may_be_too_large =
            self.max_bytes.and_then(|max| max.0).is_some_and(|max| queue.max_bytes.is_none_or(|old| max < old));
        (overflow == Some(v1::QueueOverflow::DropOldest) && (is_too_long || may_be_too_large))
            .then_some("exceed the new maximum length")
    }
}

/// A new limit. `None` removes the limit.
#[derive(Debug, Clone, Copy)]
struct Limit<T>(Option<T>);

/// Extends a parser to accept the text `none`.
fn or_none<T: 'static, E: 'static>(
    parse: impl Fn(&str) -> Result<T, E> + Clone + Send + Sync + 'static,
) -> impl Fn(&str) -> Result<Limit<T>, E> + Clone + Send + Sync + 'static {
    move |text: &str| match text {
        "none" => Ok(Limit(None)),
        text => parse(text).map(|limit| Limit(Some(limit))),
    }
}

pub(super) async fn run(args: AlterArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    // If the queue cannot be described, its change reports why.
    if is_typed()
        && !args.yes
        && let Ok(described) = client.admin().describe_queue(&args.queue).await
        && let Some(loss) = described.queue.and_then(|queue| args.loss(&queue))
    {
        confirm(
            &format!("This permanently deletes the messages of {} that {loss}.", escaped(&args.queue)),
            false,
        )?;
    }
    let mut change = QueueChange::new(&args.queue);
    if args.dead_letter_queue.is_some() || args.no_dead_letter_queue {
        change = change.dead_letter_queue(args.dead_letter_queue.as_deref());
    }
    if let Some(Limit(returns)) = args.delivery_limit {
        change = change.delivery_limit(returns);
    }
    if let Some(Limit(ttl)) = args.message_ttl {
        change = change.message_ttl(ttl);
    }
    if let Some(Limit(messages)) = args.max_messages {
        change = change.max_messages(messages);
    }
    if let Some(Limit(bytes)) = args.max_bytes {
        change = change.max_bytes(bytes);
    }
    if let Some(overflow) = args.overflow {
        change = change.overflow(overflow.into());
    }
    client.admin().alter_queue(change).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "queue": args.queue })),
        OutputFormat::Table => print_text(&format!("changed queue {}\n", escaped(&args.queue))),
    }
}
