//! Errors on connections between nodes.

use std::fmt;
use std::io;

use highwater_types::{ClusterId, NodeId};

use crate::admission::NotAdmitted;

/// An error on a connection between nodes, such as a rejected connection or frame.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// I/O error on the stream.
    #[error("{0}")]
    Io(#[source] io::Error),
    /// The peer closed the stream between two frames.
    #[error("the peer closed the connection")]
    Closed,
    /// The stream ended in the middle of a frame.
    #[error("the connection ended in the middle of a frame")]
    CutShort,
    /// Opening the connection timed out.
    #[error("no connection within {waited_ms} ms")]
    ConnectTimeout {
        /// Timeout in milliseconds.
        waited_ms: u128,
    },
    /// Nothing was received before the timeout, not even a keep-alive frame.
    #[error("nothing arrived for {silent_ms} ms")]
    Silent {
        /// Timeout in milliseconds.
        silent_ms: u128,
    },
    /// The peer did not accept a single byte before the timeout.
    #[error("the peer took no byte for {stalled_ms} ms")]
    Stalled {
        /// Timeout in milliseconds.
        stalled_ms: u128,
    },
    /// The received bytes do not start with a frame's magic number. The other end is not a node, or it uses a
    /// different protocol.
    #[error("the other end does not speak the protocol between nodes: its first bytes are {found:02x?}")]
    NotAFrame {
        /// The first bytes received.
        found: [u8; 4],
    },
    /// A length in a frame's header exceeds its limit.
    #[error("a frame's {part} is {len} bytes long, the limit is {max}")]
    TooLong {
        /// Part of the frame that is too long.
        part: &'static str,
        /// Length according to the header.
        len: usize,
        /// Maximum length.
        max: usize,
    },
    /// The header or meta of a frame was corrupted in transit.
    #[error("a frame has checksum {found:08x}, but its header states {stated:08x}")]
    Checksum {
        /// Checksum in the header.
        stated: u32,
        /// Checksum of the received bytes.
        found: u32,
    },
    /// The meta of a frame cannot be decoded.
    #[error("a frame's meta cannot be decoded: {0}")]
    Undecodable(#[from] prost::DecodeError),
    /// A frame contradicts itself or an earlier frame.
    #[error("a frame is malformed: {problem}")]
    Malformed {
        /// Description of the problem.
        problem: String,
    },
    /// A frame of an unexpected kind was received.
    #[error("a frame of kind {kind} arrived instead of {expected}")]
    Unexpected {
        /// Number of the received kind.
        kind: u8,
        /// Name of the expected kind.
        expected: &'static str,
    },
    /// The peer belongs to a different cluster.
    #[error("the two nodes belong to different clusters, {ours} and {found}")]
    OtherCluster {
        /// This node's cluster.
        ours: ClusterId,
        /// The peer's cluster.
        found: ClusterId,
    },
    /// A node other than the expected one responded.
    #[error("node {found} is there, not node {expected}")]
    OtherNode {
        /// The expected node.
        expected: NodeId,
        /// The node that responded.
        found: NodeId,
    },
    /// The peer's certificate identifies a different node than the one that the peer claims to be.
    #[error("the peer claims to be node {claimed}, but presents the certificate of node {certified}")]
    OtherCertificate {
        /// Node that the certificate identifies.
        certified: NodeId,
        /// Node that the peer claims to be.
        claimed: NodeId,
    },
    /// The two nodes have no protocol version in common.
    #[error(
        "the versions of the nodes are too far apart (inter-node protocols {min} to {max}, and {ours_min} to {ours_max}): \
         stop all nodes and start them with the newer version, or upgrade one release at a time"
    )]
    Version {
        /// Oldest version supported by the peer.
        min: u32,
        /// Newest version supported by the peer.
        max: u32,
        /// Oldest version supported by this node.
        ours_min: u32,
        /// Newest version supported by this node.
        ours_max: u32,
    },
    /// The requested lane is unknown to this build.
    #[error("this version does not know lane {number}")]
    UnknownLane {
        /// Number of the lane.
        number: u32,
    },
    /// The peer was not admitted.
    #[error(transparent)]
    NotAdmitted(#[from] NotAdmitted),
    /// The peer rejected the connection.
    #[error("the peer refused the connection ({code}): {reason}")]
    Refused {
        /// Code for the reason.
        code: RefusalCode,
        /// Reason given by the peer.
        reason: String,
    },
    /// A request handler panicked.
    #[error("the handler of a request panicked")]
    HandlerPanicked,
    /// This node closed the connection because a newer connection replaced it, the peer was removed, or this
    /// node is shutting down.
    #[error("this node closed the connection")]
    Ended,
}

