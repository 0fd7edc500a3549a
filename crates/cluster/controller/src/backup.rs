//! What the metadata knows about the bucket. It puts the restore points in order (B3), and says which of them are retained.

use std::collections::BTreeMap;

use highwater_types::topic_config::ConfigOverrides;
use highwater_types::{NodeId, PointNumber, RestorePointId, Stamp, TimestampMs, TopicId};

use crate::{MetadataImage, MetadataVersion, RestoreTime};

/// Invariant: `oldest.number < newest.number`. Whichever point has the highest number in the bucket is therefore whole.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupRecords {
    /// `None` until the cluster has used its bucket.
    pub claim: Option<ClaimId>,
    /// Tells this history from that of a copy of the disks (B9).
    pub stamp: Option<Stamp>,
    /// The next point follows this one.
    pub newest: Option<RestorePointId>,
    /// Number of partitions that did not answer for `newest`.
    pub stale_partitions: u32,
    /// Older points have expired.
    pub oldest: Option<RestorePointId>,
    /// The restored topics that may still use objects of another topic of this cluster (B5).
    pub pins: BTreeMap<TopicId, Pin>,
    /// The point that has filled this cluster.
    pub restored_from: Option<RestorePointId>,
    /// Time of the newest point for which all local records were uploaded again.
    pub full_at: Option<TimestampMs>,
    /// The version of the metadata since which the folder of another cluster is needed, until a point does without it.
    pub borrows_since: Option<MetadataVersion>,
    /// The last erasure in each topic, also a deleted one, while a retained point may be older.
    pub erasures: BTreeMap<TopicId, Erasure>,
}

/// When keys were erased from a topic. A point with older metadata may still have their records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Erasure {
    /// The version of the metadata that has noted it.
    pub version: MetadataVersion,
    /// The last point that can have begun before it.
    pub point: PointNumber,
}

/// Names the object by which the nodes recognize the cluster's bucket (B6).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClaimId(pub u64);

/// Keeps a restore point from expiring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pin {
    /// Names the point.
    pub source: RestoredFrom,
    /// The version of the metadata that created the restored topic.
    pub since: MetadataVersion,
}

/// Where the partitions of a restored topic get their first state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestoredFrom {
    /// May be of another cluster.
    pub point: RestorePointId,
    /// The topic's id in that point.
    pub topic: TopicId,
    /// Further partitions start empty.
    pub partitions: u32,
    /// When the whole cluster was restored. `None` for a single topic, and below [`crate::FeatureLevel::BUCKET_FORMAT_2`].
    pub with_cluster: Option<RestoreTime>,
}

/// A command about the bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupChange {
    /// Chooses the bucket. Has no effect if another node was faster.
    Claim {
        /// Its object is durable.
        claim: ClaimId,
        /// The claim that the proposer knew.
        replaces: Option<ClaimId>,
    },
    /// Has no effect unless its number is higher than that of the recorded stamp.
    Stamp(Stamp),
    /// Makes a durable point the newest one, unless another point has its number.
    RecordPoint {
        /// Must have begun after its predecessor was recorded.
        point: RestorePointId,
        /// See [`BackupRecords::stale_partitions`].
        stale_partitions: u32,
        /// See [`BackupRecords::full_at`].
        is_full: bool,
        /// The version of its metadata, if all partitions have answered and none needs another cluster's folder.
        self_contained_at: Option<MetadataVersion>,
    },
    /// Notes that keys have just been erased from a topic.
    NoteErasure(TopicId),
    /// Lets older points expire.
    Expire {
        /// Must have been recorded.
        oldest: RestorePointId,
        /// Restored topics that, as of `oldest`, have only objects of their own or are gone.
        unpinned: Vec<TopicId>,
    },
    /// Creates a topic whose partitions start from a restore point.
    RestoreTopic {
        /// Its id in this cluster.
        topic: TopicId,
        /// Must be free.
        name: String,
        /// The replicas of each partition.
        placement: Vec<Vec<NodeId>>,
        /// Its settings.
        overrides: ConfigOverrides,
        /// By the proposer's clock.
        at: TimestampMs,
        /// A point of this cluster must not have expired.
        source: RestoredFrom,
        /// Those of the saved topic.
        earlier_partition_counts: Vec<u32>,
    },
    /// Gives an empty cluster the topics, users, queues and settings of an image from [`crate::plan_cluster_restore`].
    RestoreCluster(Box<MetadataImage>),
}

impl BackupRecords {
    /// Returns whether the objects of one of this cluster's points are kept.
    pub fn retains(&self, point: RestorePointId) -> bool {
        self.oldest.is_none_or(|oldest| point == oldest || point.number > oldest.number)
    }

    /// Returns the number of the next point.
    pub fn next_number(&self) -> PointNumber {
        self.newest.map_or(PointNumber::FIRST, |newest| newest.number.next())
    }

    /// Checks the invariant, which a damaged snapshot may already break.
    pub(crate) fn retains_newest(&self) -> bool {
        self.oldest.is_none_or(|oldest| self.newest.is_some_and(|newest| oldest.number < newest.number))
    }
}
