//! Type parameters for openraft.

use std::fmt;

use bytes::Bytes;
use highwater_records::{Batch, StampedBatch};
use highwater_types::Offset;
use openraft::impls::{BoxedErrorSource, InlineBatch, OneshotResponder, Vote, leader_id_std};
use openraft::vote::RaftLeaderId;
use openraft::{ChangeMembers, EntryPayload, Membership, OptionalSend, RaftTypeConfig};

use crate::membership::MemberInfo;
use crate::openraft_adapter::runtime::Runtime;
use crate::proposal_order::Ticket;

/// openraft's type parameters. A log id consists of a term and an index. This is sufficient, because a term has
/// at most one leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

impl RaftTypeConfig for Types {
    type D = Command;
    type R = Response;
    type NodeId = u64;
    type Node = MemberInfo;
    type Term = u64;
    type LeaderId = leader_id_std::LeaderId<u64, u64>;
    type Vote = Vote<Self::LeaderId>;
    type Membership = Membership<Self::NodeId, Self::Node>;
    type MembershipEdit = ChangeMembers<Self::NodeId, Self::Node>;
    type Payload = EntryPayload<Self::D, Self::Membership>;
    type Entry = openraft::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = OneshotResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Payload of a normal entry.
#[derive(Clone)]
pub(crate) enum Command {
    /// A batch as built by its producer. The log sets its base offset and leader epoch when appending it.
    Proposed(Batch, Ticket),
    /// A batch stamped with its base offset and leader epoch.
    Stamped(StampedBatch),
    /// An unordered command for the group's applier.
    Control(Bytes),
    /// An ordered command for the group's applier. Keeps its order relative to batches and other ordered
    /// commands.
    InOrder(Bytes, Ticket),
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Proposed(batch, _) => write!(f, "a proposed batch of {} bytes", batch.size_in_bytes()),
            Self::Stamped(batch) => write!(f, "the batch at offset {}", batch.base_offset()),
            Self::Control(bytes) | Self::InOrder(bytes, _) => write!(f, "a command of {} bytes", bytes.len()),
        }
    }
}

/// The core's response to a proposal.
#[derive(Debug)]
pub(crate) enum Response {
    /// The entry has been applied.
    Applied {
        /// Offset of the first record, if the entry is a batch.
        base_offset: Option<Offset>,
        /// The applier's response.
        response: Bytes,
    },
    /// An earlier proposal was not appended, so the log stored a blank entry instead of this proposal.
    PredecessorRejected,
}