impl From<io::Error> for PeerError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // TLS reports this error if the peer closes the connection without a `close_notify` alert, for
            // example because its process was killed.
            io::ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Io(error),
        }
    }
}

impl PeerError {
    /// Returns the code that tells the peer why the handshake failed. Returns `None` if the other end does not
    /// seem to be a node and therefore gets no reply.
    pub(crate) fn refusal(&self) -> Option<RefusalCode> {
        match self {
            Self::OtherCluster { .. } => Some(RefusalCode::OtherCluster),
            Self::OtherNode { .. } | Self::OtherCertificate { .. } => Some(RefusalCode::OtherNode),
            Self::Version { .. } => Some(RefusalCode::Version),
            Self::UnknownLane { .. } => Some(RefusalCode::UnknownLane),
            Self::NotAdmitted(why) => Some(why.code()),
            Self::Malformed { .. } | Self::Undecodable(_) => Some(RefusalCode::Malformed),
            _ => None,
        }
    }

    /// Returns whether the error is caused by a configuration problem, which a quick retry cannot fix.
    pub(crate) fn is_lasting(&self) -> bool {
        matches!(self, Self::Refused { .. } | Self::NotAFrame { .. }) || self.refusal().is_some()
    }
}

/// Reason for rejecting a connection. The numbers are part of the protocol and never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RefusalCode {
    /// The hello cannot be decoded.
    Malformed,
    /// The dialer belongs to a different cluster.
    OtherCluster,
    /// The hello is addressed to a different node.
    OtherNode,
    /// The nodes have no protocol version in common.
    Version,
    /// The incarnation of the dialer's data directory does not match the cluster metadata.
    StaleIncarnation,
    /// The dialer was removed from the cluster.
    Removed,
    /// The requested lane is unknown to the acceptor.
    UnknownLane,
    /// The dialer was left behind when the cluster continued under a new id.
    LeftBehind,
    /// The dialer has not joined the cluster.
    NoMember,
    /// The dialer runs on an old copy of its data directory.
    OldCopy,
    /// A code unknown to this build.
    Unknown(u32),
}

impl RefusalCode {
    pub(crate) fn number(self) -> u32 {
        match self {
            Self::Malformed => 1,
            Self::OtherCluster => 2,
            Self::OtherNode => 3,
            Self::Version => 4,
            Self::StaleIncarnation => 5,
            Self::Removed => 6,
            Self::UnknownLane => 7,
            Self::LeftBehind => 8,
            Self::NoMember => 9,
            Self::OldCopy => 10,
            Self::Unknown(number) => number,
        }
    }

    pub(crate) fn from_number(number: u32) -> Self {
        match number {
            1 => Self::Malformed,
            2 => Self::OtherCluster,
            3 => Self::OtherNode,
            4 => Self::Version,
            5 => Self::StaleIncarnation,
            6 => Self::Removed,
            7 => Self::UnknownLane,
            8 => Self::LeftBehind,
            9 => Self::NoMember,
            10 => Self::OldCopy,
            number => Self::Unknown(number),
        }
    }
}

impl fmt::Display for RefusalCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "malformed hello",
            Self::OtherCluster => "other cluster",
            Self::OtherNode => "other node",
            Self::Version => "no common version",
            Self::StaleIncarnation => "stale incarnation",
            Self::Removed => "removed node",
            Self::UnknownLane => "unknown lane",
            Self::LeftBehind => "left behind",
            Self::NoMember => "no member",
            Self::OldCopy => "old copy",
            Self::Unknown(number) => return write!(f, "code {number}"),
        })
    }
}
