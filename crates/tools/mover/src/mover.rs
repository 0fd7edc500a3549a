//! Runs a move: counts RabbitMQ's queues, and starts a [`Transfer`] for each one that has messages.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_client::Admin;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::inventory::{self, Inventory};
use crate::state_folder::queues_with_held;
use crate::transfer::Transfer;
use crate::{MoveError, Progress, QueueName, QueueProgress, Source};

/// Queues that move at the same time. Each has a connection to RabbitMQ.
const TRANSFERS_MAX: usize = 8;
/// Time between two counts of the queues, and between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);
/// Listing thousands of queues keeps both brokers busy, and new queues are rare.
const LIST_INTERVAL: Duration = Duration::from_secs(10);

/// What to move.
pub struct MoveOptions {
    /// The broker that has the messages.
    pub source: Source,
    /// Names of the queues. Empty means all.
    pub queues: Vec<String>,
    /// Whether to go on with new messages until [`Mover::stop`].
    pub follows: bool,
    /// Whether to move the queues of [`MoveError::SingleDelivery`] and [`MoveError::UnknownPosition`].
    pub is_forced: bool,
    /// Holds the positions in streams, and the messages that RabbitMQ may not deliver again.
    pub state_folder: PathBuf,
}

/// One run of `highwater rabbitmq move`.
pub struct Mover {
    pub(crate) options: MoveOptions,
    pub(crate) target: Admin,
    pub(crate) turns: Semaphore,
    progress: Mutex<Progress>,
    is_stopping: AtomicBool,
}

impl Mover {
    /// Does not connect yet.
    pub fn new(options: MoveOptions, target: Admin) -> Arc<Self> {
        let turns = Semaphore::new(TRANSFERS_MAX);
        Arc::new(Self {
            options,
            target,
            turns,
            progress: Mutex::new(Progress {
                obstacle: Some("still counting".to_owned()),
                ..Progress::default()
            }),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// Moves the messages. Once it has begun, it waits for a broker that is down.
    ///
    /// # Errors
    /// Returns an error if a broker cannot be used at the start. [`Mover::progress`] has the failures of single queues.
    pub fn run(self: Arc<Self>) -> Pin<Box<dyn Future<Output = Result<(), MoveError>>>> {
        Box::pin(async move {
            let (mut queues, mut listed_at) =
                (inventory::list(&self.options, &self.target).await?, Instant::now());
            let (mut transfers, mut busy) = (JoinSet::new(), BTreeSet::new());
            let mut due = self.survey(&queues, &busy).await?;
            self.progress.lock().obstacle = None;
            let held = queues_with_held(&self.options.state_folder)?;
            due.extend(held.into_iter().map(|(virtual_host, queue)| QueueName { virtual_host, queue }));
            loop {
                for name in due {
                    if let Some(kind) = queues.get(&name)
                        && busy.insert(name.clone())
                    {
                        transfers.spawn(Transfer::run(Arc::clone(&self), name, *kind));
                    }
                }
                if !self.options.follows || self.is_stopping() {
                    break;
                }
                sleep(PAUSE).await;
                while let Some(ended) = transfers.try_join_next() {
                    busy.remove(&ended.expect("a transfer neither panics nor is cancelled"));
                }
                let surveyed = async {
                    if listed_at.elapsed() > LIST_INTERVAL {
                        listed_at = Instant::now();
                        queues = inventory::list(&self.options, &self.target).await?;
                    }
                    self.survey(&queues, &busy).await
                };
                let surveyed = surveyed.await;
                self.progress.lock().obstacle = surveyed.as_ref().err().map(MoveError::to_string);
                due = surveyed.unwrap_or_default();
            }
            transfers.join_all().await;
            let counted = self.survey(&queues, &BTreeSet::new()).await;
            self.progress.lock().obstacle = counted.err().map(|error| error.to_string());
            Ok(())
        })
    }

    /// Lets [`Mover::run`] end once the messages that are on their way are stored, or cannot be stored now.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the current state.
    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn note<T>(&self, name: &QueueName, change: impl FnOnce(&mut QueueProgress) -> T) -> T {
        change(self.progress.lock().queues.entry(name.clone()).or_default())
    }

    /// Counts the queues without a transfer, and returns those that may have messages to move.
    async fn survey(
        &self,
        queues: &Inventory,
        busy: &BTreeSet<QueueName>,
    ) -> Result<Vec<QueueName>, MoveError> {
        let idle: Vec<_> = queues.iter().filter(|(name, _)| !busy.contains(name)).collect();
        let mut due = Vec::new();
        for host in idle.chunk_by(|(one, _), (other, _)| one.virtual_host == other.virtual_host) {
            let mut connection = match Connection::open(&self.options.source, &host[0].0.virtual_host).await {
                Err(error) if error.is_absent() && self.options.source.virtual_host.is_none() => continue,
                opened => opened?,
            };
            for &(name, kind) in host {
                let may_have_messages = match connection.count(&name.queue).await {
                    // RabbitMQ updates the length of a stream only every few seconds.
                    Ok(counts) if kind.is_stream => {
                        let whole =
                            QueueProgress { left: counts.message_count.into(), ..QueueProgress::default() };
                        self.progress.lock().queues.entry(name.clone()).or_insert(whole);
                        true
                    }
                    Ok(counts) => self.note(name, |queue| {
                        (queue.left, queue.consumers) = (counts.message_count.into(), counts.consumer_count);
                        queue.obstacle = None;
                        queue.left > 0
                    }),
                    // These codes close only the channel. The transfer waits for the queue, or reports the error.
                    Err(error @ MoveError::Refused { code: 403..=406, .. }) => {
                        connection.reopen_channel().await?;
                        if !error.is_absent() {
                            self.note(name, |queue| queue.obstacle = Some(error.to_string()));
                        }
                        !error.is_absent()
                    }
                    Err(error) => return Err(error),
                };
                if may_have_messages && self.note(name, |queue| queue.failure.is_none()) {
                    due.push(name.clone());
                }
            }
            connection.close().await?;
        }
        Ok(due)
    }
}
