//! Writes and reads the partitions on this node, for clients that find the leaders themselves. Nothing is forwarded.
//!
//! Such clients have a client id, which can have a quota of its own. They are told how long to pause.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{
    BrokerError, BytesPermit, EndWatcher, Fetch, FetchOutcome, Fetched, FirstSequence, InTransaction, Location,
    Partitions, ProduceData, Submission, TopicRef,
};
use highwater_types::{NodeId, Offset, PartitionIndex, Term};
use tokio::time::Instant;

use crate::access::Rights;
use crate::quotas::Counted;
use crate::{Session, to};

/// The records of a partition, and the follower that the consumer should read from instead.
pub type PartitionRead = Result<(Fetched, Option<NodeId>), BrokerError>;

/// Appends the batches of one request to a topic.
pub struct TopicWriter<'a> {
    partitions: &'a Arc<Partitions>,
    topic: TopicRef,
    transaction: Option<InTransaction>,
}

/// Appends one batch to a partition.
pub struct PartitionWriter<'a> {
    partitions: &'a Arc<Partitions>,
    location: Location,
    transaction: Option<InTransaction>,
}

/// Permission of the client's quota for one response with records.
pub struct FetchTurn<'a> {
    session: &'a Session,
    client_id: &'a str,
}

impl Session {
    /// Counts a request with records. Also returns how long the client must pause after it.
    pub fn count_produced(&self, client_id: &str, bytes: usize) -> (Counted, Duration) {
        (Counted(()), self.quotas.count(Transfer::Produce, &self.rights, Some(client_id), bytes))
    }

    /// Returns a writer if the client may write to the topic, and use the transactional id.
    pub fn writer(
        &self,
        topic: TopicRef,
        transaction: Option<InTransaction>,
        _: Counted,
    ) -> Result<TopicWriter<'_>, BrokerError> {
        transaction.iter().try_for_each(|within| self.rights.require(to::Transact, &within.id))?;
        self.rights.require(to::Produce, &topic.name)?;
        Ok(TopicWriter { partitions: self.broker.partitions(), topic, transaction })
    }

    /// Returns the first offset of a replica on this node, if there is one and the client may write to it.
    pub fn log_start(&self, topic: &TopicRef, index: PartitionIndex) -> Option<Offset> {
        self.broker.partitions().log_start(topic, index).filter(|_| self.rights.may(to::Produce, &topic.name))
    }

    /// See [`Location::term_after_other_leader`]. Also `None` if the client may not write to the partition.
    pub fn term_after_other_leader(&self, topic: &TopicRef, index: PartitionIndex) -> Option<Term> {
        let term = self.broker.partitions().locate_here(topic, index).term_after_other_leader();
        term.filter(|_| self.rights.may(to::Produce, &topic.name))
    }

    /// Waits until the client's quota allows the next response with records.
    pub async fn fetch_turn<'a>(&'a self, client_id: &'a str) -> FetchTurn<'a> {
        let pause = self.quotas.pause(Transfer::Consume, &self.rights, Some(client_id));
        if !pause.is_zero() {
            self.quotas.wait_until(Instant::now() + pause).await;
        }
        FetchTurn { session: self, client_id }
    }

    /// Returns a watcher for partitions that the client has fetched. It reveals nothing: only a fetch returns data.
    pub fn end_watcher(&self) -> EndWatcher {
        EndWatcher::new(Arc::clone(self.broker.partitions()))
    }
}

impl TopicWriter<'_> {
    /// Returns the topic to which the client may write.
    pub fn topic(&self) -> &TopicRef {
        &self.topic
    }

    /// Looks up a partition. If this node does not lead it, [`PartitionWriter::submit`] says so.
    pub fn partition(&self, index: PartitionIndex) -> PartitionWriter<'_> {
        PartitionWriter {
            partitions: self.partitions,
            location: self.partitions.locate_here(&self.topic, index),
            transaction: self.transaction.clone(),
        }
    }
}

impl PartitionWriter<'_> {
    /// Returns what this node knows about the partition.
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// See [`Partitions::submit_held`].
    pub fn submit(
        self,
        batch: Bytes,
        first: FirstSequence,
        memory: Option<Arc<BytesPermit>>,
        deadline: Instant,
    ) -> Result<Submission, BrokerError> {
        let data = ProduceData::Batch(batch, first, self.transaction);
        self.partitions.submit_held(self.location, data, memory, deadline)
    }
}

impl<'a> FetchTurn<'a> {
    /// Returns the rights of the client.
    pub fn rights(&self) -> &Rights {
        &self.session.rights
    }

    /// Counts the records of the response. Returns how long the client must pause after it.
    pub fn finish(self, bytes: usize) -> Duration {
        self.session.quotas.count(Transfer::Consume, self.rights(), Some(self.client_id), bytes)
    }

    /// Reads partitions. `near` contains the nodes in the client's rack. Returns one result for each partition, in order,
    /// and how long the client must pause.
    pub fn fetch(self, mut fetch: Fetch, near: Vec<NodeId>) -> BoxFuture<'a, (Vec<PartitionRead>, Duration)> {
        Box::pin(async move {
            let denials = self.session.remove_denied(to::Consume, &mut fetch.partitions, |asked| &asked.topic);
            if !denials.is_empty() {
                // The broker also responds at once if it rejects a partition.
                fetch.max_wait = Duration::ZERO;
            }
            let topics: Vec<String> = match self.rights().is_admin() {
                true => Vec::new(),
                false => fetch.partitions.iter().map(|asked| asked.topic.name.clone()).collect(),
            };
            let read = |FetchOutcome { result, preferred_replica, .. }| Ok((result?, preferred_replica));
            let mut reads: Vec<PartitionRead> = match fetch.partitions.len() {
                0 => Vec::new(),
                count => match self.session.broker.partitions().fetch_near(fetch, &near).await {
                    Ok(outcomes) => outcomes.into_iter().map(read).collect(),
                    Err(error) => vec![Err(error); count],
                },
            };
            // The client might have lost access while the request was waiting for records.
            for (read, topic) in reads.iter_mut().zip(topics) {
                if let Err(error) = self.rights().require(to::Consume, &topic) {
                    *read = Err(error);
                }
            }
            let bytes = reads.iter().flatten().map(|(fetched, _)| fetched.size_bytes()).sum();
            (denials.merge(reads), self.finish(bytes))
        })
    }
}
