//! Encodes and decodes requests.

use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{
    AppendEntries, Entry, FetchBatches, LogId, Payload, PeerRequest, Rejoin, TransferLeader,
};
use highwater_records::StampedBatch;
use highwater_types::{Incarnation, NodeId, Offset, RaftGroupId, RaftIndex, Term};
use prost::Message;

use super::ping::ping_frame;
use super::raft_types::{group, vote};
use super::snapshot::{SnapshotHead, StateSender};
use super::{malformed, no_payload};
use crate::error::PeerError;
use crate::frame::{Arrived, Correlation, Frame, FrameKind};
use crate::request::Request;
use crate::wire::{self, EntryKind, RequestKind};

/// A decoded request.
#[derive(Debug)]
pub(crate) struct Decoded {
    /// Incarnation of the replica that the request is addressed to.
    pub(crate) to: Incarnation,
    pub(crate) group: RaftGroupId,
    /// How long the sender waits for the reply.
    pub(crate) deadline: Duration,
    pub(crate) body: Body,
}

/// Contents of a request's first frame.
#[derive(Debug)]
pub(crate) enum Body {
    /// A complete request.
    Whole(PeerRequest),
    /// A snapshot with the first bytes of its state. The rest follows in chunks.
    First(SnapshotHead, Bytes),
}

/// Encodes a request. The frame contains at most `chunk_bytes` of a snapshot's state. If the state is larger,
/// also returns a [`StateSender`] for the rest.
///
/// # Errors
/// Returns an error if the request does not fit into a frame.
pub(crate) fn encode_request(
    correlation: Correlation,
    deadline: Duration,
    request: Request,
    chunk_bytes: usize,
) -> Result<(Frame, Option<StateSender>), PeerError> {
    let (to, group, request) = match request {
        Request::Replica { to, group, request } => (to, group, request),
        Request::Ping(ping) => return Ok((ping_frame(correlation, ping)?, None)),
    };
    let mut payload = Vec::new();
    let mut rest = None;
    let kind = match request {
        PeerRequest::AppendEntries(append) => RequestKind::AppendEntries(encode_append(append, &mut payload)?),
        PeerRequest::Vote(vote_request) => RequestKind::Vote(vote_request.into()),
        PeerRequest::PreVote(vote_request) => RequestKind::PreVote(vote_request.into()),
        PeerRequest::TransferLeader(message) => RequestKind::TransferLeader(wire::TransferLeader {
            vote: Some(message.vote.into()),
            to: message.to.0,
            last: message.last.map(Into::into),
        }),
        PeerRequest::Rejoin(rejoin) => RequestKind::Rejoin(wire::Rejoin {
            node_incarnation: rejoin.node_incarnation.0,
            replica_incarnation: rejoin.replica_incarnation.0,
        }),
        PeerRequest::FetchHistory(from) => RequestKind::FetchHistory(from.0),
        PeerRequest::GetCleanerStatus => RequestKind::GetCleanerStatus(()),
        PeerRequest::GetLogStarts(unconfirmed) => RequestKind::GetLogStarts(unconfirmed.0),
        PeerRequest::Identify => RequestKind::Identify(wire::Identify {}),
        PeerRequest::GetLogStatus => RequestKind::GetLogStatus(wire::GetLogStatus {}),
        PeerRequest::SetVoteFloor(floor) => {
            RequestKind::SetVoteFloor(wire::SetVoteFloor { floor: floor.map(Into::into) })
        }
        PeerRequest::FetchBatches(FetchBatches { from, below, bytes_max }) => {
            RequestKind::FetchBatches(wire::FetchBatches { from: from.0, below: below.0, bytes_max })
        }
        PeerRequest::Snapshot(transfer) => {
            let (message, first, sender) = StateSender::begin(transfer, correlation, chunk_bytes);
            payload.push(first);
            rest = sender;
            RequestKind::Snapshot(message)
        }
    };
    let meta = wire::Request {
        group: Bytes::copy_from_slice(&group.to_bytes()),
        to_incarnation: to.0,
        deadline_ms: u32::try_from(deadline.as_millis()).unwrap_or(u32::MAX),
        kind: Some(kind),
    };
    Ok((Frame::new(FrameKind::Request, correlation, &meta, payload)?, rest))
}

