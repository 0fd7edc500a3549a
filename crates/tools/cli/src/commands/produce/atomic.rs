//! `produce --atomic`: sends the whole input as one transaction, and aborts it at the first problem.

use std::time::Duration;

use highwater_client::v1::TopicDescription;
use highwater_client::{Client, ClientError, ProducerConfig, ProducerRecord, TransactionConfig};
use highwater_types::{Random as _, SystemRandom};

use super::failures::Cause;
use super::input::{Input, Item};
use super::timestamp_warnings::TimestampWarnings;
use crate::error::CliError;
use crate::interrupt::Interrupt;
use crate::output::{counted, say};

/// Lets an access rule allow these ids.
const ID_PREFIX: &str = "highwater-produce-";

pub(super) async fn produce(
    client: &Client,
    producer: ProducerConfig,
    timeout: Duration,
    topic: &TopicDescription,
    mut input: Input,
    mut interrupt: Interrupt,
    quiet: bool,
) -> Result<(), CliError> {
    let mut config = TransactionConfig::new(format!("{ID_PREFIX}{:016x}", SystemRandom.next_u64()));
    (config.timeout, config.producer) = (timeout, producer);
    let id = config.transactional_id.clone();
    let mut producer = client.transactional_producer(config).await?;
    let mut transaction = producer.begin().await?;
    let note = |text: &str| {
        if !quiet {
            say(text)
        }
    };
    let send = async |record| Ok(transaction.send(&topic.name, record).await.map(drop)?);
    let sent = tokio::select! {
        // Ctrl-C also ends the program at the other end of a pipe, and half of its output must not look like all of it.
        biased;
        () = interrupt.wait() => Err(CliError::InputInterrupted),
        sent = send_all(send, topic, &mut input, note) => sent,
    };
    let count = match sent {
        Ok(count) => count,
        Err(error) => {
            say("aborting, so that no record of the input is written");
            if let Err(error) = transaction.abort().await {
                say(&format!(
                    "warning: readers wait until the timeout, or `highwater transaction abort {id}`: {error}"
                ));
            }
            return Err(error);
        }
    };
    transaction.commit().await.inspect_err(|error| {
        if matches!(error, ClientError::CommitUnknown(_)) {
            say(&format!("`highwater transaction describe {id}` shows whether the input was written"));
        }
    })?;
    note(&format!("committed {}", counted(count, "record")));
    Ok(())
}

/// Passes each record to `send`, and stops at the first problem. Returns the number of records.
pub(super) async fn send_all(
    mut send: impl AsyncFnMut(ProducerRecord) -> Result<(), CliError>,
    topic: &TopicDescription,
    input: &mut Input,
    note: impl Fn(&str),
) -> Result<u64, CliError> {
    let (mut count, mut warnings) = (0, TimestampWarnings::new(topic, input.names().clone()));
    while let Some(item) = input.next().await {
        match item? {
            Item::Record(location, record) => {
                record
                    .timestamp
                    .and_then(|time| warnings.check(location, time))
                    .inspect(|warning| note(warning));
                send(record).await?;
                count += 1;
            }
            Item::TooLong(location) => {
                return Err(CliError::InvalidRecord {
                    location: input.names().location(location),
                    reason: Cause::TooLong.to_string(),
                });
            }
            Item::Warning(text) => say(&format!("warning: {text}")),
        }
    }
    Ok(count)
}
