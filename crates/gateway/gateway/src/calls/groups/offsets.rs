//! Commits, fetches, resets and deletes the offsets of consumer groups.

use std::collections::BTreeMap;

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{
    BrokerError, CommitOffsets, FetchedOffset, FoundOffset, InTransaction, NewOffset, OffsetLookup,
    OffsetQuery, OffsetReader, PartitionRef, TopicRef,
};
use highwater_consumer_groups::{Committer, Epoch, GroupName};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Gather as _, Offset};

use super::{GroupCall, convert};
use crate::admin::{AdminCall, Call, Reply, Scope};
use crate::calls::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::convert::{check_partition_count, offset, partition_ref, producer, read_epoch, write_epoch};
use crate::forward::Origin;
use crate::leader_calls::Effect;
use crate::{Session, to};

/// Resets the offsets of a group. Rejects offsets above the partition's high watermark: with such an
/// offset, the group would silently skip all new records until the log reaches it.
impl AdminCall for v1::ResetOffsetsRequest {
    type Right = to::SetOffsets;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.group)
    }

    async fn run(mut self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let session = call.session;
        self.offsets
            .iter()
            .try_for_each(|reset| session.require_topic(to::Consume, &reset.topic, &reset.topic_id))?;
        let group = convert::group(&self.group)?;
        check_partition_count(self.offsets.len())?;
        let asked = std::mem::take(&mut self.offsets);
        let resets = read_resets(asked.clone())?;
        let refusals = match session.origin {
            Origin::Client | Origin::ThisNode => session.beyond_the_end(&resets).await,
            // The forwarding node has already checked the offsets.
            Origin::Node => BTreeMap::new(),
        };
        let is_left = |place: &usize| !refusals.contains_key(place);
        self.offsets = (0..asked.len()).filter(is_left).map(|place| asked[place].clone()).collect();
        let mut set = match self.offsets.is_empty() {
            true => Vec::new(),
            false => session.set_offsets(group, self).await?.results,
        }
        .into_iter();
        let results = asked.into_iter().enumerate().filter_map(|(place, reset)| match refusals.get(&place) {
            Some(error) => {
                let (topic, partition, error) = (reset.topic, reset.partition, Some(detail(error.clone())));
                Some(v1::GroupOffsetResult { topic, partition, error })
            }
            None => set.next(),
        });
        Ok(v1::ResetOffsetsResponse { results: results.collect() })
    }
}

/// Deletes committed offsets.
impl AdminCall for v1::DeleteOffsetsRequest {
    type Right = to::DeleteOffsets;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.group)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let session = call.session;
        self.topics
            .iter()
            .try_for_each(|named| session.require_topic(to::Consume, &named.topic, &named.topic_id))?;
        let group = convert::group(&self.group)?;
        let here = || session.delete_offsets_here(group.clone(), self.clone());
        // A group goes with its last offset, and a second call would not find it.
        Ok(session.coordinate(GroupCall::new(&group, Effect::Once, &self), here).await?.0)
    }
}