/// Decodes a request to a replica.
///
/// # Errors
/// Returns an error if the request is malformed or of an unknown kind.
pub(crate) fn decode_request(frame: &Arrived) -> Result<Decoded, PeerError> {
    let message = wire::Request::decode(frame.meta.clone())?;
    let kind = message.kind.ok_or_else(|| malformed("this build does not know the kind of request"))?;
    if !matches!(kind, RequestKind::AppendEntries(_) | RequestKind::Snapshot(_)) {
        no_payload(frame)?;
    }
    let body = match kind {
        RequestKind::AppendEntries(append) => {
            Body::Whole(PeerRequest::AppendEntries(decode_append(append, frame.payload.clone())?))
        }
        RequestKind::Vote(vote_request) => Body::Whole(PeerRequest::Vote(vote_request.try_into()?)),
        RequestKind::PreVote(vote_request) => Body::Whole(PeerRequest::PreVote(vote_request.try_into()?)),
        RequestKind::TransferLeader(message) => Body::Whole(PeerRequest::TransferLeader(TransferLeader {
            vote: vote(message.vote)?,
            to: NodeId(message.to),
            last: message.last.map(Into::into),
        })),
        RequestKind::Rejoin(message) => Body::Whole(PeerRequest::Rejoin(Rejoin {
            node_incarnation: Incarnation(message.node_incarnation),
            replica_incarnation: Incarnation(message.replica_incarnation),
        })),
        RequestKind::FetchHistory(from) => Body::Whole(PeerRequest::FetchHistory(Offset(from))),
        RequestKind::GetCleanerStatus(()) => Body::Whole(PeerRequest::GetCleanerStatus),
        RequestKind::GetLogStarts(unconfirmed) => Body::Whole(PeerRequest::GetLogStarts(Offset(unconfirmed))),
        RequestKind::Identify(_) => Body::Whole(PeerRequest::Identify),
        RequestKind::GetLogStatus(_) => Body::Whole(PeerRequest::GetLogStatus),
        RequestKind::SetVoteFloor(message) => {
            Body::Whole(PeerRequest::SetVoteFloor(message.floor.map(Into::into)))
        }
        RequestKind::FetchBatches(message) => Body::Whole(PeerRequest::FetchBatches(FetchBatches {
            from: RaftIndex(message.from),
            below: RaftIndex(message.below),
            bytes_max: message.bytes_max,
        })),
        RequestKind::Snapshot(message) => {
            let head = SnapshotHead::decode(message, &frame.payload)?;
            if head.state_len() == frame.payload.len() {
                Body::Whole(head.with_state(frame.payload.clone()))
            } else {
                Body::First(head, frame.payload.clone())
            }
        }
    };
    let deadline = Duration::from_millis(message.deadline_ms.into());
    Ok(Decoded { to: Incarnation(message.to_incarnation), group: group(&message.group)?, deadline, body })
}

fn encode_append(append: AppendEntries, payload: &mut Vec<Bytes>) -> Result<wire::AppendEntries, PeerError> {
    let entries = encode_entries(append.entries, payload)?;
    Ok(wire::AppendEntries {
        vote: Some(append.vote.into()),
        previous: append.previous.map(Into::into),
        committed: append.committed.map(Into::into),
        entries,
    })
}

/// Encodes entries and appends their bytes to `payload`.
pub(super) fn encode_entries(
    entries: Vec<Entry>,
    payload: &mut Vec<Bytes>,
) -> Result<Vec<wire::Entry>, PeerError> {
    entries.into_iter().map(|entry| encode_entry(entry, payload)).collect()
}

