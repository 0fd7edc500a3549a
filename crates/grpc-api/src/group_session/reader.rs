//! Reads the records of a session's partitions. The reader determines the start offset of each partition,
//! fetches records from the partition leaders, and follows leader changes.
//!
//! Invariant: records are read only while the client has credit. The reader keeps the records until they are
//! sent, and drops them if their partition is revoked or the node needs the memory.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_consumer_groups::PartitionSet;
use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::convert::record_format::{copy_batches, size_bytes};
use highwater_gateway::forward::missing_result;
use highwater_gateway::{BrokerError, LeaderHint, OutboundBytes, Session};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset, PartitionId, PartitionIndex, TopicId};
use tokio::time::{Instant, sleep_until};

use super::leader_fetches::{Address, Fetched, LeaderFetches, Wanted, address_of};
use super::options::ReadOptions;
use super::partition_cursor::{CursorPosition, Key, PartitionCursor};
use super::partition_cursors::PartitionCursors;
use super::start_offset::{Found, StartOffset, StartQuery, find_committed, find_start};
use super::topic_names::TopicNames;
use crate::response_stream::COPY_AFTER;

/// Interval at which the reader checks for new leaders while a fetch from another node is in progress. The
/// reader cannot rely on the response to learn about a new leader, because the other node might never respond.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Start offset of an assigned partition.
pub(super) struct Start {
    pub(super) partition: PartitionId,
    pub(super) topic: String,
    pub(super) offset: Offset,
    pub(super) lost_records: u64,
}

/// Records from one partition, ready to be sent to the client.
pub(super) struct Push {
    pub(super) topic: String,
    pub(super) data: v1::RecordData,
    pub(super) bytes: usize,
    pub(super) partition: PartitionId,
    /// Number of records missing immediately before this push. Retention deleted them before they were read.
    pub(super) lost_records: u64,
    address: Address,
    key: Key,
    /// The offset at which the records were fetched.
    from: Offset,
    /// Set once the push has waited, and holds copies.
    counted: Option<OutboundBytes>,
}

/// Everything needed to read records from this node and from others.
pub(super) struct Sources {
    pub(super) caller: Session,
    pub(super) group: String,
}

/// Reads the records for one session.
pub(super) struct Reader {
    sources: Sources,
    read_options: ReadOptions,
    partitions: PartitionCursors,
    fetches: LeaderFetches,
    position_requests: FuturesUnordered<Pin<Box<dyn Future<Output = Found> + Send>>>,
    pushes: VecDeque<Push>,
    leader_check_at: Instant,
    review_at: Instant,
}

impl Reader {
    pub(super) fn new(sources: Sources, read_options: ReadOptions) -> Self {
        Self {
            sources,
            read_options,
            partitions: PartitionCursors::default(),
            fetches: LeaderFetches::default(),
            position_requests: FuturesUnordered::new(),
            pushes: VecDeque::new(),
            leader_check_at: Instant::now(),
            review_at: Instant::now(),
        }
    }

    /// Starts reading newly assigned partitions.
    pub(super) fn begin(&mut self, partitions: &PartitionSet, names: &TopicNames) {
        // A partition without a topic name belongs to a deleted topic and will soon be revoked.
        for partition in partitions.iter().filter(|partition| !names.name(partition.topic).is_empty()) {
            self.partitions.begin(partition, names.name(partition.topic));
        }
    }

    /// Stops reading partitions and drops their unsent records.
    pub(super) fn end(&mut self, partitions: &PartitionSet) {
        partitions.iter().for_each(|partition| self.partitions.end(partition));
        let fetches = &mut self.fetches;
        self.pushes.retain(|push| {
            let is_dropped = partitions.contains(push.partition);
            fetches.leader(&push.address).waiting -= usize::from(is_dropped);
            !is_dropped
        });
    }

    /// Removes and returns the next records for the client, in the order in which they were fetched. Each
    /// leader has at most one fetch response waiting, so none of them is starved.
    pub(super) fn take(&mut self) -> Option<Push> {
        let push = self.pushes.pop_front()?;
        self.fetches.leader(&push.address).waiting -= 1;
        Some(push)
    }

