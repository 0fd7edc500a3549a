//! Committed offsets of consumer groups. Requests refer to topics by name, while the coordinator stores topic
//! ids.

use std::collections::BTreeSet;

use highwater_consumer_groups::{
    CommitRequest, CommittedOffset, Committer, Epoch, Group, GroupName, GroupsError, GroupsState, OffsetCommit,
    TopicPartitions,
};
use highwater_controller::MetadataImage;
use highwater_node_runtime::cluster::{find_partition, find_topic};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::{InTransaction, PartitionRef};
use highwater_transactions::{Producer, StagedOffsets, TransactionKey};
use highwater_types::{ErrorCode, Gather as _, LeaderEpoch, Offset, PartitionId, PartitionIndex, mutant};
use tokio::time::Instant;

use super::ConsumerGroups;
use super::coordinator::{no_coordinator, refused};

/// An offset to commit for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewOffset {
    /// Partition that the offset belongs to.
    pub partition: PartitionRef,
    /// Offset of the next record to read.
    pub offset: Offset,
    /// Leader epoch of the last record read, if known.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Arbitrary text stored with the offset.
    pub metadata: String,
    /// Whether the offset is allowed to be lower than the committed one.
    pub may_rewind: bool,
}

/// A request to commit offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitOffsets {
    /// Name of the group.
    pub group: GroupName,
    /// Sender of the commit: a group member or another client.
    pub committer: Committer,
    /// Offsets to commit.
    pub offsets: Vec<NewOffset>,
    /// The transaction with which they take effect.
    pub transaction: Option<(InTransaction, Producer)>,
}

/// A group's offset in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffset {
    /// Topic name, or `None` if the topic was deleted.
    pub topic: Option<String>,
    /// Id of the partition.
    pub partition: PartitionId,
    /// Offset at which the group resumes reading. This is the committed offset, if there is one. Otherwise, it
    /// can be the partition's first offset if the partition was added after the group started reading the topic;
    /// see [`OffsetReader`]. In all other cases, it is `None`, and the consumer decides where to start.
    pub offset: Option<Offset>,
    /// Committed offset, if any.
    pub committed: Option<CommittedOffset>,
    /// Whether an unfinished transaction may still change it.
    pub is_unstable: bool,
}

/// Who asks for a group's offsets. This decides whether a partition that was added to a topic starts at its first
/// record although nobody has committed an offset for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OffsetReader {
    /// A client of the gRPC API, which can tell such a start from a committed offset.
    Api,
    /// A client that uses Kafka's protocol, in which every offset looks committed.
    Kafka {
        /// The client's id.
        client_id: String,
        /// The client's address, as in the description of a member.
        host: String,
    },
}

impl OffsetReader {
    /// Returns whether the reader is told to start added partitions at their first record. With Kafka's protocol, this
    /// is right only for the consumers of a group that commits. Without commits, they would read the whole partition
    /// after each restart, and a tool would report an offset that does not exist.
    fn gets_first_records(&self, group: &Group) -> bool {
        let Self::Kafka { client_id, host } = self else { return true };
        let is_member = group.members().any(|member| {
            member.description.client_id == *client_id && member.description.client_host == *host
        });
        // Consumers that choose their partitions themselves never join their group.
        let only_stores_offsets = group.epoch() == Epoch::default();
        group.offsets().len() > 0 && (is_member || only_stores_offsets)
    }
}

impl FetchedOffset {
    /// Returns the offset for a consumer that starts there.
    ///
    /// # Errors
    /// Returns `UNSTABLE_OFFSET_COMMIT` if it might then repeat the work of a transaction (KIP-447).
    pub fn stable(self) -> Result<Self, BrokerError> {
        let message = "an unfinished transaction may still change the group's offset; `highwater transaction list` shows it";
        if self.is_unstable {
            Err(BrokerError::new(ErrorCode::UnstableOffsetCommit, message))
        } else {
            Ok(self)
        }
    }

    fn of(image: &MetadataImage, group: Option<&Group>, partition: PartitionId) -> Self {
        Self {
            topic: image.topic(partition.topic).map(|topic| topic.name.as_str().to_owned()),
            partition,
            offset: group.and_then(|group| group.resume_offset(partition)),
            committed: group.and_then(|group| group.offset(partition)).cloned(),
            is_unstable: false,
        }
    }
}

/// One result per offset or partition in a request, in request order.
type Results = Vec<Result<(), BrokerError>>;

