//! Sends the input to a topic and reports the result.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::v1::TopicDescription;
use highwater_client::{ClientError, Producer, ProducerRecord};
use tokio::time::Instant;

use super::acks::Acks;
use super::failures::{Cause, Failures};
use super::input::{Input, Item};
use super::input_location::InputLocation;
use super::progress::Progress;
use super::rate_limit::RateLimit;
use super::timestamp_warnings::TimestampWarnings;
use crate::args::OutputFormat;
use crate::error::CliError;
use crate::output::{bytes, counted, say};

pub(super) struct InputSender {
    producer: Producer,
    topic: String,
    rate_limit: RateLimit,
    acks: Acks,
    timestamp_warnings: TimestampWarnings,
    failures: Arc<Failures>,
    progress: Progress,
    quiet: bool,
    began: Instant,
}

impl InputSender {
    /// Creates the sender. `ack_format` is `None` if acknowledgements are not printed.
    pub(super) fn new(
        producer: Producer,
        topic: &TopicDescription,
        input: &Input,
        rate_limit: RateLimit,
        ack_format: Option<OutputFormat>,
        quiet: bool,
    ) -> Self {
        let failures = Arc::new(Failures::new(input.names().clone()));
        Self {
            producer,
            topic: topic.name.clone(),
            rate_limit,
            acks: Acks::new(topic.name.clone(), ack_format, Arc::clone(&failures)),
            timestamp_warnings: TimestampWarnings::new(topic, input.names().clone()),
            progress: Progress::new(input, Arc::clone(&failures), quiet),
            failures,
            quiet,
            began: Instant::now(),
        }
    }

    /// Sends all records. Stops at the first error, unless the error affects only one record. If it stops
    /// before the end of the input, returns the location of the last record that it tried to send.
    pub(super) async fn send_all(&mut self, input: &mut Input) -> Result<Option<InputLocation>, CliError> {
        while let Some(item) = self.next(input).await {
            let location = match item? {
                Item::Record(location, record) => {
                    if let Err(error) = self.send(location, record).await {
                        self.failures.add(location, Cause::Client(error));
                    }
                    location
                }
                Item::TooLong(location) => {
                    self.failures.add(location, Cause::TooLong);
                    location
                }
                Item::Warning(warning) => {
                    say(&format!("warning: {warning}"));
                    continue;
                }
            };
            if self.failures.is_fatal() {
                return Ok((!input.is_at_end()).then_some(location));
            }
        }
        Ok(None)
    }

    /// Prints a message, except with `--quiet`.
    pub(super) fn say(&self, text: &str) {
        self.progress.say(text);
    }

    /// Waits until every record is acknowledged or has failed, then prints a summary. `sent` is the result of
    /// [`InputSender::send_all`].
    ///
    /// # Errors
    /// Returns an error if any record was not delivered, if reading the input failed, or if printing
    /// acknowledgements failed. The first of these takes precedence.
    pub(super) async fn finish(self, sent: Result<Option<InputLocation>, CliError>) -> Result<(), CliError> {
        let Self { producer, acks, failures, mut progress, quiet, began, .. } = self;
        // The result is not needed, because `acks` and `failures` report the outcome of each record.
        let _ = progress.run(&producer, producer.flush()).await;
        let printed = progress.run(&producer, acks.finish()).await;
        progress.finish();
        let acked = producer.stats().records_acked;
        let undelivered = failures.error(acked, sent.as_ref().ok().copied().flatten());
        // If sending failed and no record was delivered, the error message is enough.
        if !quiet && (sent.is_ok() || acked > 0) {
            // The byte count includes records that were read but not delivered. `is_all` is true if there are
            // no such records.
            let is_all = undelivered.is_none() && sent.is_ok();
            say(&summary(acked, progress.bytes(), is_all, began.elapsed()));
        }
        match (undelivered, sent) {
            (Some(undelivered), Err(error)) => {
                say(&format!("error: {error}"));
                Err(undelivered)
            }
            (Some(undelivered), Ok(_)) => Err(undelivered),
            (None, sent) => sent.map(drop).and(printed),
        }
    }

    async fn next(&mut self, input: &mut Input) -> Option<Result<Item, CliError>> {
        if let Some(item) = input.next_buffered() {
            return Some(item);
        }
        // Flush first, so that acknowledgements are printed while waiting for more input.
        self.progress.run(&self.producer, self.acks.flush()).await;
        self.progress.run(&self.producer, input.next()).await
    }

    async fn send(&mut self, location: InputLocation, record: ProducerRecord) -> Result<(), ClientError> {
        let Self { producer, topic, rate_limit, acks, timestamp_warnings, progress, .. } = self;
        if rate_limit.is_limited() {
            progress.run(producer, acks.flush()).await;
            progress.run(producer, rate_limit.wait()).await;
        }
        progress.count(&record);
        let warning = record.timestamp.and_then(|timestamp| timestamp_warnings.check(location, timestamp));
        warning.iter().for_each(|warning| progress.say(warning));
        let delivery = progress.run(producer, producer.send(topic, record)).await?;
        progress.run(producer, acks.push(location, delivery)).await;
        Ok(())
    }
}

fn summary(acked: u64, read: u64, is_all: bool, took: Duration) -> String {
    let (acked, read, seconds) = (counted(acked, "record"), bytes(read), took.as_secs_f64());
    match is_all {
        true => format!("{acked}, {read} in {seconds:.1} s"),
        false => format!("{acked} acknowledged, {read} read, in {seconds:.1} s"),
    }
}