    /// Reads until [`Self::take`] has new records to return or the start offset of a partition has been found.
    /// Returns the partitions whose start offset has been found. Cancel-safe.
    pub(super) async fn next(&mut self, has_credit: bool) -> Vec<Start> {
        loop {
            self.retry_due_partitions();
            self.request_positions();
            if has_credit {
                self.ask();
            }
            let timer = self.timer();
            tokio::select! {
                biased;
                Some(found) = self.position_requests.next() => {
                    let starts = self.apply_positions(found);
                    if !starts.is_empty() {
                        return starts;
                    }
                }
                fetched = self.fetches.next() => {
                    self.apply_response(fetched);
                    if !self.pushes.is_empty() {
                        return Vec::new();
                    }
                }
                () = sleep_until(timer.unwrap_or(self.leader_check_at)), if timer.is_some() => self.check_leaders_when_due(),
                () = sleep_until(self.review_at), if !self.pushes.is_empty() => self.review_pushes(),
            }
        }
    }

    /// Copies and counts the records that wait for the client. In an exhausted budget, drops them to read them again
    /// later.
    fn review_pushes(&mut self) {
        self.review_at = Instant::now() + COPY_AFTER;
        let budget = self.sources.caller.outbound();
        // The newest push goes first, so that a cursor only moves back.
        while budget.is_exhausted()
            && let Some(push) = self.pushes.back()
            && let Some(cursor) = self.partitions.current(push.key)
            && matches!(cursor.place, CursorPosition::At(at) if at.0 == push.data.next_offset)
        {
            cursor.place = CursorPosition::At(push.from);
            cursor.lost_records += push.lost_records;
            self.fetches.leader(&push.address).waiting -= 1;
            self.fetches.change(cursor.leader.as_ref());
            self.pushes.pop_back();
        }
        for push in self.pushes.iter_mut().filter(|push| push.counted.is_none()) {
            copy_batches(&mut push.data.batches);
            push.counted = Some(budget.count(push.bytes + size_of_val(push.data.records.as_slice())));
        }
    }

    /// Returns the time of the next retry or leader check.
    fn timer(&self) -> Option<Instant> {
        let leader_check_at = self.fetches.has_remote().then_some(self.leader_check_at);
        self.partitions.next_retry().into_iter().chain(leader_check_at).min()
    }

    fn retry_due_partitions(&mut self) {
        let now = Instant::now();
        for cursor in self.partitions.iter_mut().filter(|cursor| cursor.retry_at.is_some_and(|at| at <= now)) {
            cursor.retry_at = None;
            refresh_leader(cursor, &self.sources, &mut self.fetches);
        }
    }

    /// Checks whether partitions led by other nodes have a new leader. An unresponsive leader cannot report its
    /// successor.
    fn check_leaders_when_due(&mut self) {
        let now = Instant::now();
        if self.leader_check_at > now {
            return;
        }
        self.leader_check_at = now + LEADER_CHECK_INTERVAL;
        let remote = self.partitions.iter_mut().filter(|cursor| cursor.leader.is_some());
        for cursor in remote {
            refresh_leader(cursor, &self.sources, &mut self.fetches);
        }
    }

    /// Requests the start positions that are still unknown.
    fn request_positions(&mut self) {
        let mut uncommitted = Vec::new();
        let mut unplaced: BTreeMap<(Address, TopicId), StartQuery> = BTreeMap::new();
        for cursor in self.partitions.iter_mut().filter(|cursor| cursor.needs_position()) {
            match cursor.place {
                CursorPosition::Unknown => uncommitted.push((cursor.key, cursor.topic.clone())),
                CursorPosition::Wanted(committed) => {
                    let topic_id = cursor.key.partition.topic;
                    let leader = target(cursor, &self.sources);
                    let query = unplaced.entry((address_of(leader.as_ref()), topic_id));
                    let query = query.or_insert_with(|| StartQuery {
                        topic: cursor.topic.clone(),
                        topic_id,
                        partitions: Vec::new(),
                        position: self.read_options.position,
                        failures: 0,
                    });
                    query.partitions.push((cursor.key, committed));
                    query.failures = query.failures.max(cursor.failures);
                }
                CursorPosition::At(_) => continue,
            }
            cursor.is_position_requested = true;
        }
        let Sources { caller, group } = &self.sources;
        if !uncommitted.is_empty() {
            self.position_requests.push(Box::pin(find_committed(caller.clone(), group.clone(), uncommitted)));
        }
        for query in unplaced.into_values().flat_map(StartQuery::split) {
            self.position_requests.push(Box::pin(find_start(caller.clone(), query)));
        }
    }

