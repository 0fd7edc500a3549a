//! Waits for acknowledgements in input order and optionally prints a line for each.
//!
//! Records that were not delivered are added to [`Failures`] instead. A slow reader of stdout also slows down
//! sending.

use std::future::ready;
use std::io;
use std::pin::pin;
use std::sync::Arc;

use highwater_client::{Delivered, Delivery};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::args::OutputFormat;
use crate::error::CliError;
use crate::output::print_text;

use super::failures::{Cause, Failures};
use super::input_location::InputLocation;

/// Maximum number of chunks waiting for acknowledgements. At this limit, sending pauses.
const CHUNKS_MAX: usize = 16 * 1024;
/// Maximum number of records per chunk. Passing records on one by one would cost more than sending them.
const CHUNK_RECORDS_MAX: usize = 256;
/// Maximum number of chunks whose lines are combined into one write.
const CHUNKS_PER_WRITE_MAX: usize = 16;

/// Consecutive records that were sent but not yet acknowledged.
type Chunk = Vec<(InputLocation, Delivery)>;

pub(super) struct Acks {
    chunks: mpsc::Sender<Chunk>,
    /// The records that have not been passed to the task yet.
    chunk: Chunk,
    task: JoinHandle<Result<(), CliError>>,
}

impl Acks {
    /// Starts the task that waits for acknowledgements. `format` is `None` if they are not printed. Must be
    /// called within a Tokio runtime.
    pub(super) fn new(topic: String, format: Option<OutputFormat>, failures: Arc<Failures>) -> Self {
        let (chunks, taken) = mpsc::channel(CHUNKS_MAX);
        Self { chunks, chunk: Chunk::new(), task: tokio::spawn(wait_for_all(topic, format, failures, taken)) }
    }

    /// Adds a sent record to the chunk. The task receives the chunk when it is full, or at the next
    /// [`Acks::flush`].
    pub(super) async fn push(&mut self, location: InputLocation, delivery: Delivery) {
        self.chunk.push((location, delivery));
        if self.chunk.len() >= CHUNK_RECORDS_MAX {
            self.flush().await;
        }
    }

    /// Passes all added records to the task. Cancel-safe.
    pub(super) async fn flush(&mut self) {
        if self.chunk.is_empty() {
            return;
        }
        // Cannot fail, because the task finishes only after this sender is dropped.
        if let Ok(room) = self.chunks.reserve().await {
            room.send(std::mem::take(&mut self.chunk));
        }
    }

    /// Waits until every record is acknowledged or has failed, and every line is written.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails.
    pub(super) async fn finish(mut self) -> Result<(), CliError> {
        self.flush().await;
        drop(self.chunks);
        self.task.await.map_err(|ended| CliError::Output(io::Error::other(ended)))?
    }
}

async fn wait_for_all(
    topic: String,
    mut format: Option<OutputFormat>,
    failures: Arc<Failures>,
    mut chunks: mpsc::Receiver<Chunk>,
) -> Result<(), CliError> {
    let (mut taken, mut outcome) = (Vec::new(), Ok(()));
    while chunks.recv_many(&mut taken, CHUNKS_PER_WRITE_MAX).await > 0 {
        let mut lines = String::new();
        for (location, delivery) in taken.drain(..).flatten() {
            let mut wait = pin!(delivery.wait());
            let delivered = tokio::select! {
                biased;
                delivered = &mut wait => delivered,
                // Print the finished lines before waiting for a record that is still in flight.
                () = ready(()) => {
                    write(std::mem::take(&mut lines), &mut format, &mut outcome).await;
                    wait.await
                }
            };
            match (delivered, format) {
                (Ok(delivered), Some(format)) => lines.push_str(&line(&topic, delivered, format)),
                (Ok(_), None) => {}
                (Err(error), _) => failures.add(location, Cause::Client(error)),
            }
        }
        write(lines, &mut format, &mut outcome).await;
    }
    outcome
}

/// Writes the lines on a blocking thread, because the reader of stdout may be slow. If writing fails, no more
/// lines are printed, but records are still sent.
async fn write(lines: String, format: &mut Option<OutputFormat>, outcome: &mut Result<(), CliError>) {
    if lines.is_empty() {
        return;
    }
    let writing = tokio::task::spawn_blocking(move || print_text(&lines));
    let written = writing.await.unwrap_or_else(|ended| Err(CliError::Output(io::Error::other(ended))));
    if written.is_err() {
        (*format, *outcome) = (None, written);
    }
}

#[derive(Serialize)]
struct JsonAck<'a> {
    topic: &'a str,
    partition: u32,
    offset: i64,
}

pub(super) fn line(topic: &str, delivered: Delivered, format: OutputFormat) -> String {
    let Delivered { partition, offset } = delivered;
    match format {
        OutputFormat::Table => format!("{topic}-{partition} {offset}\n"),
        OutputFormat::Json => {
            let line = JsonAck { topic, partition: partition.0, offset: offset.0 };
            let line = serde_json::to_string(&line).expect("numbers and strings serialize");
            format!("{line}\n")
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{Offset, PartitionIndex};

    use super::*;

    #[test]
    fn an_acknowledgement_has_the_partition_and_offset() {
        let delivered = Delivered { partition: PartitionIndex(2), offset: Offset(17) };
        assert_eq!(line("orders", delivered, OutputFormat::Table), "orders-2 17\n");
        let json = line("orders", delivered, OutputFormat::Json);
        assert_eq!(json, "{\"topic\":\"orders\",\"partition\":2,\"offset\":17}\n");
    }
}
