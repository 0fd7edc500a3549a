//! Fetch sessions (KIP-227): a client lists its partitions once, then sends and receives only what has changed.
//!
//! A session belongs to one connection, because clients fetch from a node over a single connection. After a
//! reconnect, the client starts a new session.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_gateway::{EndWatch, EndWatcher};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, ForgottenTopic, PartitionData};
use highwater_types::Gather as _;
use highwater_types::Offset;
use highwater_types::limits::{KAFKA_SESSION_PARTITIONS_MAX, PARTITIONS_PER_REQUEST_MAX};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use uuid::Uuid;

/// Epoch of a request without a session.
const FINAL_EPOCH: i32 = -1;
/// Epoch of a request that starts a session.
const INITIAL_EPOCH: i32 = 0;

/// A topic as the client refers to it: by name or, since version 13, by id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionTopic {
    pub(crate) name: Arc<str>,
    pub(crate) id: Uuid,
}

/// A partition to fetch.
#[derive(Debug, Clone)]
pub(crate) struct SessionPartition {
    pub(crate) topic: SessionTopic,
    pub(crate) wanted: FetchPartition,
    /// High watermark and log start offset last sent to the client.
    sent: Option<[i64; 3]>,
    /// Partitions are read in ascending order of this number, until the response is full (KIP-74). At first, this is
    /// the order of the request, which clients without a session rotate. In a session, a partition that has returned
    /// records moves to the end, so that none starves.
    turn: usize,
    /// Watches for records after the last successful read.
    watch: Option<Arc<EndWatch>>,
}

/// Limits the total number of partitions in the fetch sessions of a node.
#[derive(Debug, Clone)]
pub(crate) struct SessionBudget(Arc<Semaphore>);

impl SessionBudget {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(KAFKA_SESSION_PARTITIONS_MAX)))
    }
}

/// The session of one connection, or the partitions in a request without a session.
pub(crate) struct FetchSession {
    /// Id of the session, or 0 if there is no session.
    id: i32,
    /// Epoch of the next request.
    epoch: i32,
    partitions: BTreeMap<(SessionTopic, i32), SessionPartition>,
    /// The turn after those of all partitions.
    next_turn: usize,
    /// The session's share of the budget: one permit per partition. `None` if there is no session.
    reserved: Option<OwnedSemaphorePermit>,
    pub(crate) watcher: Option<Arc<EndWatcher>>,
    /// When a response last covered all partitions, whether they had changed or not.
    pub(crate) all_read_at: Instant,
}