    fn apply_positions(&mut self, found: Found) -> Vec<Start> {
        let mut starts = Vec::new();
        match found {
            Found::Committed(found) => {
                for (key, committed) in found {
                    let Some(cursor) = self.partitions.current(key) else { continue };
                    cursor.is_position_requested = false;
                    match committed {
                        Ok(committed) => {
                            (cursor.place, cursor.failures) = (CursorPosition::Wanted(committed), 0)
                        }
                        Err(_) => cursor.fail(),
                    }
                }
            }
            Found::Start(found) => {
                for (key, start) in found {
                    let Some(cursor) = self.partitions.current(key) else { continue };
                    cursor.is_position_requested = false;
                    let Ok(StartOffset { offset, lost_records }) = start else {
                        cursor.fail();
                        continue;
                    };
                    if lost_records > 0 {
                        let (group, partition) = (&self.sources.group, key.partition.index);
                        tracing::warn!(group, topic = cursor.topic, %partition, lost_records, "retention \
                                                                                               deleted records \
                                                                                               that the group \
                                                                                               had not read");
                    }
                    cursor.lost_records += lost_records;
                    (cursor.place, cursor.failures) = (CursorPosition::At(offset), 0);
                    cursor.leader = target(cursor, &self.sources);
                    self.fetches.change(cursor.leader.as_ref());
                    if !std::mem::replace(&mut cursor.is_reported, true) {
                        let topic = cursor.topic.clone();
                        let lost_records = std::mem::take(&mut cursor.lost_records);
                        starts.push(Start { partition: key.partition, topic, offset, lost_records });
                    }
                }
            }
        }
        starts
    }

    /// Sends a new fetch to each leader that is ready for one.
    fn ask(&mut self) {
        for (address, after) in self.fetches.free() {
            let (asked, leader) = self.partitions.wanted_of(&address, after);
            if asked.is_empty() {
                self.fetches.close(&address);
                continue;
            }
            let ReadOptions { push_bytes_max: max_bytes, format, .. } = self.read_options;
            let request = v1::FetchRequest { max_bytes, format, ..v1::FetchRequest::default() };
            let Sources { caller, .. } = &self.sources;
            self.fetches.ask(leader, caller, asked, request);
        }
    }

    fn apply_response(&mut self, fetched: Fetched) {
        use v1::fetch_result::Result as Outcome;
        let Fetched { address, asked, answer } = fetched;
        let (mut results, failure) = match answer {
            Ok(answer) => (answer.results.into_iter(), missing_result()),
            Err(error) => (Vec::new().into_iter(), error),
        };
        for wanted in asked {
            let outcome = match results.next().and_then(|result| result.result) {
                Some(Outcome::Data(data)) => Ok(data),
                Some(Outcome::Error(error)) => Err(from_detail(error)),
                None => Err(failure.clone()),
            };
            self.apply_result(&address, &wanted, outcome);
        }
    }

    fn apply_result(
        &mut self,
        address: &Address,
        wanted: &Wanted,
        outcome: Result<v1::RecordData, BrokerError>,
    ) {
        let Some(cursor) = self.partitions.current(wanted.key) else { return };
        match outcome {
            // The records before these were dropped while a new leader was being asked.
            _ if matches!(cursor.place, CursorPosition::At(at) if at < wanted.offset) => {}
            Ok(data) if data.next_offset > wanted.offset.0 => {
                (cursor.place, cursor.failures) = (CursorPosition::At(Offset(data.next_offset)), 0);
                let leader_fetch = self.fetches.leader(address);
                leader_fetch.waiting += 1;
                leader_fetch.after = Some(wanted.key.partition);
                if self.pushes.is_empty() {
                    self.review_at = Instant::now() + COPY_AFTER;
                }
                self.pushes.push_back(Push {
                    topic: wanted.topic.clone(),
                    bytes: size_bytes(&data),
                    data,
                    partition: wanted.key.partition,
                    lost_records: std::mem::take(&mut cursor.lost_records),
                    address: address.clone(),
                    key: wanted.key,
                    from: wanted.offset,
                    counted: None,
                });
            }
            Ok(_) => cursor.failures = 0,
            // The log no longer contains this offset. Continue at the nearest existing offset.
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                cursor.place = CursorPosition::Wanted(Some(wanted.offset));
                cursor.fail();
            }
            Err(_) => cursor.fail(),
        }
    }
}

fn target(cursor: &PartitionCursor, sources: &Sources) -> Option<LeaderHint> {
    let index = cursor.key.partition.index.0;
    sources.caller.cluster().leader_elsewhere(&cursor.topic, PartitionIndex(index))
}

/// Updates the leader of a partition, so that the next fetch goes to the current leader.
fn refresh_leader(cursor: &mut PartitionCursor, sources: &Sources, fetches: &mut LeaderFetches) {
    if !matches!(cursor.place, CursorPosition::At(_)) {
        return;
    }
    let leader = target(cursor, sources);
    if cursor.leader != leader || cursor.failures > 0 {
        fetches.change(cursor.leader.as_ref());
        fetches.change(leader.as_ref());
        cursor.leader = leader;
    }
}
