//! This node's reader and writer of the registry's topic.
//!
//! Invariant: records are applied once and in order, whoever has fetched them. None is ever skipped, because a node that
//! lacked one would hand out its ids again.

use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{Broker, BrokerError, NewRecord, PartitionRef, TopicRef};
use highwater_gateway::convert::broker_error::shutting_down;
use highwater_gateway::convert::record_format::FetchedRecords;
use highwater_gateway::forward::Forwarding;
use highwater_gateway::leader_calls::{Effect, FetchFormat, LeaderCalls, PartitionFetch, Payload};
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use highwater_types::topic_name::SCHEMAS_TOPIC;
use highwater_types::{ErrorCode, Offset, PartitionIndex};
use parking_lot::Mutex;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::catalog::{Catalog, Entry, Nonce, Revision};
use crate::wire;

/// After this time, the writer looks whether its entry is in the log, and appends it again.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle follower asks this often.
const FOLLOW_WAIT: Duration = Duration::from_secs(20);
/// A fetch that waits starts a download from the bucket, where the topic is after a restore.
const COLD_WAIT: Duration = Duration::from_millis(200);
/// An async worker applies this much within a few milliseconds.
const FETCH_BYTES: usize = 256 << 10;

pub(crate) struct Log {
    broker: Arc<Broker>,
    forwarding: Forwarding,
    applied: Mutex<Applied>,
    /// The catalog has all changes from before this time. Its holder asks the leader for all who wait.
    complete_at: tokio::sync::Mutex<Option<Instant>>,
    /// This node appends one entry at a time, because only one for each revision can count.
    writer: tokio::sync::Mutex<()>,
    follower: Once,
    stopping: CancellationToken,
}

struct Applied {
    catalog: Arc<Catalog>,
    /// The first offset that is not applied.
    next: Offset,
    /// The revision for which this node competes, and the entry that has won it.
    contested: Revision,
    winner: Option<Nonce>,
}

/// The exclusive right to append.
pub(crate) struct Writer<'a> {
    log: &'a Arc<Log>,
    _turn: tokio::sync::MutexGuard<'a, ()>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Counted,
    /// Another entry was first. The request must be decided again.
    Overtaken,
}

impl Log {
    /// Starts no task before its first use.
    pub(crate) fn new(broker: Arc<Broker>, forwarding: Forwarding, stopping: CancellationToken) -> Arc<Self> {
        let applied =
            Applied { catalog: Arc::default(), next: Offset(0), contested: Revision::default(), winner: None };
        Arc::new(Self {
            broker,
            forwarding,
            applied: Mutex::new(applied),
            complete_at: tokio::sync::Mutex::default(),
            writer: tokio::sync::Mutex::default(),
            follower: Once::new(),
            stopping,
        })
    }

    /// Returns what this node knows. That can lack any number of changes.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.applied.lock().catalog)
    }

    /// Returns a catalog with all changes that any node has confirmed before `since` (SR4). Cancel-safe.
    pub(crate) async fn catch_up(self: &Arc<Self>, since: Instant) -> Result<Arc<Catalog>, BrokerError> {
        self.catch_up_by(since, Instant::now() + ELECTION_PATIENCE_LONG).await
    }

    /// Like [`Log::catch_up`], for a caller with a deadline of its own.
    pub(crate) async fn catch_up_by(
        self: &Arc<Self>,
        since: Instant,
        deadline: Instant,
    ) -> Result<Arc<Catalog>, BrokerError> {
        // A task waits for the turn, because a caller that is not being polled would keep it from everybody else.
        let task = AbortOnDropHandle::new(tokio::spawn(Arc::clone(self).keep_asking(since, deadline)));
        match task.await.map_err(JoinError::try_into_panic) {
            Ok(outcome) => outcome,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            Err(Err(_)) => Err(shutting_down()),
        }
    }

    async fn keep_asking(
        self: Arc<Self>,
        since: Instant,
        deadline: Instant,
    ) -> Result<Arc<Catalog>, BrokerError> {
        let mut obstacle = None;
        let attempts = async {
            let mut backoff = self.leader_calls().backoff();
            loop {
                match self.try_catch_up(since).await {
                    Ok(()) => return Ok(self.catalog()),
                    Err(error) if may_pass(&error) => obstacle = Some(error),
                    Err(error) => return Err(unavailable(&error.message)),
                }
                sleep(backoff.next_wait()).await;
            }
        };
        match timeout_at(deadline, self.stopping.run_until_cancelled(attempts)).await {
            Ok(outcome) => outcome.unwrap_or_else(|| Err(shutting_down())),
            Err(_) => Err(unavailable(
                obstacle.as_ref().map_or("its end was not reached in time", |error| &error.message),
            )),
        }
    }

    pub(crate) async fn writer(self: &Arc<Self>) -> Writer<'_> {
        Writer { log: self, _turn: self.writer.lock().await }
    }

    async fn try_catch_up(self: &Arc<Self>, since: Instant) -> Result<(), BrokerError> {
        let mut complete_at = self.complete_at.lock().await;
        if *complete_at > Some(since) {
            return Ok(());
        }
        let began = Instant::now();
        if self.broker.topics().schemas_topic().is_none() {
            // Another node may just have created it.
            self.broker.cluster().refresh().await?;
        }
        if self.broker.topics().schemas_topic().is_some() {
            self.follower.call_once(|| {
                tokio::spawn(self.stopping.clone().run_until_cancelled_owned(Arc::clone(self).follow()));
            });
            let end = self.read(Duration::ZERO).await?.ok_or_else(|| {
                BrokerError::new(
                    ErrorCode::LeaderNotAvailable,
                    "its leader has no majority, or has just been elected",
                )
            })?;
            while self.next() < end {
                self.read(COLD_WAIT).await?;
            }
        }
        *complete_at = Some(began);
        Ok(())
    }

    /// Keeps the catalog current, so that validation sees deletions, and all ids are known if the leader fails.
    async fn follow(self: Arc<Self>) {
        let mut backoff = self.leader_calls().backoff();
        loop {
            let before = self.next();
            if let Err(error) = self.read(FOLLOW_WAIT).await {
                tracing::debug!(%error, "the schema registry waits for its topic");
            }
            if self.next() > before {
                backoff.reset();
                tokio::task::yield_now().await;
            } else {
                sleep(backoff.next_wait()).await;
            }
        }
    }

    /// Fetches and applies the next records. Returns the end of the topic, if its leader is certain of it.
    async fn read(&self, wait: Duration) -> Result<Option<Offset>, BrokerError> {
        let from = self.next();
        let fetch = PartitionFetch { offset: from, wait, bytes_max: FETCH_BYTES, format: FetchFormat::Records };
        let fetched = self.leader_calls().fetch_once(&partition(), fetch).await?;
        self.applied.lock().apply(from, &fetched)?;
        Ok(fetched.is_end_exact.then_some(fetched.end))
    }

    async fn append(&self, value: Bytes) -> Result<(), BrokerError> {
        let records = Payload::Records(vec![NewRecord { value: Some(value), ..NewRecord::default() }]);
        self.leader_calls().append(&partition(), records, Effect::Idempotent, APPEND_TIMEOUT).await.map(drop)
    }

    fn next(&self) -> Offset {
        self.applied.lock().next
    }

    fn leader_calls(&self) -> LeaderCalls<'_> {
        LeaderCalls::of_node(&self.broker, &self.forwarding)
    }
}

