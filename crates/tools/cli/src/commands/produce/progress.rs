//! Displays the progress and errors of `produce` on stderr.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_client::{Producer, ProducerRecord};
use tokio::time::Instant;

use super::failures::Failures;
use super::input::Input;
use crate::output::{ProgressBar, bytes, counted, say};
use crate::retry_notice::RetryNotice;

const REDRAW_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Progress {
    quiet: bool,
    /// `None` if the input is typed on a terminal, or with `--quiet`.
    bar: Option<ProgressBar>,
    /// Number of input bytes read.
    read: Arc<AtomicU64>,
    bytes: u64,
    next_redraw: Instant,
    retry_notice: RetryNotice,
    failures: Arc<Failures>,
}

impl Progress {
    /// Creates the progress display. If `quiet` is true, it shows only errors.
    pub(crate) fn new(input: &Input, failures: Arc<Failures>, quiet: bool) -> Self {
        Self {
            quiet,
            bar: (!quiet && !input.is_typed()).then(|| ProgressBar::new(input.length())),
            read: input.bytes_read(),
            bytes: 0,
            next_redraw: Instant::now() + REDRAW_INTERVAL,
            retry_notice: RetryNotice::default(),
            failures,
        }
    }

    pub(crate) fn count(&mut self, record: &ProducerRecord) {
        let length = [&record.key, &record.value].into_iter().flatten().map(bytes::Bytes::len).sum::<usize>();
        self.bytes += u64::try_from(length).unwrap_or_default();
    }

    /// Returns the total size of all keys and values read.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Awaits a future while updating the progress display.
    pub(crate) async fn run<T>(&mut self, producer: &Producer, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                biased;
                output = &mut future => {
                    if self.next_redraw <= Instant::now() {
                        self.show(producer);
                    }
                    return output;
                }
                () = tokio::time::sleep_until(self.next_redraw) => self.show(producer),
            }
        }
    }

    /// Prints a message, except with `--quiet`.
    pub(crate) fn say(&self, text: &str) {
        if !self.quiet {
            say(text);
        }
    }

    /// Clears the progress bar.
    pub(crate) fn finish(&mut self) {
        self.bar = None;
    }

    fn show(&mut self, producer: &Producer) {
        let now = Instant::now();
        self.next_redraw = now + REDRAW_INTERVAL;
        if let Some(message) = self.retry_notice.update(producer.last_error()) {
            self.say(&message);
        }
        if let Some(message) = self.failures.unreported() {
            // `--quiet` does not hide errors.
            say(&message);
        }
        let Some(bar) = &self.bar else { return };
        let acked = counted(producer.stats().records_acked, "record");
        bar.show(
            self.read.load(Ordering::Relaxed),
            &format!("{acked} acknowledged, {} read", bytes(self.bytes)),
        );
    }
}
