//! A queue that is in use throughout the run. Publishers put messages into it and wait for their confirmation. The
//! processes of the consumer [`group`](crate::group) run its workers, so the workers are killed, paused and cut off as
//! well.
//!
//! At the end, the queue must become empty, a worker must have finished each confirmed message, and each rejected message
//! must be among the dead letters. `highwater-checker` describes the other checks.

pub(crate) mod events;
mod state;
pub(crate) mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_checker::{RecordId, Violation};
use highwater_client::{Client, ClientError, NewQueue, Queue};
use highwater_crash::TestError;
use highwater_histories::{Delivery, MessageOutcome, QueueHistory, QueueStats};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::clients::Clients;
use crate::cluster::NODES;
use crate::group::events::{Event, EventPipe};
use crate::run_state::RunState;

use events::{QueueEvent, now};
pub use state::QueueState;

/// Name of the queue.
const QUEUE: &str = "jobs";
/// Name of the queue with the messages that workers have rejected.
const DEAD_LETTERS: &str = "failed-jobs";
/// Number of publishers. Each waits for the confirmation of a message before it puts the next one.
const PUBLISHERS: u32 = 3;
/// Delay between two requests for the length of the queue.
const LENGTH_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for the length. After that, the next request goes to another node.
const LENGTH_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Name of the worker that takes what is left at the end.
const LAST_WORKER: &str = "the last worker";
/// Number of messages that this worker holds.
const LAST_CAPACITY: u32 = 16;