fn encode_entry(entry: Entry, payload: &mut Vec<Bytes>) -> Result<wire::Entry, PeerError> {
    let (kind, bytes, head) = match entry.payload {
        Payload::Blank => (EntryKind::Blank, Bytes::new(), [0; StampedBatch::HEAD_LEN]),
        Payload::Membership(bytes) => (EntryKind::Membership, bytes, [0; StampedBatch::HEAD_LEN]),
        Payload::Control(bytes) => (EntryKind::Control, bytes, [0; StampedBatch::HEAD_LEN]),
        Payload::Batch(batch) => {
            let (head, body) = batch.parts();
            (EntryKind::Batch, body.clone(), *head)
        }
    };
    let [head_first, head_second] = split_head(head);
    let too_long = |_| PeerError::TooLong { part: "entry", len: bytes.len(), max: u32::MAX as usize };
    let message = wire::Entry {
        term: entry.id.term.0,
        index: entry.id.index.0,
        kind: kind.into(),
        len: u32::try_from(bytes.len()).map_err(too_long)?,
        crc: if kind == EntryKind::Batch { 0 } else { crc32c::crc32c(&bytes) },
        head_first,
        head_second,
    };
    if !bytes.is_empty() {
        payload.push(bytes);
    }
    Ok(message)
}

/// Decodes entries. `payload` must contain exactly the bytes of these entries.
pub(super) fn decode_entries(messages: Vec<wire::Entry>, mut payload: Bytes) -> Result<Vec<Entry>, PeerError> {
    let entries = messages.into_iter().map(|entry| decode_entry(entry, &mut payload));
    let entries = entries.collect::<Result<_, _>>()?;
    if !payload.is_empty() {
        return Err(malformed(format!("{} bytes of the payload belong to no entry", payload.len())));
    }
    Ok(entries)
}

fn decode_append(append: wire::AppendEntries, payload: Bytes) -> Result<AppendEntries, PeerError> {
    Ok(AppendEntries {
        vote: vote(append.vote)?,
        previous: append.previous.map(Into::into),
        entries: decode_entries(append.entries, payload)?,
        committed: append.committed.map(Into::into),
    })
}

/// Decodes an entry and consumes its bytes from the front of `payload`.
fn decode_entry(entry: wire::Entry, payload: &mut Bytes) -> Result<Entry, PeerError> {
    let id = LogId { term: Term(entry.term), index: RaftIndex(entry.index) };
    let len = entry.len as usize;
    if len > payload.len() {
        return Err(malformed(format!("entry {id} has {len} bytes, but only {} are left", payload.len())));
    }
    let bytes = payload.split_to(len);
    let kind = entry.kind();
    if kind != EntryKind::Batch && crc32c::crc32c(&bytes) != entry.crc {
        return Err(malformed(format!("the bytes of entry {id} were damaged in transit")));
    }
    let payload = match kind {
        EntryKind::Blank if bytes.is_empty() => Payload::Blank,
        EntryKind::Blank => return Err(malformed(format!("entry {id} is blank but has {len} bytes"))),
        EntryKind::Membership => Payload::Membership(bytes),
        EntryKind::Control => Payload::Control(bytes),
        EntryKind::Batch => {
            let batch = StampedBatch::from_parts(join_head(entry.head_first, entry.head_second), bytes);
            Payload::Batch(batch.map_err(|error| malformed(format!("the batch of entry {id}: {error}")))?)
        }
        EntryKind::Unknown => {
            return Err(malformed(format!("this build does not know the kind of entry {id}")));
        }
    };
    Ok(Entry { id, payload })
}

fn split_head(head: [u8; StampedBatch::HEAD_LEN]) -> [u64; 2] {
    let both = u128::from_be_bytes(head);
    [(both >> 64) as u64, both as u64]
}

fn join_head(first: u64, second: u64) -> [u8; StampedBatch::HEAD_LEN] {
    (u128::from(first) << 64 | u128::from(second)).to_be_bytes()
}
