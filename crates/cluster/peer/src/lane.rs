//! Lanes between two nodes. Each lane has its own connection, so that urgent messages never queue behind
//! large ones.
//!
//! Every hello contains the number of its lane. These numbers never change.

use highwater_consensus::{AppendEntries, PeerRequest};
use highwater_types::limits::{PEER_CONTROL_META_BYTES_MAX, PEER_META_BYTES_MAX, PEER_PAYLOAD_BYTES_MAX};

use crate::frame_reader::FrameLimits;
use crate::request::Request;

/// A busy partition's entries add up to more than this while its last request is under way.
const SMALL_APPEND_BYTES_MAX: usize = 16 << 10;

/// Purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Small, urgent messages: votes, heartbeats and leadership transfers.
    Control,
    /// Data: entries, snapshots and repair batches.
    Bulk,
    /// Pings, which prove that a node is alive. Other messages must not delay them.
    Liveness,
    /// Appends with few bytes, so that a quiet partition does not wait for a busy one.
    SmallAppends,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 4] = [Self::Control, Self::Bulk, Self::Liveness, Self::SmallAppends];

    /// Returns the index of the lane in [`Lane::ALL`].
    pub(crate) fn index(self) -> usize {
        match self {
            Self::Control => 0,
            Self::Bulk => 1,
            Self::Liveness => 2,
            Self::SmallAppends => 3,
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
            PeerRequest::AppendEntries(append) if is_small(append) => Self::SmallAppends,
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
            Self::SmallAppends => 4,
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
            // A large append follows a small one of its group on the same lane.
            Self::Bulk | Self::SmallAppends => {
                FrameLimits { meta_max: PEER_META_BYTES_MAX, payload_max: PEER_PAYLOAD_BYTES_MAX }
            }
        }
    }

    /// Returns whether the lane carries entries.
    pub(crate) fn has_entries(self) -> bool {
        matches!(self, Self::Bulk | Self::SmallAppends)
    }
}

fn is_small(append: &AppendEntries) -> bool {
    append.entries.iter().map(|entry| entry.payload.size_bytes()).sum::<usize>() <= SMALL_APPEND_BYTES_MAX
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
