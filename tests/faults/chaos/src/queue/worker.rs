//! Workers of the queue, which run in the processes of the group's members. They hold messages for a while, finish, return
//! or reject them, and disconnect. If their process is killed, they die with the messages that they hold.

use std::ops::Range;
use std::time::Duration;

use highwater_checker::RecordId;
use highwater_client::{Client, HeldMessage, Queue};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::QUEUE;
use super::events::{Message, Outcome, QueueEvent};
use crate::group::events::{Event, EventPipe};

/// Duration of a connection, in milliseconds.
const CONNECTION_MS: Range<u64> = 500..15_000;
/// Time between two connections, in milliseconds.
const PAUSE_MS: Range<u64> = 0..300;
/// Duration of most work, in milliseconds.
const WORK_MS: Range<u64> = 0..50;
/// Duration of the work on one of sixteen messages, in milliseconds.
const LONG_WORK_MS: Range<u64> = 500..3_000;
/// Delay of a returned message, in milliseconds.
const DELAY_MS: Range<u64> = 0..3_000;
/// Maximum time to wait for a message before checking whether the connection should end.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);
/// Timeout for the response to an outcome. After that, the outcome is unknown.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// A message on which a worker is working.
struct Job {
    held: HeldMessage,
    message: Message,
    done_at: Instant,
}

/// A worker, from its connection to its end.
struct Worker<'a> {
    name: String,
    pipe: &'a EventPipe,
    random: &'a mut SmallRng,
    ending: &'a watch::Receiver<bool>,
}

/// Runs one worker after another until the process is to end. `name` is the prefix of the workers' names.
pub(crate) async fn run(
    name: &str,
    seed: u64,
    client: &Client,
    pipe: &EventPipe,
    ending: &watch::Receiver<bool>,
) {
    let mut random = SmallRng::seed_from_u64(seed);
    let queue = client.queue(QUEUE);
    for connection in 0.. {
        let mut worker = Worker { name: format!("{name}.{connection}"), pipe, random: &mut random, ending };
        worker.work(&queue).await;
        worker.report(Event::Ended);
        if *ending.borrow() {
            return;
        }
        sleep(Duration::from_millis(random.random_range(PAUSE_MS))).await;
    }
}

impl Worker<'_> {
    /// Connects, and works for a while.
    async fn work(&mut self, queue: &Queue) {
        let until = Instant::now() + self.random_duration(CONNECTION_MS);
        // The check for two holders needs workers that hold one message at a time.
        let capacity = if self.random.random_bool(0.2) { 4 } else { 1 };
        self.report(Event::of_queue(QueueEvent::Connecting { capacity }));
        let mut consumer = queue.consumer(capacity);
        let mut jobs: Vec<Job> = Vec::new();
        while Instant::now() < until && !*self.ending.borrow() {
            let poll_until = Instant::now() + POLL_TIMEOUT;
            let wake_at = jobs.iter().map(|job| job.done_at).fold(poll_until, Instant::min);
            match timeout_at(wake_at, consumer.next()).await {
                Ok(Ok(held)) => jobs.extend(self.begin(held)),
                Ok(Err(error)) => return self.report(Event::failed(&error)),
                Err(_) => {}
            }
            while let Some(done) = jobs.iter().position(|job| job.done_at <= Instant::now()) {
                self.settle(jobs.swap_remove(done)).await;
            }
        }
        if self.random.random_bool(0.3) {
            // Ends the connection, which returns the messages.
            return;
        }
        for job in jobs {
            self.settle(job).await;
        }
        let _ = timeout(REPORT_TIMEOUT, consumer.close()).await;
    }

    /// Begins to work on a message. Returns `None` if its body is damaged.
    fn begin(&mut self, held: HeldMessage) -> Option<Job> {
        let received = &held.message;
        let Some(record) = RecordId::parse(received.body()) else {
            let what = format!("a message with a body that nobody sent: {:?}", received.text());
            self.report(Event::failed(&what));
            return None;
        };
        let message = Message::new(received.record.offset, record);
        let (returns, is_redelivered) = (received.returns, received.is_redelivered);
        self.report(Event::of_queue(QueueEvent::Received { message, returns, is_redelivered }));
        let work_ms = if self.random.random_bool(1.0 / 16.0) { LONG_WORK_MS } else { WORK_MS };
        Some(Job { held, message, done_at: Instant::now() + self.random_duration(work_ms) })
    }

    /// Reports the outcome of a message.
    async fn settle(&mut self, Job { held, message, .. }: Job) {
        let outcome = match self.random.random_range(0..12) {
            0 => Outcome::Rejected,
            1 | 2 => Outcome::Returned(self.random_duration(DELAY_MS)),
            _ => Outcome::Finished,
        };
        self.report(Event::of_queue(QueueEvent::Reporting(message, outcome)));
        let reported = async {
            match outcome {
                Outcome::Finished => held.finish().await,
                Outcome::Rejected => held.reject("this job always fails").await,
                Outcome::Returned(delay) => held.requeue(delay).await,
            }
        };
        let is_stored = matches!(timeout(REPORT_TIMEOUT, reported).await, Ok(Ok(())));
        self.report(Event::of_queue(QueueEvent::Reported { message, outcome, is_stored }));
    }

    fn report(&self, event: Event) {
        self.pipe.report(&self.name, event);
    }

    fn random_duration(&mut self, range_ms: Range<u64>) -> Duration {
        Duration::from_millis(self.random.random_range(range_ms))
    }
}