impl FetchSession {
    /// Applies a fetch request to the connection's session. Returns the session, which contains the partitions
    /// to fetch. A new session gets the id `new_id`.
    pub(crate) fn update<'a>(
        session: &'a mut Option<Self>,
        budget: &SessionBudget,
        new_id: i32,
        request: &mut FetchRequest,
    ) -> Result<&'a mut Self, Kafka> {
        let topics = std::mem::take(&mut request.topics);
        let named = topics.into_iter().flat_map(|topic| {
            let key = SessionTopic { name: topic.topic.into(), id: topic.topic_id };
            topic.partitions.into_iter().map(move |wanted| (key.clone(), wanted))
        });
        if let FINAL_EPOCH | INITIAL_EPOCH = request.session_epoch {
            let named =
                named.enumerate().map(|(turn, (topic, wanted))| SessionPartition::new(topic, wanted, turn));
            let partitions: BTreeMap<_, _> = named.gather();
            let next_turn = partitions.values().map(|partition| partition.turn + 1).max().unwrap_or(0);
            let reserved = match request.session_epoch {
                INITIAL_EPOCH => budget.reserve(partitions.len()),
                _ => None,
            };
            // If the budget has no room, do not create a session. The client still gets its records, but must
            // list all of its partitions in every request.
            let id = if reserved.is_some() { new_id } else { 0 };
            let started = Self {
                id,
                epoch: 1,
                partitions,
                next_turn,
                reserved,
                watcher: None,
                all_read_at: Instant::now(),
            };
            return Ok(session.insert(started));
        }
        let found = session.as_mut().filter(|session| session.id != 0 && session.id == request.session_id);
        let Some(session) = found else { return Err(Kafka::FetchSessionIdNotFound) };
        if session.epoch != request.session_epoch {
            return Err(Kafka::InvalidFetchSessionEpoch);
        }
        session.epoch = session.epoch.checked_add(1).unwrap_or(1);
        session.forget(&request.forgotten_topics_data);
        for (topic, wanted) in named {
            session.add(topic, wanted, budget)?;
        }
        Ok(session)
    }

    /// Returns the session's id, or 0 if there is no session.
    pub(crate) fn id(&self) -> i32 {
        self.id
    }

    fn add(
        &mut self,
        topic: SessionTopic,
        wanted: FetchPartition,
        budget: &SessionBudget,
    ) -> Result<(), Kafka> {
        let (key, partition) = SessionPartition::new(topic, wanted, self.next_turn);
        if let Some(known) = self.partitions.get_mut(&key) {
            known.watch.take_if(|_| known.wanted.current_leader_epoch != partition.wanted.current_leader_epoch);
            known.wanted = partition.wanted;
            return Ok(());
        }
        // On this error, the client starts a new session or continues without one.
        let more = budget.reserve(1).ok_or(Kafka::FetchSessionIdNotFound)?;
        if let Some(reserved) = &mut self.reserved {
            reserved.merge(more);
        }
        self.partitions.insert(key, partition);
        self.next_turn += 1;
        Ok(())
    }

    fn forget(&mut self, forgotten: &[ForgottenTopic]) {
        for topic in forgotten {
            let key = SessionTopic { name: topic.topic.as_str().into(), id: topic.topic_id };
            for index in &topic.partitions {
                if self.partitions.remove(&(key.clone(), *index)).is_some()
                    && let Some(reserved) = &mut self.reserved
                {
                    drop(reserved.split(1));
                }
            }
        }
    }

    /// Returns as many of the selected partitions as a fetch may have, in the order in which they are read.
    pub(crate) fn partitions(&self, select: fn(&SessionPartition) -> bool) -> Vec<SessionPartition> {
        let mut partitions: Vec<_> = self.partitions.values().filter(|partition| select(partition)).collect();
        partitions.sort_unstable_by_key(|partition| partition.turn);
        partitions.into_iter().take(PARTITIONS_PER_REQUEST_MAX).cloned().collect()
    }

    pub(crate) fn set_watch(&mut self, partition: &SessionPartition, watch: Option<EndWatch>) {
        if let Some(known) = self.partitions.get_mut(&(partition.topic.clone(), partition.wanted.partition)) {
            known.watch = watch.map(Arc::new);
        }
    }

    /// Remembers what the response reports about a partition, and returns whether the response must contain the
    /// partition. In a session, this is necessary only if there are new records, new watermarks, an error or
    /// another replica to read from.
    /// Without a session, every response contains all partitions.
    pub(crate) fn note_sent(&mut self, partition: &SessionPartition, data: &PartitionData) -> bool {
        let key = (partition.topic.clone(), partition.wanted.partition);
        let Some(known) = self.partitions.get_mut(&key) else { return true };
        let has_records = data.records.as_ref().is_some_and(|records| !records.0.is_empty());
        if has_records {
            known.turn = self.next_turn;
            self.next_turn += 1;
        }
        let watermarks = Some([data.log_start_offset, data.last_stable_offset, data.high_watermark]);
        let is_news =
            has_records || data.error_code != 0 || data.preferred_read_replica >= 0 || known.sent != watermarks;
        // After an error, the next response must contain the partition even if nothing has changed.
        known.sent = watermarks.filter(|_| data.error_code == 0);
        is_news || self.id == 0
    }
}

impl SessionPartition {
    fn new(topic: SessionTopic, wanted: FetchPartition, turn: usize) -> ((SessionTopic, i32), Self) {
        let key = (topic.clone(), wanted.partition);
        (key, Self { topic, wanted, sent: None, turn, watch: None })
    }

    /// Returns whether a read might find something to tell the client.
    pub(crate) fn may_have_news(&self) -> bool {
        !self.watch.as_ref().is_some_and(|watch| watch.is_waiting_at(Offset(self.wanted.fetch_offset)))
    }
}

impl SessionBudget {
    /// Reserves room for partitions. Returns `None` if the node has too little room left.
    pub(crate) fn reserve(&self, partitions: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).try_acquire_many_owned(u32::try_from(partitions).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use highwater_kafka_wire::messages::fetch::FetchTopic;

    use super::*;

    const ID: i32 = 7;

    fn request(epoch: i32, added: &[i32], forgotten: &[i32]) -> FetchRequest {
        let partition = |partition: &i32| FetchPartition { partition: *partition, ..Default::default() };
        let topic = || "t".to_owned();
        FetchRequest {
            session_id: if epoch == INITIAL_EPOCH { 0 } else { ID },
            session_epoch: epoch,
            topics: vec![FetchTopic {
                topic: topic(),
                partitions: added.iter().map(partition).collect(),
                ..Default::default()
            }],
            forgotten_topics_data: vec![ForgottenTopic {
                topic: topic(),
                partitions: forgotten.to_vec(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn partitions_that_are_removed_and_added_again_take_no_more_of_the_budget() {
        let (budget, mut session) = (SessionBudget::new(), None);
        let reserved = || KAFKA_SESSION_PARTITIONS_MAX - budget.0.available_permits();
        FetchSession::update(&mut session, &budget, ID, &mut request(INITIAL_EPOCH, &[0, 1], &[]))
            .expect("new");
        for round in 0..50 {
            let (remove, add) = (request(2 * round + 1, &[], &[1]), request(2 * round + 2, &[1], &[]));
            for (mut request, partitions) in [(remove, 1), (add, 2)] {
                FetchSession::update(&mut session, &budget, ID, &mut request).expect("the next epoch");
                assert_eq!(reserved(), partitions);
            }
        }
        drop(session);
        assert_eq!(reserved(), 0);
    }
}