impl ConsumerGroups {
    /// Commits offsets. On return, every offset whose result is `Ok` is durable on a majority of replicas.
    /// [`ConsumerGroups::ensure_shards`] must be called first.
    ///
    /// If the future is dropped, the offsets may or may not be committed. Committing them again is safe.
    ///
    /// # Errors
    /// Returns an error if no offset was committed. If another node coordinates the group, the error is
    /// `NOT_LEADER` with a leader hint.
    pub async fn commit_offsets(&self, request: CommitOffsets) -> Result<Results, BrokerError> {
        let began = Instant::now();
        let CommitOffsets { group, committer, offsets, transaction } = request;
        let shard = self.shard(&group).await?.ok_or_else(|| no_coordinator(&group))?;
        let image = self.cluster.image();
        let named = offsets.into_iter().map(|new| (new.partition.clone(), new)).collect();
        let (known, places, mut results) = resolve(&image, named);
        let known = known.into_iter().map(|(partition, new): (PartitionId, NewOffset)| OffsetCommit {
            partition,
            offset: new.offset,
            leader_epoch: new.leader_epoch,
            metadata: new.metadata,
            may_rewind: new.may_rewind,
        });
        // Send the request even if no partition could be resolved, because the coordinator must still check
        // whether the caller is allowed to commit.
        let request = CommitRequest { group, committer, offsets: known.collect() };
        let committed = match transaction {
            None => shard.commit(request).await,
            Some((within, producer)) => {
                let number =
                    self.transactions.enlist(&within, producer, self.shard_id(&request.group)?).await?;
                shard.stage_offsets(TransactionKey { producer: producer.id(), number }, request).await
            }
        };
        let committed = committed.map_err(|error| self.explain(error))?;
        self.commit_us.record_time(began.elapsed());
        fill_in(&mut results, places, committed);
        Ok(results)
    }

    /// Returns the highest leader epoch from before the restore, if the partition was restored with this cluster.
    pub fn last_epoch_before_restore(&self, partition: &PartitionRef) -> Option<LeaderEpoch> {
        let image = self.cluster.image();
        let source = image.topic_by_name(&partition.topic.name)?.restored_from?;
        let epoch = LeaderEpoch::from(source.with_cluster?.term());
        // A partition that was added since counts its epochs from 1.
        (partition.index.0 < source.partitions).then_some(epoch)
    }

    /// Sets the offsets of a group that has no members. [`ConsumerGroups::ensure_shards`] must be called
    /// first. The new offsets are as durable as those committed by [`ConsumerGroups::commit_offsets`].
    ///
    /// # Errors
    /// Returns `GROUP_NOT_EMPTY` if the group has members. Other errors are the same as for
    /// [`ConsumerGroups::commit_offsets`].
    pub async fn reset_offsets(
        &self,
        group: GroupName,
        offsets: Vec<(PartitionRef, Offset)>,
    ) -> Result<Results, BrokerError> {
        let shard = self.shard(&group).await?.ok_or_else(|| no_coordinator(&group))?;
        let image = self.cluster.image();
        let (known, places, mut results) = resolve(&image, offsets);
        let reset = shard.reset_offsets(group, known).await.map_err(|error| self.explain(error))?;
        fill_in(&mut results, places, reset);
        Ok(results)
    }

    /// Deletes committed offsets. The deletion is as durable as a commit by
    /// [`ConsumerGroups::commit_offsets`].
    ///
    /// # Errors
    /// Returns `UNKNOWN_GROUP` if the group does not exist. Other errors are the same as for
    /// [`ConsumerGroups::commit_offsets`].
    pub async fn delete_offsets(
        &self,
        group: GroupName,
        partitions: Vec<PartitionRef>,
    ) -> Result<Results, BrokerError> {
        let Some(shard) = self.shard(&group).await? else {
            return Err(refused(&GroupsError::UnknownGroup { group }));
        };
        let image = self.cluster.image();
        let (known, places, mut results) =
            resolve(&image, partitions.into_iter().map(|partition| (partition, ())).collect());
        let known = known.into_iter().map(|(partition, ())| partition).collect();
        let deleted = shard.delete_offsets(group, known).await.map_err(|error| self.explain(error))?;
        fill_in(&mut results, places, deleted);
        Ok(results)
    }

