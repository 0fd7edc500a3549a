//! Reads one topic without a group: finds where to start, and continues at a cursor.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{BrokerError, StartAt, TopicRef};
use highwater_consumer_groups::TopicPartitions;
use highwater_records::partition_for_key;
use highwater_types::{ErrorCode, FetchedOffsets, Offset, start_of_last_records};
use tokio::time::timeout;

use super::cursor::Cursor;
use super::key_reader::{AT_LOG_START, KeyFilter};
use super::lost_records::{Reliance, epoch_or_0};
use super::{Page, PageOptions, PageReader, Position, Topic};
use crate::ReadSession;
use crate::start_offset::place;
use highwater_gateway::forward::missing_result;
use highwater_gateway::leader_calls::PartitionFetch;
use highwater_gateway::{convert, to};

/// Keeps a cursor small enough for the head of an HTTP request.
const PARTITIONS_MAX: usize = 1000;
/// Enough for a change of the metadata. Each page at the end waits this long while the metadata has no leader.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

/// Reads a topic page by page, with the rights and the quota of a session.
pub struct TopicReader {
    pages: PageReader,
    has_all_partitions: bool,
    /// Set if the only partition is read by key.
    key: Option<KeyFilter>,
    /// Whether the last record of that key that the reader has returned was no tombstone.
    knows_value: bool,
}

/// Where a reader starts in each partition.
#[derive(Debug, Clone, Copy)]
pub enum Start {
    /// A partition fails if this offset is outside its log.
    Exactly(Offset),
    /// A position outside the log moves to its nearest end.
    Near(StartAt),
    /// At this number of records before the end.
    BeforeEnd(u64),
}

