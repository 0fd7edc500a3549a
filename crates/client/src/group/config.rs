//! Configuration of a consumer group member.

use std::time::Duration;

use highwater_group_member::Assignor;

use crate::config::{bound, require_positive};
use crate::consumer::{OutOfRange, StartPosition};
use crate::error::ClientError;
use crate::reader::ReaderConfig;

/// Determines when offsets are committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitMode {
    /// Requesting the next record marks the previous ones as processed. Processed offsets are committed in the
    /// background every `interval`, and when their partition is revoked.
    OnNext {
        /// Time between commits.
        interval: Duration,
    },
    /// The application commits offsets. The client itself commits only the start offsets of partitions that
    /// have no committed offset yet.
    ByHand,
}

/// Configuration of a [`crate::GroupConsumer`].
#[derive(Debug, Clone)]
pub struct GroupConsumerConfig {
    /// Name of the group, 1 to 249 bytes. The group is created when its first member joins.
    pub group: String,
    /// Topics to read, at least one. They do not have to exist yet. The consumer opens one stream per topic and
    /// node, so a hundred topics are fine, but a thousand are not.
    pub topics: Vec<String>,
    /// Makes this consumer a static member. If it restarts and rejoins with the same id within the session
    /// timeout, it gets the same partitions back. The id must be unique among running processes.
    pub instance_id: Option<String>,
    /// Name of this client, shown to administrators.
    pub client_id: String,
    /// Preferred assignor. `None` leaves the choice to the cluster, which defaults to `uniform`. The group
    /// uses the assignor preferred by most of its members.
    pub assignor: Option<Assignor>,
    /// Time allowed for releasing revoked partitions, at least 1 ms. Includes finishing the current record
    /// and running [`crate::RebalanceListener::on_revoked`]. A member that exceeds this limit loses all of
    /// its partitions.
    pub rebalance_timeout: Duration,
    /// Position at which to start reading partitions without a committed offset.
    pub start: StartPosition,
    /// What to do when the next offset to read from a partition is out of range.
    pub out_of_range: OutOfRange,
    /// Maximum number of bytes to read ahead, across all partitions.
    pub buffer_bytes: u64,
    /// Maximum size in bytes of a gRPC message that delivers records. 0 lets the node decide.
    pub push_bytes_max: u32,
    /// Determines when offsets are committed.
    pub commit: CommitMode,
}

impl GroupConsumerConfig {
    /// Returns the default configuration: partitions without a committed offset are read from their first
    /// record, and processed offsets are committed every second.
    pub fn new(group: impl Into<String>, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            group: group.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            instance_id: None,
            client_id: String::new(),
            assignor: None,
            rebalance_timeout: Duration::from_secs(60),
            start: StartPosition::Earliest,
            out_of_range: OutOfRange::Fail,
            buffer_bytes: 8 << 20,
            push_bytes_max: 0,
            commit: CommitMode::OnNext { interval: Duration::from_secs(1) },
        }
    }

    pub(crate) fn bounded(mut self) -> Self {
        bound([&mut self.rebalance_timeout]);
        self
    }

    pub(crate) fn check(&self) -> Result<(), ClientError> {
        let interval = match self.commit {
            CommitMode::OnNext { interval } => interval,
            CommitMode::ByHand => Duration::MAX,
        };
        require_positive([
            ("group", self.group.len() as u128),
            ("topics", self.topics.len() as u128),
            ("rebalance_timeout", self.rebalance_timeout.as_millis()),
            ("buffer_bytes", self.buffer_bytes.into()),
            ("commit interval", interval.as_millis()),
        ])
    }

    pub(crate) fn reader(&self) -> ReaderConfig {
        ReaderConfig {
            out_of_range: self.out_of_range,
            credit_bytes: self.buffer_bytes,
            push_bytes_max: self.push_bytes_max,
            retry_for: None,
            retry_unknown_partitions: true,
            checks_positions: false,
        }
    }
}
