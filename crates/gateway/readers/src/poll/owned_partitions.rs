//! Reads the partitions of a polling member, and finds where it continues in each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::{BrokerError, FoundOffset, StartAt};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Gather as _, Offset};
use tokio::time::{Instant, sleep, timeout};

use super::member::Member;
use super::token::{Owned, Token};
use crate::read::{OnLoss, Page, PageOptions, PageReader, Position, Reliance, Topic, may_pass};
use crate::start_offset::{StartOffset, place};
use highwater_gateway::convert;

/// A healthy leader has both ends of its logs in memory.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The partitions of a member during one `Poll`.
pub(super) struct OwnedPartitions<'a> {
    /// The token for the response.
    pub(super) next: Token,
    /// Whether this node's followers serve the partitions that they can.
    pub(super) reads_followers: bool,
    member: &'a Member<'a>,
    /// The subscribed topics, sorted. The partitions of others are about to be revoked, and are not read.
    topics: &'a [String],
    start: StartAt,
}

/// Start offsets, by index into the token's partitions.
type Starts = BTreeMap<usize, StartOffset>;

impl<'a> OwnedPartitions<'a> {
    pub(super) fn new(member: &'a Member<'a>, mut next: Token, topics: &'a [String], start: StartAt) -> Self {
        // A new coordinator can assign a topic whose name it does not know yet, and it tells an assignment only once.
        for topic in next.topics.iter_mut().filter(|topic| topic.name.is_empty()) {
            let name = convert::topic_id(&topic.id).ok().and_then(|id| member.session.cluster().topic_name(id));
            topic.name = name.filter(|name| topics.contains(name)).unwrap_or_default();
        }
        Self { next, reads_followers: false, member, topics, start }
    }

    /// Keeps trying partitions that fail for the moment, as long as the call may wait and no other has records.
    pub(super) async fn read(
        &mut self,
        options: &PageOptions,
        bytes_wanted: Option<usize>,
        waits_until: Instant,
    ) -> Result<Page, BrokerError> {
        let session = self.member.session;
        let mut reader = PageReader::new(session.clone(), self.next.topics.clone(), self.next.record_bytes);
        (reader.is_encoded, reader.bytes_wanted) = (true, bytes_wanted);
        (reader.on_loss, reader.reads_followers) = (OnLoss::FailPartition, self.reads_followers);
        let mut backoff = session.leader_calls().backoff();
        loop {
            let errors = self.find_positions().await?;
            let left = waits_until.saturating_duration_since(Instant::now());
            reader.positions = self.positions();
            let mut page =
                reader.next_page(options, if errors.is_empty() { left } else { Duration::ZERO }).await?;
            self.advance(&reader);
            page.errors.extend(errors);
            let is_worth_waiting = !page.errors.is_empty() && !page.errors.iter().any(is_lasting);
            if page.has_advanced || !is_worth_waiting || Instant::now() >= waits_until {
                return Ok(page);
            }
            sleep(backoff.next_wait()).await;
        }
    }

    fn is_subscribed(&self, owned: &Owned) -> bool {
        self.topics.binary_search(&self.next.topic_of(owned).name).is_ok()
    }

    fn indexes_of(&self, is_wanted: impl Fn(&Owned) -> bool) -> Vec<usize> {
        let all = self.next.owned.iter().enumerate();
        all.filter(|(_, owned)| is_wanted(owned) && self.is_subscribed(owned)).map(|(index, _)| index).collect()
    }

    fn positions(&self) -> Vec<Position> {
        let read = self.next.owned.iter().filter(|owned| self.is_subscribed(owned));
        let position = |owned: &Owned| {
            let mut at = Position::new(owned.topic as usize, owned.partition, owned.page_end?);
            at.leader_epoch = owned.leader_epoch;
            Some(at)
        };
        read.filter_map(position).collect()
    }

    /// Takes over the reader's offsets and the order of its turns.
    fn advance(&mut self, reader: &PageReader) {
        let mut unread: BTreeMap<(usize, u32), Owned> =
            self.next.owned.drain(..).map(|owned| ((owned.topic as usize, owned.partition), owned)).gather();
        for at in &reader.positions {
            let (page_start, page_end) = (at.first_in_page.unwrap_or(at.offset), Some(at.offset));
            let owned = unread.remove(&(at.topic, at.partition));
            self.next.owned.extend(owned.map(|owned| Owned {
                page_start,
                page_end,
                leader_epoch: at.leader_epoch,
                ..owned
            }));
        }
        self.next.owned.extend(unread.into_values());
        self.next.record_bytes = reader.record_bytes;
    }

    /// Returns why partitions still have no position. A start is committed before it is used, because the next owner
    /// would find a later one for LATEST.
    async fn find_positions(&mut self) -> Result<Vec<BrokerError>, BrokerError> {
        let mut errors = Vec::new();
        let unknown = self.indexes_of(|owned| owned.page_end.is_none());
        let unused = self.continue_at_committed(unknown, &mut errors).await?;
        let starts = self.look_up(unused.into_iter().map(|index| (index, None)).gather(), &mut errors).await;
        // If this node was paused, a retry has committed a start since. The later one found here would skip records.
        let found: Vec<usize> = starts.keys().copied().collect();
        let mut commits = Vec::new();
        for index in self.continue_at_committed(found, &mut errors).await? {
            let offset = starts[&index].offset.0;
            self.next.owned[index].continue_at(offset, 0);
            commits.push(self.next.commit_of(&self.next.owned[index], offset));
        }
        self.member.commit(commits, None).await?;
        Ok(errors)
    }