impl TopicReader {
    /// Starts in these partitions. Without any, reads all, also those that are added later.
    pub fn start<'a>(
        session: &'a ReadSession,
        name: &'a str,
        partitions: &'a [u32],
        start: Start,
    ) -> BoxFuture<'a, Result<Self, BrokerError>> {
        let (has_all_partitions, last) = (partitions.is_empty(), partitions.iter().copied().max().unwrap_or(0));
        Box::pin(async move {
            session.rights().require(to::Consume, name)?;
            let found = session.topic_to_read(name, None, last).await?;
            let partitions: Vec<u32> =
                if has_all_partitions { (0..found.count).collect() } else { partitions.to_vec() };
            check_size(partitions.len())?;
            let topic = Topic { name: name.to_owned(), id: found.topic.to_string() };
            let positions = start_positions(session, &topic, &partitions, start).await?;
            let pages = page_reader(session, topic, positions, 0);
            Ok(Self { pages, has_all_partitions, key: None, knows_value: false })
        })
    }

    /// Starts in the partition of a key, and leaves out the records of other keys. The topic must be keyed.
    pub fn start_of_key<'a>(
        session: &'a ReadSession,
        name: &'a str,
        filter: KeyFilter,
        start: Start,
    ) -> BoxFuture<'a, Result<Self, BrokerError>> {
        Box::pin(async move {
            session.rights().require(to::Consume, name)?;
            filter.check()?;
            let partition = partition_for_key(&filter.key, session.topic_to_read(name, None, 0).await?.count).0;
            session.broker.partitions().write_target(&TopicRef::named(name))?.require_keyed()?;
            let start = match start {
                Start::Near(StartAt::Earliest) => Start::Exactly(Offset(AT_LOG_START)),
                other => other,
            };
            Ok(Self { key: Some(filter), ..Self::start(session, name, &[partition], start).await? })
        })
    }

    /// Continues at the [`TopicReader::cursor`] of an earlier reader, from any node.
    pub fn resume<'a>(
        session: &'a ReadSession,
        name: &'a str,
        cursor: &'a str,
    ) -> BoxFuture<'a, Result<Self, BrokerError>> {
        Box::pin(async move {
            let Cursor {
                topic_id,
                has_all_partitions,
                partitions,
                offsets,
                leader_epochs,
                record_bytes,
                key,
                only_latest,
                knows_value,
                restored_at_ms,
            } = Cursor::parse(cursor)?;
            check_size(partitions.len())?;
            let topic = Topic { name: name.to_owned(), id: topic_id };
            let mut positions = Vec::new();
            for (index, (partition, offset)) in partitions.into_iter().zip(offsets).enumerate() {
                let mut at = Position::new(0, partition, offset);
                at.leader_epoch = leader_epochs.get(index).copied().unwrap_or(0);
                positions.push(at);
            }
            let pages = page_reader(session, topic, positions, record_bytes);
            let key = key.map(|key| KeyFilter { key, only_latest });
            let mut reader =
                Self { pages, has_all_partitions: has_all_partitions && key.is_none(), key, knows_value };
            reader.refresh().await?;
            let restored = session.check_restore(reader.topic(), restored_at_ms, reader.reliances()).await?;
            if let Some(count) = restored.filter(|_| reader.has_all_partitions) {
                // The reader has got nothing from the other partitions, and they may be gone.
                reader.pages.positions.retain(|at| at.partition < count);
                reader.refresh().await?;
            }
            Ok(reader)
        })
    }

    /// Sets whether pages have `encoded` instead of `records`. Those of a key never do.
    pub(super) fn encoded(mut self, is_encoded: bool) -> Self {
        self.pages.is_encoded = is_encoded;
        self
    }

    /// Checks that the topic is still the same, and adds its new partitions.
    pub fn refresh(&mut self) -> BoxFuture<'_, Result<(), BrokerError>> {
        let last = self.pages.positions.iter().map(|at| at.partition).max().unwrap_or(0);
        Box::pin(async move {
            let PageReader { session, topics, positions, .. } = &mut self.pages;
            let found = find_again(session, &topics[0], last).await?;
            if self.has_all_partitions {
                let added = (0..found.count).skip(positions.len());
                positions.extend(added.map(|partition| Position::new(0, partition, 0)));
            }
            check_size(positions.len())
        })
    }

    /// Fails if a log has lost records before the position. [`TopicReader::next_page`] checks this by itself.
    pub async fn check_logs(&self) -> Result<(), BrokerError> {
        self.pages.session.require_logs(self.topic(), self.reliances()).await
    }

    /// Waits for at most `wait` if no record matches yet. The error of a partition fails the call only if there is no
    /// progress in another one, or if its log has lost records before the position. Not cancel-safe.
    pub fn next_page<'a>(
        &'a mut self,
        options: &'a PageOptions,
        wait: Duration,
    ) -> BoxFuture<'a, Result<Page, BrokerError>> {
        Box::pin(async move {
            if let Some(key) = &self.key {
                let PageReader { session, topics, positions, .. } = &mut self.pages;
                let page = key
                    .next_page(session, &topics[0], &mut positions[0], self.knows_value, options, wait)
                    .await?;
                // A search may have left out a later tombstone.
                let has_all = page.scanned == page.records.len() as u64;
                self.knows_value =
                    has_all && page.records.last().map_or(self.knows_value, |last| last.value.is_some());
                return page.unless_stuck();
            }
            let mut page = self.pages.next_page(options, wait).await?.unless_stuck()?;
            if page.is_at_end && self.has_all_partitions {
                page.is_at_end = !self.has_got_partitions().await;
            }
            Ok(page)
        })
    }

    /// Returns whether the topic has partitions that this reader has not seen. A node that was paused or cut off may not
    /// know them, although they have acknowledged records.
    pub async fn has_got_partitions(&self) -> bool {
        let cluster = self.pages.session.broker.cluster();
        // Without a quorum, no partitions can have been added.
        let _ = timeout(CATCH_UP_WAIT, cluster.catch_up()).await;
        cluster
            .partitions_of(&self.topic().name)
            .is_ok_and(|found| found.count as usize > self.positions().len())
    }

    /// Returns the next offset to read in each partition.
    pub fn next_offsets(&self) -> impl Iterator<Item = (u32, i64)> {
        self.positions().iter().map(|at| (at.partition, at.offset))
    }

    /// Returns which records the reader is limited to, if any.
    pub fn key(&self) -> Option<&KeyFilter> {
        self.key.as_ref()
    }

    /// Returns the position after the latest page.
    pub fn cursor(&self) -> String {
        let cursor = Cursor {
            topic_id: self.pages.topics[0].id.clone(),
            has_all_partitions: self.has_all_partitions,
            partitions: self.positions().iter().map(|at| at.partition).collect(),
            offsets: self.positions().iter().map(|at| at.offset).collect(),
            leader_epochs: self.positions().iter().map(|at| at.leader_epoch).collect(),
            record_bytes: self.pages.record_bytes,
            key: self.key.as_ref().map(|filter| filter.key.clone()),
            only_latest: self.key.as_ref().is_some_and(|filter| filter.only_latest),
            knows_value: self.knows_value,
            restored_at_ms: Some(self.pages.session.restored_at_ms(self.topic())),
        };
        cursor.to_text()
    }

    /// Returns whether the reader stands before this offset in all of its partitions.
    pub fn is_before(&self, offset: Offset) -> bool {
        self.positions().iter().all(|at| Offset(at.offset) < offset)
    }

    pub(super) fn topic(&self) -> &Topic {
        &self.pages.topics[0]
    }

    pub(super) fn positions(&self) -> &[Position] {
        &self.pages.positions
    }

    fn reliances(&self) -> Vec<Reliance> {
        self.positions().iter().map(Position::reliance).collect()
    }
}

