//! `highwater queue take`: takes messages from a queue and prints them. A message is removed from the queue after it was
//! printed, so a failure can repeat a message but never lose it. A pipe gets one message at a time, which is removed once
//! the reader has read it. The pipe's buffer would otherwise take thousands, and lose them with its reader.
//! Only a command that runs for each message can also tell whether the work is done.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Write as _};
use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::commands::consume::JsonRecord;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::interrupt::Interrupt;
use highwater_cli::output::{StdoutWatch, escaped_bytes, say, warn_of_held_back, write_json};
use highwater_client::{Client, ClientError, QueueConsumer, QueueMessage};
use serde::Serialize;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Maximum number of messages that the command holds at a time.
const CAPACITY: u32 = 100;
/// Time without a message after which the command checks whether the queue is empty.
const IDLE_TIME: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue take emails                              # waits for messages until Ctrl-C",
    "highwater queue take emails --count 1",
    "highwater queue take emails -- ./send.sh                 # a message stays until its job succeeds",
    "highwater queue take emails.failed --until-empty --output json > failed.json",
))]
pub(crate) struct TakeArgs {
    /// Name of the queue
    queue: String,
    /// Stop after this many messages
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Stop when no messages are waiting in the queue
    #[arg(long)]
    until_empty: bool,
    /// Run this for each message, with the message as its input. If it fails, return the message and stop
    #[arg(last = true, value_name = "COMMAND")]
    job: Vec<OsString>,
}

/// A message, as printed with `--output json`.
#[derive(Serialize)]
struct JsonMessage<'a> {
    #[serde(flatten)]
    record: JsonRecord<'a>,
    returns: u32,
}

pub(super) async fn run(args: TakeArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let TakeArgs { queue, count, until_empty, job } = args;
    // A typo must not count against a message's delivery limit.
    if let Some(program) = job.first().filter(|program| which::which(program).is_err()) {
        return Err(CliError::NoSuchJob { program: program.to_string_lossy().into_owned() });
    }
    // If the command may stop after any message, it holds only that one, so that no other counts as returned afterwards.
    let mut consumer =
        client.queue(&queue).consumer(if count.is_none() && job.is_empty() { CAPACITY } else { 1 });
    let (mut interrupt, stdout) = (Interrupt::start()?, StdoutWatch::start());
    let mut finishing: JoinSet<Result<(), ClientError>> = JoinSet::new();
    let (mut taken, mut outcome) = (0, Ok(()));
    loop {
        let next = async {
            loop {
                if let Ok(message) = timeout(IDLE_TIME, consumer.next()).await {
                    return message.map(Some);
                }
                if until_empty && is_empty(client, &queue, &consumer).await? {
                    return Ok(None);
                }
            }
        };
        let held = tokio::select! {
            biased;
            () = interrupt.wait() => break,
            () = stdout.closed() => {
                outcome = Err(CliError::OutputClosed);
                break;
            }
            next = next => match next? {
                Some(held) => held,
                None => break,
            },
            Some(finished) = finishing.join_next(), if !finishing.is_empty() => {
                match finished.unwrap_or(Err(ClientError::Closed)) {
                    // A worker without an end outlives the restart of a node, and gets such a message again.
                    Err(error @ ClientError::MessageOutcomeUnknown) if count.is_none() && !until_empty => {
                        say(&format!("warning: {error}"));
                    }
                    finished => finished?,
                }
                continue;
            }
        };
        if let [program, arguments @ ..] = &job[..] {
            if let Err(error) = run_job(program, arguments, &held.message, format).await {
                // A message whose return fails goes back when its consumer is gone.
                _ = settle_last(consumer, held.requeue(Duration::ZERO)).await;
                finishing.join_all().await;
                return Err(error);
            }
        } else {
            outcome = print(&held.message, format);
            let is_read = outcome.is_ok()
                && tokio::select! {
                    biased;
                    is_read = stdout.drained() => is_read,
                    () = interrupt.wait() => false,
                };
            if !is_read {
                break;
            }
        }
        taken += 1;
        if count == Some(taken) {
            return settle_last(consumer, held.finish()).await;
        }
        finishing.spawn(held.finish());
    }
    while let Some(finished) = finishing.join_next().await {
        finished.unwrap_or(Err(ClientError::Closed))?;
    }
    consumer.close().await?;
    outcome
}

/// Settles the last message. First ends the consumer, so that it gets no further message.
async fn settle_last(
    consumer: QueueConsumer,
    settle: impl Future<Output = Result<(), ClientError>>,
) -> Result<(), CliError> {
    let (closed, settled) = tokio::join!(biased; consumer.close(), settle);
    Ok(settled.and(closed)?)
}

async fn run_job(
    program: &OsString,
    arguments: &[OsString],
    message: &QueueMessage,
    format: OutputFormat,
) -> Result<(), CliError> {
    let name = || program.to_string_lossy().into_owned();
    let not_run = |cause| CliError::JobNotRun { program: name(), cause };
    let mut input = Vec::new();
    match format {
        OutputFormat::Json => write_as_json(&mut input, message)?,
        OutputFormat::Table => input.extend(message.body()),
    }
    let mut child = Command::new(program).args(arguments).stdin(Stdio::piped()).spawn().map_err(not_run)?;
    // A job need not read all its input. Its status decides.
    _ = child.stdin.take().expect("it is piped").write_all(&input).await;
    let status = child.wait().await.map_err(not_run)?;
    if status.success() { Ok(()) } else { Err(CliError::JobFailed { program: name(), status }) }
}

/// Returns whether no messages are waiting in a queue, and none are on their way to the consumer.
async fn is_empty(client: &Client, queue: &str, consumer: &QueueConsumer) -> Result<bool, ClientError> {
    let described = client.admin().describe_queue(queue).await?;
    let (queue, own) = (described.queue.unwrap_or_default(), consumer.client_id());
    let is_own = |client: &str| client.rsplit_once('@').map_or(client, |(name, _)| name) == own;
    let holds_messages = described.consumers.iter().any(|it| it.held > 0 && is_own(&it.client));
    let is_empty = queue.error.is_none() && queue.waiting == 0 && !holds_messages;
    if is_empty {
        warn_of_held_back(queue.blocked);
    }
    Ok(is_empty)
}

fn print(message: &QueueMessage, format: OutputFormat) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    match format {
        OutputFormat::Json => write_as_json(&mut out, message)?,
        OutputFormat::Table if out.is_terminal() => out.write_all(&escaped_bytes(message.body()))?,
        OutputFormat::Table => out.write_all(message.body())?,
    }
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

fn write_as_json(out: &mut impl io::Write, message: &QueueMessage) -> Result<(), CliError> {
    let record = JsonRecord { partition: None, record: &message.record };
    Ok(write_json(out, &JsonMessage { record, returns: message.returns })?)
}