    /// Returns the partitions for which the group has no offset.
    async fn continue_at_committed(
        &mut self,
        indexes: Vec<usize>,
        errors: &mut Vec<BrokerError>,
    ) -> Result<Vec<usize>, BrokerError> {
        let names: Vec<_> = indexes.iter().map(|index| self.next.name_of(&self.next.owned[*index])).collect();
        let (offsets, mut without) = (self.member.committed(names).await?, Vec::new());
        for (index, committed) in indexes.into_iter().zip(offsets) {
            match committed {
                Ok(Some((offset, epoch))) => self.next.owned[index].continue_at(offset, epoch),
                Ok(None) => without.push(index),
                Err(error) => errors.push(error),
            }
        }
        Ok(without)
    }

    /// Finds the offset in each log that is nearest to a wanted one, or to the start if there is none.
    async fn look_up(&self, wanted: BTreeMap<usize, Option<Offset>>, errors: &mut Vec<BrokerError>) -> Starts {
        let mut by_leader: BTreeMap<_, (Vec<usize>, Vec<u32>)> = BTreeMap::new();
        for index in wanted.keys().copied() {
            let Owned { topic, partition, .. } = self.next.owned[index];
            let leader = self.member.session.leader_to_read(&self.next.topics[topic as usize], partition);
            let (indexes, partitions) =
                by_leader.entry((topic as usize, leader.map(|hint| hint.node))).or_default();
            indexes.push(index);
            partitions.push(partition);
        }
        let mut calls = Vec::new();
        for ((topic, _), (_, partitions)) in &by_leader {
            calls.push(self.look_up_at_leader(&self.next.topics[*topic], partitions));
        }
        let (answers, mut starts) = (join_all(calls).await, Starts::new());
        let indexes = by_leader.values().flat_map(|(indexes, _)| indexes);
        for (index, bounds) in indexes.zip(answers.into_iter().flatten()) {
            match bounds.and_then(|bounds| place(wanted[index], self.start, &bounds)) {
                Ok(start) => {
                    starts.insert(*index, start);
                }
                Err(error) => errors.push(error),
            }
        }
        starts
    }

    /// Gives up a silent leader if it would hold up other partitions. A search for a time can take long at any leader.
    async fn look_up_at_leader(
        &self,
        topic: &Topic,
        partitions: &[u32],
    ) -> Vec<Result<Vec<FoundOffset>, BrokerError>> {
        let session = self.member.session;
        let call = session.look_up_bounds(topic, partitions, self.start);
        if partitions.len() == self.next.owned.len() || matches!(self.start, StartAt::Time(_)) {
            return call.await;
        }
        timeout(LOOKUP_TIMEOUT, call).await.unwrap_or_else(|_| {
            let error = BrokerError::new(ErrorCode::Unavailable, "the leader did not find the start in time");
            partitions
                .iter()
                .map(|partition| Err(session.read_error(topic, *partition, error.clone())))
                .collect()
        })
    }

    /// Moves the positions that the page found outside their logs to the nearest end, and those among lost records to
    /// the first new one. Returns the number of records that retention has deleted unread.
    pub(super) async fn move_into_logs(&mut self, page: &mut Page) -> Result<u64, BrokerError> {
        let mut outside = BTreeMap::new();
        for index in self.take_out_of_range(page) {
            let owned @ Owned { partition, page_start: offset, leader_epoch, .. } = self.next.owned[index];
            let at = Reliance { partition, offset, leader_epoch };
            match self.member.session.last_valid_offset(self.next.topic_of(&owned), at).await {
                Ok(valid) => _ = outside.insert(index, Some(Offset(valid))),
                Err(error) => page.errors.push(error),
            }
        }
        let (mut lost, mut rewinds) = (0_u64, Vec::new());
        let starts = self.look_up(outside, &mut page.errors).await;
        for (index, StartOffset { offset: Offset(offset), lost_records }) in starts {
            let mut owned =
                Owned { page_start: offset, page_end: Some(offset), leader_epoch: 0, ..self.next.owned[index] };
            // The log has lost its end. The coordinator would take the next commits for late ones, and ignore them.
            if owned.committed > Some(offset) {
                owned.committed = Some(offset);
                rewinds.push(v1::OffsetCommit { may_rewind: true, ..self.next.commit_of(&owned, offset) });
            }
            if lost_records > 0 {
                let (group, topic, partition) =
                    (&self.next.group, &self.next.topic_of(&owned).name, owned.partition);
                tracing::warn!(
                    group,
                    topic,
                    partition,
                    lost_records,
                    "retention deleted records that the group had not read"
                );
            }
            lost = lost.saturating_add(lost_records);
            (self.next.owned[index], page.has_advanced) = (owned, true);
        }
        self.member.commit(rewinds, None).await?;
        Ok(lost)
    }

    /// Leaves a partition with records in the page to the next call.
    fn take_out_of_range(&self, page: &mut Page) -> Vec<usize> {
        let errors = page.errors.extract_if(.., |error| error.code == ErrorCode::OffsetOutOfRange);
        let outside: BTreeSet<(String, u32)> =
            errors.filter_map(|error| Some((error.topic?, error.partition?.0))).gather();
        self.indexes_of(|owned| {
            !outside.is_empty()
                && owned.page_end == Some(owned.page_start)
                && outside.contains(&(self.next.topic_of(owned).name.clone(), owned.partition))
        })
    }
}

/// Returns whether waiting does not end an error. The coordinator soon revokes the partitions of a deleted topic.
pub(super) fn is_lasting(error: &BrokerError) -> bool {
    !may_pass(error) && !matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
}