impl Writer<'_> {
    /// Appends an entry until some entry for its revision is in the log. Of several copies, only the first can count. After
    /// an error, or if the future is dropped, the entry may still count.
    pub(crate) async fn commit(&self, entry: &Entry) -> Result<Outcome, BrokerError> {
        let log = self.log;
        if !log.applied.lock().compete_for(entry.decided_on) {
            return Ok(Outcome::Overtaken);
        }
        let value = wire::encode(entry);
        let mut backoff = log.leader_calls().backoff();
        loop {
            if let Err(error) = log.append(value.clone()).await {
                if !may_pass(&error) {
                    return Err(unavailable(&error.message));
                }
                sleep(backoff.next_wait()).await;
            }
            log.catch_up(Instant::now()).await?;
            if let Some(winner) = log.applied.lock().winner {
                return Ok(if winner == entry.nonce { Outcome::Counted } else { Outcome::Overtaken });
            }
        }
    }
}

impl Applied {
    /// Returns whether the revision is still open.
    fn compete_for(&mut self, revision: Revision) -> bool {
        self.contested = revision;
        self.winner = None;
        self.catalog.revision() == revision
    }

    fn apply(&mut self, from: Offset, data: &FetchedRecords) -> Result<(), BrokerError> {
        assert!(from <= self.next, "the records from {} to {from} would be skipped", self.next);
        for record in &data.records {
            let offset = Offset(record.offset.unwrap_or_default());
            if offset < self.next {
                continue;
            }
            let damaged = |reason: &dyn std::fmt::Display| {
                BrokerError::new(
                    ErrorCode::Internal,
                    format!("its record {offset} cannot be applied: {reason}"),
                )
            };
            let entry =
                wire::decode(record.value.as_deref().unwrap_or_default()).map_err(|error| damaged(&error))?;
            if entry.decided_on > self.catalog.revision() {
                return Err(damaged(&"earlier records are missing"));
            }
            if Arc::make_mut(&mut self.catalog).apply(&entry) && entry.decided_on == self.contested {
                self.winner = Some(entry.nonce);
            }
            self.next = offset.next();
        }
        self.next = self.next.max(data.next_offset);
        Ok(())
    }
}

fn partition() -> PartitionRef {
    PartitionRef { topic: TopicRef::named(SCHEMAS_TOPIC), index: PartitionIndex(0) }
}

/// Returns whether an obstacle can be gone within seconds. A new topic is unknown to some nodes for a moment.
fn may_pass(error: &BrokerError) -> bool {
    (error.code.is_retriable() && error.code != ErrorCode::NoSpace)
        || error.code == ErrorCode::UnknownTopicOrPartition
}

/// Has no leader hint and no other code, or a producer would take it for news about its own partition.
fn unavailable(reason: &str) -> BrokerError {
    let message = format!(
        "the schema registry cannot use its topic {SCHEMAS_TOPIC}: {reason}; see `highwater cluster status`"
    );
    BrokerError::new(ErrorCode::Unavailable, message)
}
