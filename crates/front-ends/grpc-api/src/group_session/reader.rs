//! Reads the records of a session's partitions. The reader determines the start offset of each partition,
//! fetches records from the partition leaders, and follows leader changes.
//!
//! Invariant: records are read only while the client has credit. The reader keeps the records until they are
//! sent, and drops them if their partition is revoked or the node needs the memory.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_consumer_groups::PartitionSet;
use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::convert::record_format::{copy_batches, size_bytes};
use highwater_gateway::forward::missing_result;
use highwater_gateway::leader_calls::LEADER_CHECK_INTERVAL;
use highwater_gateway::{BrokerError, LeaderHint, OutboundBytes, Session};
use highwater_proto::v1;
use highwater_readers::push_limit::{Oversized, POSTPONED_FOR};
use highwater_types::{ErrorCode, Offset, PartitionId, PartitionIndex, TopicId};
use tokio::time::{Instant, sleep_until};

use super::commit_queue::Committer;
use super::first_commit::find_lasting_start;
use super::leader_fetches::{Address, Fetched, LeaderFetches, Wanted, address_of};
use super::options::ReadOptions;
use super::partition_cursor::{CursorPosition, Key, PartitionCursor};
use super::partition_cursors::PartitionCursors;
use super::start_offset::{Found, StartOffset, StartQuery, find_committed};
use super::topic_names::TopicNames;
use crate::response_stream::COPY_AFTER;

/// Single records are fetched at least in such pieces, and split into smaller pushes here.
const RECORDS_FETCH_BYTES_MIN: u32 = 4 << 10;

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

impl Push {
    /// Returns the number of records. For batches, this is an estimate that gaps in the offsets raise.
    pub(super) fn record_count(&self) -> u64 {
        let offsets = usize::try_from(self.data.next_offset - self.from.0).unwrap_or(0);
        let count =
            if self.data.batches.is_empty() { self.data.records.len() } else { offsets.min(self.bytes) };
        u64::try_from(count).unwrap_or(u64::MAX)
    }

