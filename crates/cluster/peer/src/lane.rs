//! Lanes between two nodes. Each lane has its own connection, so that urgent messages never queue behind
//! large ones.
//!
//! Every hello contains the number of its lane. These numbers never change.

use highwater_consensus::PeerRequest;
use highwater_types::limits::{PEER_CONTROL_META_BYTES_MAX, PEER_META_BYTES_MAX, PEER_PAYLOAD_BYTES_MAX};

use crate::frame_reader::FrameLimits;
use crate::request::Request;

/// Purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Small, urgent messages: votes, heartbeats and leadership transfers.
    Control,
    /// Data: entries, snapshots and repair batches.
    Bulk,
    /// Pings, which prove that a node is alive. Other messages must not delay them.
    Liveness,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 3] = [Self::Control, Self::Bulk, Self::Liveness];

    /// Returns the index of the lane in [`Lane::ALL`].
    pub(crate) fn index(self) -> usize {
        match self {
            Self::Control => 0,
            Self::Bulk => 1,
            Self::Liveness => 2,
        }
    }

    /// Returns the lane for a request. Requests on different lanes may overtake each other.
    pub(crate) fn of(request: &Request) -> Self {
        let request = match request {
            Request::Ping(_) => return Self::Liveness,
            Request::Replica { request, .. } => request,
        };
        match request {
            PeerRequest::AppendEntries(append) if append.entries.is_empty() => Self::Control,
            PeerRequest::Vote(_)
            | PeerRequest::PreVote(_)
            | PeerRequest::TransferLeader(_)
            | PeerRequest::Rejoin(_)
            | PeerRequest::Identify
            | PeerRequest::GetLogStatus
            | PeerRequest::GetCleanerStatus
            | PeerRequest::GetLogStarts(_)
            | PeerRequest::SetVoteFloor(_) => Self::Control,
            PeerRequest::AppendEntries(_)
            | PeerRequest::Snapshot(_)
            | PeerRequest::FetchBatches(_)
            | PeerRequest::FetchHistory(_) => Self::Bulk,
        }
    }

    /// Returns the number that identifies the lane in a hello.
    pub(crate) fn number(self) -> u32 {
        match self {
            Self::Control => 1,
            Self::Bulk => 2,
            Self::Liveness => 3,
        }
    }

    /// Returns the lane with the given number, or `None` if this build does not know it.
    pub(crate) fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|lane| lane.number() == number)
    }

    /// Returns the frame size limits of the lane.
    pub(crate) fn frame_limits(self) -> FrameLimits {
        match self {
            Self::Control | Self::Liveness => {
                FrameLimits { meta_max: PEER_CONTROL_META_BYTES_MAX, payload_max: 0 }
            }
            Self::Bulk => FrameLimits { meta_max: PEER_META_BYTES_MAX, payload_max: PEER_PAYLOAD_BYTES_MAX },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_lane_has_its_own_place_and_number() {
        for (index, lane) in Lane::ALL.into_iter().enumerate() {
            assert_eq!(lane.index(), index);
            assert_eq!(Lane::from_number(lane.number()), Some(lane));
        }
        assert_eq!(Lane::from_number(0), None);
        assert_eq!(Lane::from_number(99), None);
    }
}
