//! The limits that apply to a node's connections. The defaults are the named limits in `highwater_types`. Tests
//! may use smaller ones.

use std::time::Duration;

use highwater_types::limits;

use crate::lane::Lane;

/// The limits that apply to a node's inbound and outbound connections.
#[derive(Debug, Clone, Copy)]
pub struct PeerLimits {
    /// Maximum number of bytes queued for one node on the control lane. The liveness lane has a separate limit
    /// of the same size.
    pub control_queue_bytes: usize,
    /// Maximum number of bytes queued for one node on each lane with entries.
    pub bulk_queue_bytes: usize,
    /// Maximum number of requests in flight to one node on one lane.
    pub requests: usize,
    /// Maximum number of requests handled concurrently per inbound connection.
    pub served_requests: usize,
    /// Maximum total size in bytes of the requests handled concurrently per inbound connection. Must be at
    /// least the size of the largest frame.
    pub served_bytes: usize,
    /// Maximum number of appends queued per Raft group and inbound connection.
    pub group_requests: usize,
    /// Maximum total size in bytes of the appends queued per Raft group and inbound connection. An append that
    /// exceeds this limit on its own is accepted if the queue is empty.
    pub group_bytes: usize,
    /// Maximum total size in bytes of the snapshots being received, across all connections.
    pub snapshot_bytes: usize,
    /// Size of a snapshot chunk in bytes.
    pub chunk_bytes: usize,
    /// Maximum number of inbound connections.
    pub connections: usize,
    /// Timeout for opening a connection, including the handshake.
    pub connect: Duration,
    /// Time without outgoing data after which a connection sends a keep-alive frame.
    pub keepalive: Duration,
    /// Time without incoming data after which a connection is closed.
    pub silence: Duration,
    /// Time after which a connection is closed if the peer does not accept any outgoing data.
    pub stall: Duration,
    /// Delay after the first failed connection attempt.
    pub redial_min: Duration,
    /// Maximum delay between connection attempts.
    pub redial_max: Duration,
    /// Maximum delay between connection attempts on the liveness lane.
    pub liveness_redial_max: Duration,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self {
            control_queue_bytes: limits::PEER_CONTROL_QUEUE_BYTES_MAX,
            bulk_queue_bytes: limits::PEER_QUEUE_BYTES_MAX,
            requests: limits::PEER_REQUESTS_MAX,
            served_requests: limits::PEER_SERVED_REQUESTS_MAX,
            served_bytes: limits::PEER_SERVED_BYTES_MAX,
            group_requests: limits::PEER_GROUP_REQUESTS_MAX,
            group_bytes: limits::PEER_GROUP_BYTES_MAX,
            snapshot_bytes: limits::PEER_SNAPSHOT_BYTES_MAX,
            chunk_bytes: limits::PEER_CHUNK_BYTES,
            connections: limits::PEER_CONNECTIONS_MAX,
            connect: Duration::from_millis(limits::PEER_CONNECT_MS),
            keepalive: Duration::from_millis(limits::PEER_KEEPALIVE_MS),
            silence: Duration::from_millis(limits::PEER_SILENCE_MS),
            stall: Duration::from_millis(limits::PEER_STALL_MS),
            redial_min: Duration::from_millis(limits::PEER_REDIAL_MS_MIN),
            redial_max: Duration::from_millis(limits::PEER_REDIAL_MS_MAX),
            liveness_redial_max: Duration::from_millis(limits::PEER_LIVENESS_REDIAL_MS_MAX),
        }
    }
}

impl PeerLimits {
    pub(crate) fn queue_bytes(&self, lane: Lane) -> usize {
        match lane {
            Lane::Control | Lane::Liveness => self.control_queue_bytes,
            Lane::Bulk | Lane::SmallAppends => self.bulk_queue_bytes,
        }
    }

    pub(crate) fn redial_max(&self, lane: Lane) -> Duration {
        match lane {
            Lane::Liveness => self.liveness_redial_max,
            Lane::Control | Lane::Bulk | Lane::SmallAppends => self.redial_max,
        }
    }
}

const _: () = assert!(
    limits::PEER_SERVED_BYTES_MAX >= limits::PEER_META_BYTES_MAX + limits::PEER_PAYLOAD_BYTES_MAX,
    "the largest frame can be handled"
);
const _: () = assert!(
    limits::PEER_QUEUE_BYTES_MAX >= limits::PEER_META_BYTES_MAX + limits::PEER_PAYLOAD_BYTES_MAX,
    "the largest frame can be sent"
);
