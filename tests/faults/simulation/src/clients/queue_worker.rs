//! Workers of a queue. They connect, hold messages for a while, finish, return or reject them, disconnect and crash.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_checker::{RecordId, Violation};
use highwater_client::{ClientError, HeldMessage, Queue};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::queue_load::QUEUE;
use super::{CALL_TIMEOUT, Phase, Shared, group_member};
use crate::seeded_random::SeededRandom;

/// Number of workers on each machine.
const WORKERS: u32 = 2;
/// Maximum time that a worker waits for a message before it checks whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum time for which a worker works on most messages, in milliseconds.
const WORK_MS_MAX: u64 = 100;
/// The same for one of eight messages. During this time, the other workers become idle, and coordinators change.
const LONG_WORK_MS_MAX: u64 = 4000;
/// Maximum delay of a returned message, in milliseconds. Longer than the two seconds in which a new coordinator delivers no
/// returned messages.
const DELAY_MS_MAX: u64 = 5000;

/// A message on which a worker is working.
struct Job {
    held: HeldMessage,
    record: RecordId,
    done_at: Instant,
}

/// A worker, from its connection to its end.
struct Worker<'a> {
    shared: &'a Shared,
    name: &'a str,
    chance: &'a SeededRandom,
}

/// Runs workers on a group member's machine, until the machine crashes. `restarts` is the number of previous crashes.
pub(crate) async fn run(shared: Arc<Shared>, number: u32, restarts: u32) {
    let machine = group_member::name_of(number);
    let name = |worker: u32| format!("{machine}.{restarts}.{worker}");
    join_all((0..WORKERS).map(|worker| run_one_at_a_time(&shared, name(worker)))).await;
}

/// Runs one worker after another, until the load ends.
async fn run_one_at_a_time(shared: &Shared, name: String) {
    let chance = shared.chance(&format!("{name} works"));
    let queue = shared.client(&format!("{name} works")).queue(QUEUE);
    shared.reach(Phase::Load).await;
    for connection in 0.. {
        if !shared.is_loading() {
            return;
        }
        let name = format!("{name}.{connection}");
        let worker = Worker { shared, name: &name, chance: &chance };
        if chance.one_in(5) {
            worker.take_one(&queue).await;
        } else {
            // A worker that holds one message at a time shows when the cluster decided to deliver it.
            worker.work(&queue, *chance.pick(&[1, 1, 1, 4])).await;
        }
        shared.queue.ended(&name);
        sleep(Duration::from_millis(chance.below(300))).await;
    }
}

impl Worker<'_> {
    /// Works for a while. Holds at most `capacity` messages.
    async fn work(&self, queue: &Queue, capacity: u32) {
        let until = Instant::now() + Duration::from_millis(self.chance.within(300..6000));
        self.shared.queue.connecting(self.name, capacity);
        let mut consumer = queue.consumer(capacity);
        // More than `capacity` only if the cluster has taken some of them from this worker.
        let mut jobs: Vec<Job> = Vec::new();
        while Instant::now() < until && self.shared.is_loading() {
            let poll_until = Instant::now() + POLL_INTERVAL;
            let wake_at = jobs.iter().map(|job| job.done_at).fold(poll_until, Instant::min);
            match timeout_at(wake_at, consumer.next()).await {
                Ok(Ok(held)) => match self.begin(held) {
                    Some(job) => jobs.push(job),
                    None => return,
                },
                Ok(Err(error)) => return self.fail(&error),
                Err(_) => {}
            }
            while let Some(done) = jobs.iter().position(|job| job.done_at <= Instant::now()) {
                self.report(jobs.swap_remove(done)).await;
            }
        }
        if self.chance.one_in(3) {
            // Ends the connection, which returns the messages.
            return;
        }
        for job in jobs {
            self.report(job).await;
        }
        let _ = timeout(CALL_TIMEOUT, consumer.close()).await;
    }

    /// Takes a single message, if there is one, and works on it.
    async fn take_one(&self, queue: &Queue) {
        self.shared.queue.connecting(self.name, 1);
        match timeout(CALL_TIMEOUT, queue.get()).await {
            Ok(Ok(Some(held))) => {
                if let Some(job) = self.begin(held) {
                    sleep_until(job.done_at).await;
                    self.report(job).await;
                }
            }
            Ok(Err(error)) => self.fail(&error),
            Ok(Ok(None)) | Err(_) => {}
        }
    }

    /// Begins to work on a message. Returns `None` if its body is damaged.
    fn begin(&self, held: HeldMessage) -> Option<Job> {
        let record = self.shared.queue.received(&self.shared.history, self.name, &held.message)?;
        let work_ms = if self.chance.one_in(8) { LONG_WORK_MS_MAX } else { WORK_MS_MAX };
        let done_at = Instant::now() + Duration::from_millis(self.chance.below(work_ms));
        Some(Job { held, record, done_at })
    }

    /// Finishes a message, returns it to the queue or rejects it.
    async fn report(&self, Job { held, record, .. }: Job) {
        let (shared, offset) = (self.shared, held.message.record.offset);
        let is_rejected = self.chance.one_in(12);
        let is_returned = !is_rejected && self.chance.one_in(5);
        let returned_for = is_returned.then(|| Duration::from_millis(self.chance.below(DELAY_MS_MAX)));
        shared.queue.reporting(self.name, (offset, record), returned_for);
        let reported = async {
            match returned_for {
                Some(delay) => held.requeue(delay).await,
                None if is_rejected => held.reject("this job always fails").await,
                None => held.finish().await,
            }
        };
        let is_stored = matches!(timeout(CALL_TIMEOUT, reported).await, Ok(Ok(())));
        shared.queue.reported(&shared.history, self.name, offset, is_stored);
        if is_rejected && is_stored {
            shared.dead_letters.confirmed(record);
        }
    }

    fn fail(&self, error: &ClientError) {
        self.shared.add(Violation::ErrorSurfaced, format!("worker {} got an error: {error}", self.name));
    }
}