    /// Removes and returns the first `count` single records, if there are more than that.
    fn split_front(&mut self, count: usize) -> Option<Self> {
        let next_offset = self.data.records.get(count)?.offset?;
        let records = self.data.records.drain(..count).collect();
        let data = v1::RecordData { batches: Vec::new(), records, next_offset, ..self.data };
        let bytes = size_bytes(&data);
        self.bytes -= bytes;
        Some(Self {
            topic: self.topic.clone(),
            data,
            bytes,
            partition: self.partition,
            lost_records: std::mem::take(&mut self.lost_records),
            address: self.address.clone(),
            key: self.key,
            from: std::mem::replace(&mut self.from, Offset(next_offset)),
            counted: None,
        })
    }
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
    /// Warnings that the session has yet to take.
    warnings: Vec<v1::StreamWarning>,
    /// The member as of its latest assignment.
    committer: Committer,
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
            warnings: Vec::new(),
            committer: Committer::default(),
            leader_check_at: Instant::now(),
            review_at: Instant::now(),
        }
    }

    /// Starts reading newly assigned partitions.
    pub(super) fn begin(&mut self, partitions: &PartitionSet, names: &TopicNames, committer: Committer) {
        self.committer = committer;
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
    /// leader has at most one fetch response waiting, so none of them is starved. Batches are not split, so they
    /// can exceed `records_max`.
    pub(super) fn take(&mut self, records_max: u64) -> Option<Push> {
        let count = usize::try_from(records_max).unwrap_or(usize::MAX);
        if let Some(front) = self.pushes.front_mut()?.split_front(count) {
            return Some(front);
        }
        let push = self.pushes.pop_front()?;
        self.fetches.leader(&push.address).waiting -= 1;
        Some(push)
    }

    pub(super) fn take_warnings(&mut self) -> Vec<v1::StreamWarning> {
        let mut warnings = std::mem::take(&mut self.warnings);
        warnings.retain(|warning| self.is_next(warning));
        warnings
    }

    /// Returns the warnings of the partitions that wait at a record above the client's message limit.
    pub(super) fn oversized(&self) -> impl Iterator<Item = v1::StreamWarning> {
        self.partitions
            .iter()
            .filter_map(|cursor| cursor.oversized.as_deref())
            .filter(|warning| self.is_next(warning))
            .cloned()
    }

    /// A client may answer a warning with a commit, so it must have received all earlier records. After a change of
    /// leader, some can still be waiting.
    fn is_next(&self, warning: &v1::StreamWarning) -> bool {
        !self
            .pushes
            .iter()
            .any(|push| Some(push.partition.index.0) == warning.partition && push.topic == warning.topic)
    }

    /// Continues behind a record above the client's message limit if the client commits past it.
    pub(super) fn on_commit(&mut self, partition: PartitionId, offset: Offset) {
        if let Some(cursor) = self.partitions.get_mut(partition)
            && let Some(skipped) = cursor.oversized.take_if(|warning| offset.0 > warning.offset)
        {
            cursor.place = CursorPosition::Wanted(Some(offset.min(Offset(skipped.next_offset))));
        }
    }

    /// Returns a leader epoch in which an offset was valid. There is none for an offset that the session has not reached.
    pub(super) fn leader_epoch_of(&mut self, partition: PartitionId, offset: Offset) -> Option<u64> {
        let cursor = self.partitions.get_mut(partition)?;
        let (CursorPosition::At(reached) | CursorPosition::Wanted(Some(reached))) = cursor.place else {
            return None;
        };
        cursor.leader_epoch.filter(|_| offset <= reached)
    }

    /// Reads until there are new records or warnings to take, or the start offset of a partition has been found.
    /// Returns the partitions whose start offset has been found. `push_bytes` is the size that suits the client, or
    /// `None` if it has no credit. Cancel-safe.
    pub(super) async fn next(&mut self, push_bytes: Option<u32>) -> Vec<Start> {
        loop {
            self.retry_due_partitions();
            self.request_positions();
            if let Some(push_bytes) = push_bytes {
                self.ask(push_bytes);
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
                    if !self.pushes.is_empty() || !self.warnings.is_empty() {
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
            (cursor.place, cursor.oversized) = (CursorPosition::At(push.from), None);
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
            if cursor.offset().is_some() {
                self.fetches.change(cursor.leader.as_ref());
            }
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
                    query.partitions.push((cursor.key, committed.map(|offset| (offset, cursor.leader_epoch))));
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
            let found = find_lasting_start(caller.clone(), group.clone(), self.committer.clone(), query);
            self.position_requests.push(Box::pin(found));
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
                            let (offset, leader_epoch) = committed.unzip();
                            (cursor.place, cursor.failures) = (CursorPosition::Wanted(offset), 0);
                            cursor.leader_epoch = leader_epoch.flatten();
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
                    (cursor.place, cursor.leader_epoch, cursor.failures) =
                        (CursorPosition::At(offset), None, 0);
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
    fn ask(&mut self, push_bytes: u32) {
        let format = self.read_options.format;
        let bytes_min =
            if format == i32::from(v1::RecordFormat::Records) { RECORDS_FETCH_BYTES_MIN } else { 1 };
        let max_bytes = push_bytes.max(bytes_min).min(self.read_options.limit.push_bytes_max());
        for (address, after) in self.fetches.free() {
            let (asked, leader) = self.partitions.wanted_of(&address, after);
            if asked.is_empty() {
                self.fetches.close(&address);
                continue;
            }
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
        let mut is_first = true;
        for wanted in asked {
            let outcome = match results.next().and_then(|result| result.result) {
                Some(Outcome::Data(data)) => Ok(data),
                Some(Outcome::Error(error)) => Err(from_detail(error)),
                None => Err(failure.clone()),
            };
            // Only the first batch may exceed the size of a fetch, so every partition must get to be first.
            if is_first && outcome.as_ref().is_ok_and(|data| data.next_offset > wanted.offset.0) {
                self.fetches.leader(&address).after = Some(wanted.key.partition);
                is_first = false;
            }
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
            // While this leader was being asked, another one has delivered these records, or earlier ones were dropped.
            _ if cursor.place != CursorPosition::At(wanted.offset) => {}
            // A log loses records only between two epochs.
            Ok(data) if cursor.leader_epoch.zip(data.leader_epoch).is_some_and(|(known, now)| known != now) => {
                cursor.place = CursorPosition::Wanted(Some(wanted.offset));
                cursor.fail();
            }
            Ok(data) if data.next_offset > wanted.offset.0 => {
                cursor.leader_epoch = data.leader_epoch;
                let partition = wanted.key.partition;
                match self.read_options.limit.check(&wanted.topic, partition.index, wanted.offset, &data) {
                    Some(Oversized::Postpone(warning)) => {
                        cursor.retry_at = Some(Instant::now() + POSTPONED_FOR);
                        return self.warnings.push(warning);
                    }
                    Some(Oversized::Refuse(warning)) => {
                        cursor.oversized = Some(Box::new(warning.clone()));
                        return self.warnings.push(warning);
                    }
                    None => {}
                }
                (cursor.place, cursor.failures) = (CursorPosition::At(Offset(data.next_offset)), 0);
                self.fetches.leader(address).waiting += 1;
                if self.pushes.is_empty() {
                    self.review_at = Instant::now() + COPY_AFTER;
                }
                self.pushes.push_back(Push {
                    topic: wanted.topic.clone(),
                    bytes: size_bytes(&data),
                    data,
                    partition,
                    lost_records: std::mem::take(&mut cursor.lost_records),
                    address: address.clone(),
                    key: wanted.key,
                    from: wanted.offset,
                    counted: None,
                });
            }
            Ok(data) => (cursor.leader_epoch, cursor.failures) = (data.leader_epoch, 0),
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