    /// Returns a group's offsets for `partitions`, in the same order. If `partitions` is empty, returns all
    /// offsets of the group, sorted by topic name and partition. For the gRPC API, they include the start
    /// offsets of partitions that were added to a topic after the group started reading it.
    ///
    /// The result reflects every commit that was acknowledged before this call. A nonexistent group has no
    /// offsets.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if another node coordinates the group.
    pub async fn fetch_offsets(
        &self,
        group: GroupName,
        partitions: Vec<PartitionRef>,
        reader: OffsetReader,
    ) -> Result<Vec<Result<FetchedOffset, BrokerError>>, BrokerError> {
        let image = self.cluster.image();
        let wanted: Vec<Result<PartitionId, BrokerError>> =
            partitions.iter().map(|named| partition_of(&image, named)).collect();
        let known: Vec<PartitionId> = wanted.iter().flatten().copied().collect();
        let all = partitions.is_empty();
        let mut fetched: Vec<FetchedOffset> = match self.shard(&group).await? {
            None => known.into_iter().map(|partition| FetchedOffset::of(&image, None, partition)).collect(),
            Some(shard) => {
                let image = image.clone();
                let look = move |state: &GroupsState, staged: &StagedOffsets| {
                    let found = state.group(&group);
                    let wanted = match found {
                        Some(group) if all && reader == OffsetReader::Api => {
                            partitions_with_start(&image, group).into_iter().collect()
                        }
                        Some(group) if all => group.offsets().map(|(partition, _)| partition).collect(),
                        _ => known,
                    };
                    let gets_first_records = found.is_some_and(|group| reader.gets_first_records(group));
                    let fetched = wanted.into_iter().map(|partition| {
                        let mut fetched = FetchedOffset::of(&image, found, partition);
                        fetched.is_unstable =
                            staged.contains(group.as_str(), partition) && !mutant!(UnstableOffsetsRead);
                        fetched.offset.take_if(|_| fetched.committed.is_none() && !gets_first_records);
                        fetched
                    });
                    fetched.collect()
                };
                shard.read_offsets(look).await.map_err(|error| self.explain(error))?
            }
        };
        if all {
            // A group keeps its offsets for a deleted topic while the topic can be brought back.
            fetched.retain(|fetched| image.deleted_topic(fetched.partition.topic).is_none());
            fetched.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            return Ok(fetched.into_iter().map(Ok).collect());
        }
        let mut fetched = fetched.into_iter();
        let missing = || BrokerError::new(ErrorCode::Internal, "the coordinator left this out");
        Ok(wanted.into_iter().map(|wanted| wanted.and_then(|_| fetched.next().ok_or_else(missing))).collect())
    }
}

/// Returns the partitions for which the group's starting position is known: partitions with a committed offset,
/// and partitions added to a topic after the group started reading it.
pub(super) fn partitions_with_start(image: &MetadataImage, group: &Group) -> BTreeSet<PartitionId> {
    let added = group.first_counts().flat_map(|TopicPartitions { topic, count }| {
        let now = image.topic(topic).map_or(0, |record| record.partition_count());
        (count..now).map(move |index| PartitionId { topic, index: PartitionIndex(index) })
    });
    let committed = group.offsets().map(|(partition, _)| partition);
    committed.filter(|partition| image.deleted_topic(partition.topic).is_none()).chain(added).gather()
}

/// Resolves a partition reference from a request. If the reference contains a topic id, does not check whether
/// the partition exists, because the coordinator does.
fn partition_of(image: &MetadataImage, named: &PartitionRef) -> Result<PartitionId, BrokerError> {
    let topic = &named.topic;
    if let Some(id) = topic.id
        && image.topic_by_name(&topic.name).is_none_or(|record| record.id == id)
    {
        return Ok(PartitionId { topic: id, index: named.index });
    }
    if find_topic(image, topic)?.name.is_internal() {
        let message = format!("'{}' is the cluster's own topic: no group reads it", topic.name);
        return Err(BrokerError::invalid_request(message).with_topic(&topic.name));
    }
    Ok(find_partition(image, named)?.1)
}

/// Resolved partitions, each with its data from the request.
type Found<T> = Vec<(PartitionId, T)>;
/// The resolved partitions as the request names them, each with its position in the request.
type Places = Vec<(usize, PartitionRef)>;

/// Resolves the partitions in a request. The returned results contain an error for each unresolvable partition.
fn resolve<T>(image: &MetadataImage, request: Vec<(PartitionRef, T)>) -> (Found<T>, Places, Results) {
    let (mut known, mut places, mut results) = (Vec::new(), Vec::new(), Vec::new());
    for (place, (named, with)) in request.into_iter().enumerate() {
        let found = partition_of(image, &named);
        results.push(found.as_ref().map(drop).map_err(Clone::clone));
        if let Ok(partition) = found {
            known.push((partition, with));
            places.push((place, named));
        }
    }
    (known, places, results)
}

/// Writes the coordinator's responses to `results`, each at the position that its partition has in the request.
fn fill_in(results: &mut Results, places: Places, answers: Vec<Result<(), GroupsError>>) {
    for ((place, named), answer) in places.into_iter().zip(answers) {
        results[place] = answer
            .map_err(|refusal| refused(&refusal).with_topic(named.topic.name).with_partition(named.index));
    }
}