/// Creates the queue. Retries for up to `timeout`, because the cluster might still be starting.
///
/// # Errors
/// Returns an error if the queue cannot be created in time.
pub async fn create(client: &Client, timeout: Duration) -> Result<(), ClientError> {
    let deadline = Instant::now() + timeout;
    loop {
        let queue = NewQueue::new(QUEUE).dead_letter_queue(DEAD_LETTERS);
        match client.admin().create_queue(queue).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// The running publishers, and the task that checks the length of the queue.
pub struct Publishers {
    stopping: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl Publishers {
    /// Starts all tasks. Together, the publishers put one message per `period`. `clients` log in as a producer, and
    /// `administrators` may read the length of the queue. `pipe` receives the lengths.
    ///
    /// # Errors
    /// Returns an error if a client cannot be created.
    pub(crate) fn start(
        clients: &Clients,
        administrators: &Clients,
        (queue, run): (&Arc<QueueState>, &Arc<RunState>),
        pipe: EventPipe,
        period: Duration,
    ) -> Result<Self, TestError> {
        let stopping = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for number in 0..PUBLISHERS {
            let publisher = Publisher {
                number,
                client: clients.of_all()?,
                queue: Arc::clone(queue),
                run: Arc::clone(run),
                stopping: Arc::clone(&stopping),
                period: period * PUBLISHERS,
            };
            tasks.push(tokio::spawn(publisher.run()));
        }
        let nodes = NODES.iter().map(|id| administrators.of_node(*id)).collect::<Result<Vec<_>, _>>()?;
        tasks.push(tokio::spawn(check_length(nodes, Arc::clone(queue), pipe, Arc::clone(&stopping))));
        Ok(Self { stopping, tasks })
    }

    /// Stops all tasks, and waits until the publishers know the outcome of their last messages.
    ///
    /// # Errors
    /// Returns an error if a task failed.
    pub async fn finish(self) -> Result<(), TestError> {
        self.stopping.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.map_err(|error| TestError::Broken(error.to_string()))?;
        }
        Ok(())
    }
}

struct Publisher {
    number: u32,
    client: Client,
    queue: Arc<QueueState>,
    run: Arc<RunState>,
    stopping: Arc<AtomicBool>,
    period: Duration,
}

impl Publisher {
    async fn run(self) {
        let queue = self.client.queue(QUEUE);
        for number in 0.. {
            sleep(self.period).await;
            if self.stopping.load(Ordering::Relaxed) {
                return;
            }
            let record = RecordId { producer: self.number, number };
            match queue.put(record.to_prefix()).await {
                Ok(()) => self.queue.confirmed(record),
                // The message may be in the queue or not.
                Err(error) if error.is_retriable() || error.is_outcome_unknown() => {}
                Err(error) => {
                    self.run.add(Violation::ErrorSurfaced, format!("a publisher gave up {record}: {error}"));
                }
            }
        }
    }
}

/// Repeatedly asks for the length of the queue, each time through a different node.
async fn check_length(nodes: Vec<Client>, queue: Arc<QueueState>, pipe: EventPipe, stopping: Arc<AtomicBool>) {
    for node in nodes.iter().cycle() {
        if stopping.load(Ordering::Relaxed) {
            return;
        }
        let known = queue.known_length();
        // Ignore errors, because the length is unknown while the queue has no leader.
        if let Ok(Ok(length)) = timeout(LENGTH_TIMEOUT, node.queue(QUEUE).len()).await {
            let (unfinished, reported) = (known.unfinished, known.reported);
            let event = Event::of_queue(QueueEvent::LengthReported { length, unfinished, reported });
            // The workers have already sent their events about the messages that no longer count.
            if pipe.send("the length", event).is_err() {
                return;
            }
        }
        sleep(LENGTH_INTERVAL).await;
    }
}

/// Waits until the workers have finished all messages. If this takes longer than `within`, reports a violation.
pub async fn wait_until_empty(client: &Client, run: &RunState, within: Duration) {
    let deadline = Instant::now() + within;
    loop {
        let length = timeout(LENGTH_TIMEOUT, client.queue(QUEUE).len()).await;
        if matches!(length, Ok(Ok(0))) {
            return;
        }
        if Instant::now() >= deadline {
            let what = format!("at the end of the run, the workers do not empty the queue: {length:?}");
            return run.add(Violation::NotHealed, what);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Statistics of the queue at the end of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct QueueTotals {
    /// Statistics of all messages.
    pub messages: QueueStats,
    /// Number of messages that workers have rejected.
    pub rejected: u64,
}

/// Checks the queue and its dead letters after all workers have left.
pub async fn check_end(client: &Client, queue: &QueueState, run: &RunState, within: Duration) -> QueueTotals {
    for (name, history) in [(QUEUE, &queue.history), (DEAD_LETTERS, &queue.dead_letters)] {
        match timeout(within, take_rest(&client.queue(name), history, run)).await {
            Ok(Ok(())) => {
                if let Err(violation) = history.lock().check_finished() {
                    run.add(violation.kind(), format!("queue {name}: {violation}"));
                }
            }
            outcome => {
                let what = format!("at the end of the run, queue {name} cannot be emptied: {outcome:?}");
                run.add(Violation::NotHealed, what);
            }
        }
    }
    queue.totals()
}

/// Finishes all messages that are left in a queue without workers. If one of them was already finished, the history
/// reports it.
async fn take_rest(queue: &Queue, history: &Mutex<QueueHistory>, run: &RunState) -> Result<(), ClientError> {
    history.lock().connecting(LAST_WORKER, LAST_CAPACITY, now());
    let mut consumer = queue.consumer(LAST_CAPACITY);
    while !queue.is_empty().await? {
        while let Ok(held) = timeout(POLL_INTERVAL, consumer.next()).await {
            let held = held?;
            let (message, offset, at) = (&held.message, held.message.record.offset, now());
            match RecordId::parse(message.body()) {
                Some(record) => {
                    let (returns, is_redelivered) = (message.returns, message.is_redelivered);
                    let delivery = Delivery { offset, record, returns, is_redelivered };
                    let mut history = history.lock();
                    if let Err(violation) = history.received(LAST_WORKER, &delivery, at, at) {
                        run.add(violation.kind(), format!("queue {}: {violation}", queue.name()));
                    }
                    history.reporting(LAST_WORKER, (offset, record), MessageOutcome::Finished, at);
                }
                None => {
                    let what = format!("message {offset} has a body that nobody sent: {:?}", message.text());
                    run.add(Violation::Corrupted, what);
                }
            }
            held.finish().await?;
        }
    }
    consumer.close().await
}