impl Session {
    /// Commits offsets.
    pub fn commit_offsets(
        &self,
        request: v1::CommitOffsetsRequest,
    ) -> BoxFuture<'_, Result<v1::CommitOffsetsResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let group = convert::group(&request.group)?;
            check_partition_count(request.offsets.len())?;
            self.ensure_shards().await?;
            let here = || self.commit_here(group.clone(), request.clone());
            // A rewind that arrives late would undo later commits.
            let effect = if request.offsets.iter().any(|commit| commit.may_rewind) {
                Effect::Once
            } else {
                Effect::Idempotent
            };
            Ok(self.coordinate(GroupCall::new(&group, effect, &request), here).await?.0)
        })
    }

    fn commit_here(
        &self,
        group: GroupName,
        request: v1::CommitOffsetsRequest,
    ) -> BoxFuture<'_, Result<v1::CommitOffsetsResponse, BrokerError>> {
        Box::pin(async move {
            let committer = match request.member_id.as_str() {
                "" => Committer::Outsider,
                id => Committer::Member { member: convert::member(id)?, epoch: Epoch(request.member_epoch) },
            };
            let mut offsets =
                request.offsets.into_iter().map(new_offset).collect::<Result<Vec<_>, BrokerError>>()?;
            self.lower_lost_positions(&committer, &mut offsets).await?;
            let named: Vec<_> = offsets.iter().map(|new| named(&new.partition)).collect();
            let transaction = request.transaction.map(|handle| {
                (InTransaction { id: handle.transactional_id.clone(), is_announced: false }, producer(&handle))
            });
            let results = self
                .broker
                .groups()
                .commit_offsets(CommitOffsets { group, committer, offsets, transaction })
                .await?;
            let results = named.into_iter().zip(results);
            let results = results.map(|(named, result)| convert::offset_result(named, result)).collect();
            Ok(v1::CommitOffsetsResponse { results })
        })
    }

    /// Returns committed offsets.
    pub fn fetch_offsets(
        &self,
        request: v1::FetchOffsetsRequest,
    ) -> BoxFuture<'_, Result<v1::FetchOffsetsResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let group = convert::group(&request.group)?;
            // The broker also returns all offsets if the request names topics, but no partition.
            let is_for_all = request.topics.iter().all(|topic| topic.partitions.is_empty());
            let here = || self.fetch_local_offsets(group.clone(), request.topics.clone());
            let (mut fetched, _) =
                self.coordinate(GroupCall::new(&group, Effect::Read, &request), here).await?;
            fetched.offsets.retain(|offset| !is_for_all || self.rights.lists_topic(&offset.topic));
            Ok(fetched)
        })
    }

    async fn fetch_local_offsets(
        &self,
        group: GroupName,
        topics: Vec<v1::TopicPartitions>,
    ) -> Result<v1::FetchOffsetsResponse, BrokerError> {
        let is_for_all = topics.is_empty();
        let partitions = convert::partitions(topics)?;
        let names: Vec<_> = partitions.iter().map(named).collect();
        let fetched = self.broker.groups().fetch_offsets(group, partitions, OffsetReader::Api).await?;
        let mut names = names.into_iter();
        // Consumers name their partitions, and tools that only show offsets do not.
        let fetched = fetched.into_iter().map(|fetched| if is_for_all { fetched } else { fetched?.stable() });
        let offsets = fetched.map(|fetched| committed(names.next(), fetched)).collect();
        Ok(v1::FetchOffsetsResponse { offsets })
    }

    async fn set_offsets(
        &self,
        group: GroupName,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, BrokerError> {
        self.ensure_shards().await?;
        let here = || self.set_offsets_here(group.clone(), request.clone());
        Ok(self.coordinate(GroupCall::new(&group, Effect::Once, &request), here).await?.0)
    }

    async fn set_offsets_here(
        &self,
        group: GroupName,
        request: v1::ResetOffsetsRequest,
    ) -> Result<v1::ResetOffsetsResponse, BrokerError> {
        let resets = read_resets(request.offsets)?;
        let named: Vec<_> = resets.iter().map(|(partition, _)| named(partition)).collect();
        let results = named.into_iter().zip(self.broker.groups().reset_offsets(group, resets).await?);
        let results = results.map(|(named, result)| convert::offset_result(named, result)).collect();
        Ok(v1::ResetOffsetsResponse { results })
    }

    /// Returns an error for each offset above the high watermark, and for each partition whose leader does not
    /// respond. The keys are indexes into `resets`. All other errors are left to the coordinator.
    pub(crate) async fn beyond_the_end(
        &self,
        resets: &[(PartitionRef, Offset)],
    ) -> BTreeMap<usize, BrokerError> {
        let mut topics = BTreeMap::<_, Vec<usize>>::new();
        for (place, (PartitionRef { topic, .. }, _)) in resets.iter().enumerate() {
            topics.entry((&topic.name, topic.id)).or_default().push(place);
        }
        let asked = topics.into_iter().map(|((name, id), places)| async move {
            let lookup = |place: &usize| OffsetLookup::new(resets[*place].0.index, OffsetQuery::LastStable);
            let lookups: Vec<_> = places.iter().map(lookup).collect();
            let listed =
                self.leader_calls().list_offsets_briefly(&TopicRef { name: name.clone(), id }, &lookups).await;
            let ends = listed.unwrap_or_else(|error| vec![Err(error); places.len()]);
            let refused = |(place, end): (usize, _)| Some((place, refusal(&resets[place], end)?));
            places.into_iter().zip(ends).filter_map(refused).collect::<Vec<_>>()
        });
        join_all(asked).await.into_iter().flatten().gather()
    }

    fn delete_offsets_here(
        &self,
        group: GroupName,
        request: v1::DeleteOffsetsRequest,
    ) -> BoxFuture<'_, Result<v1::DeleteOffsetsResponse, BrokerError>> {
        Box::pin(async move {
            let partitions = convert::partitions(request.topics)?;
            check_partition_count(partitions.len())?;
            let named: Vec<_> = partitions.iter().map(named).collect();
            let results = named.into_iter().zip(self.broker.groups().delete_offsets(group, partitions).await?);
            let results = results.map(|(named, result)| convert::offset_result(named, result)).collect();
            Ok(v1::DeleteOffsetsResponse { results })
        })
    }
}