fn page_reader(session: &ReadSession, topic: Topic, positions: Vec<Position>, record_bytes: u32) -> PageReader {
    let mut pages = PageReader::new(session.clone(), vec![topic], record_bytes);
    (pages.positions, pages.on_loss) = (positions, super::OnLoss::FailPage);
    pages
}

/// Finds the topic of a cursor, if it is still the same and the client may read it.
pub(super) async fn find_again(
    session: &ReadSession,
    Topic { name, id }: &Topic,
    last_partition: u32,
) -> Result<TopicPartitions, BrokerError> {
    session.rights().require(to::Consume, name)?;
    let id = convert::topic_id(id).ok();
    let found = session.topic_to_read(name, id, last_partition).await?;
    if id != Some(found.topic) {
        let message = format!(
            "the cursor is for another topic, or {name} was deleted and created again or restored: read without a cursor"
        );
        return Err(BrokerError::new(ErrorCode::UnknownTopicId, message));
    }
    Ok(found)
}

pub(super) fn check_size(partitions: usize) -> Result<(), BrokerError> {
    match partitions {
        ..=PARTITIONS_MAX => Ok(()),
        count => Err(BrokerError::invalid_request(format!(
            "a reader can have {PARTITIONS_MAX} partitions, not {count}: choose some with 'partitions'"
        ))),
    }
}

async fn start_positions(
    session: &ReadSession,
    topic: &Topic,
    partitions: &[u32],
    start: Start,
) -> Result<Vec<Position>, BrokerError> {
    let (position, before_end) = match start {
        Start::Exactly(offset) => {
            return Ok(partitions.iter().map(|partition| Position::new(0, *partition, offset.0)).collect());
        }
        Start::Near(position) => (position, None),
        Start::BeforeEnd(0) => (StartAt::Latest, None),
        Start::BeforeEnd(count) => (StartAt::Earliest, Some(count)),
    };
    let (all, mut positions) = (session.look_up_bounds(topic, partitions, position).await, Vec::new());
    for (index, bounds) in all.into_iter().enumerate() {
        let (bounds, partition) = (bounds?, partitions[index]);
        let mut offset = place(None, position, &bounds)?.offset;
        let latest = bounds[1];
        if let Some(count) = before_end {
            let fetch = move |from, bytes| fetch_offsets(session, topic, partition, from, bytes);
            offset =
                start_of_last_records(count, offset, latest.ends.ok_or_else(missing_result)?, fetch).await?;
        }
        let mut at = Position::new(0, partition, offset.0);
        at.leader_epoch = epoch_or_0(latest.leader_epoch);
        positions.push(at);
    }
    Ok(positions)
}

async fn fetch_offsets(
    session: &ReadSession,
    topic: &Topic,
    partition: u32,
    from: Offset,
    max_bytes: u32,
) -> Result<FetchedOffsets, BrokerError> {
    let fetch = PartitionFetch::records(from, max_bytes);
    let mut meter = session.meter(Transfer::Consume);
    meter.ready().await;
    let fetched = session.leader_calls().fetch(&topic.partition(partition)?, fetch).await?;
    meter.count(fetched.size_bytes);
    let records = fetched.records.iter().map(|record| Offset(record.offset())).collect();
    Ok(FetchedOffsets { records, next: fetched.next_offset })
}
