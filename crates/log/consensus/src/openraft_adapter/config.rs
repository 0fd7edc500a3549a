//! The openraft configuration, with the reason for each non-default setting.

use std::sync::Arc;

use highwater_types::RaftGroupId;
use openraft::{Config, SnapshotPolicy};

use crate::error::ConsensusError;
use crate::leader_lease::lease;
use crate::openraft_adapter::append_request_size::ENTRIES_PER_REQUEST_MAX;

/// Maximum number of requests queued for a group's core. A partition's in-flight proposals are already
/// limited before they reach this queue.
const CORE_QUEUE_LEN: u64 = 4096;

/// Time in which nearby voters with fast disks answer a candidate. `slow_majority.rs` gives others longer.
const VOTE_DEADLINE_MS: u64 = 400;

/// Returns the configuration of one group's core.
///
/// # Errors
/// Returns an error if openraft rejects the configuration, which would be a bug in this file.
pub(crate) fn core_config(group: RaftGroupId) -> Result<Arc<Config>, ConsensusError> {
    let is_metadata = group == RaftGroupId::Metadata;
    let config = Config {
        cluster_name: group.to_string(),
        // Only the metadata group uses openraft's timer. The timers of a thousand idle groups would use half
        // a CPU core (R13).
        enable_tick: is_metadata,
        enable_heartbeat: is_metadata,
        // The driver enables elections in the metadata group once this replica is a member.
        enable_elect: false,
        // Partition groups do not use openraft's timer. For them, the next three settings are the heartbeat
        // timeout, the pre-vote timeout and the leader lease.
        heartbeat_interval: if is_metadata { 250 } else { 200 },
        election_timeout_min: if is_metadata { 1000 } else { VOTE_DEADLINE_MS },
        election_timeout_max: u64::try_from(lease(group).as_millis()).unwrap_or(u64::MAX),
        // A former leader would campaign at once when it starts. The driver must decide that, because the replica may
        // have lost entries in a power cut (R20).
        enable_leader_restore: Some(false),
        enable_pre_vote: Some(true),
        // The log itself is the data. Only retention decides what is purged, whether or not a snapshot exists
        // (R17).
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: ENTRIES_PER_REQUEST_MAX,
        api_channel_size: Some(CORE_QUEUE_LEN),
        notification_channel_size: Some(CORE_QUEUE_LEN),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|error| ConsensusError::Failed { reason: error.to_string() })
}