/// Checks an offset against the high watermark of its partition. Returns the error if the offset must be
/// rejected.
fn refusal(
    (partition, offset): &(PartitionRef, Offset),
    end: Result<FoundOffset, BrokerError>,
) -> Option<BrokerError> {
    let end = match end {
        Ok(found) => found.ends?.high_watermark.offset(),
        Err(error) => return Some(error).filter(|error| error.code.is_retriable()),
    };
    (*offset > end).then(|| {
        let message = format!(
            "offset {offset} is beyond the end of the log, which is {end}; the group's offset stays as it is"
        );
        BrokerError::new(ErrorCode::OffsetOutOfRange, message)
            .with_topic(&partition.topic.name)
            .with_partition(partition.index)
    })
}

fn read_resets(resets: Vec<v1::OffsetReset>) -> Result<Vec<(PartitionRef, Offset)>, BrokerError> {
    let read = |reset: v1::OffsetReset| {
        Ok((partition_ref(reset.topic, &reset.topic_id, reset.partition)?, offset(reset.offset)?))
    };
    resets.into_iter().map(read).collect()
}

fn new_offset(commit: v1::OffsetCommit) -> Result<NewOffset, BrokerError> {
    Ok(NewOffset {
        partition: partition_ref(commit.topic, &commit.topic_id, commit.partition)?,
        offset: offset(commit.offset)?,
        leader_epoch: commit.leader_epoch.map(read_epoch).transpose()?,
        metadata: commit.metadata,
        may_rewind: commit.may_rewind,
    })
}

/// Builds the result for one partition: the committed offset and the current topic name.
fn committed(named: Option<(String, u32)>, fetched: Result<FetchedOffset, BrokerError>) -> v1::CommittedOffset {
    let (topic, partition) = named.unwrap_or_default();
    match fetched {
        Ok(FetchedOffset { topic: name, partition, offset, committed, .. }) => {
            let kept = committed.as_ref();
            v1::CommittedOffset {
                topic: name.unwrap_or_default(),
                topic_id: partition.topic.to_string(),
                partition: partition.index.0,
                offset: offset.map(|offset| offset.0),
                leader_epoch: kept.and_then(|committed| committed.leader_epoch).and_then(write_epoch),
                committed_at_ms: kept.map(|committed| committed.committed_at.0),
                metadata: committed.map(|committed| committed.metadata).unwrap_or_default(),
                error: None,
            }
        }
        Err(error) => v1::CommittedOffset {
            topic,
            partition,
            error: Some(detail(error)),
            ..v1::CommittedOffset::default()
        },
    }
}

fn named(partition: &PartitionRef) -> (String, u32) {
    (partition.topic.name.clone(), partition.index.0)
}
