//! Tests that all messages survive a round trip, and that corrupt frames are rejected without a panic.

use std::time::Duration;

use highwater_consensus::{
    AppendEntries, AppendReply, CleanerStatus, Cleanliness, ClientPort, Entry, FetchBatches, Fitness,
    HistoryChunk, LogId, LogStarts, LogStatus, MemberInfo, Payload, PeerReply, PeerRequest, Ping, Pong, Rejoin,
    SnapshotTransfer, TransferLeader, Vitals, Vote, VoteReply, VoteRequest,
};
use highwater_records::{BatchBuilder, StampedBatch};
use highwater_types::{
    Incarnation, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, ProcessEpoch, RaftGroupId,
    RaftIndex, Term, TimestampMs, TopicId,
};
use uuid::Uuid;

use super::*;
use crate::frame::{Correlation, Frame, FrameKind};
use crate::request::{Reply, Request};

const CHUNK: usize = 64;
const TO: Incarnation = Incarnation(u64::MAX - 1);
const DEADLINE: Duration = Duration::from_millis(1500);

fn group() -> RaftGroupId {
    RaftGroupId::Partition(PartitionId { topic: TopicId(Uuid::from_u128(7)), index: PartitionIndex(3) })
}

fn id(index: u64) -> LogId {
    LogId { term: Term(5), index: RaftIndex(index) }
}

fn vote() -> Vote {
    Vote { term: Term(5), node: NodeId(2), committed: true }
}

fn batch(offset: i64) -> StampedBatch {
    let mut builder = BatchBuilder::new();
    for value in [&b"first"[..], b"", b"third"] {
        builder.append(Some(b"key"), Some(value), &[], TimestampMs(1_700_000_000_000)).unwrap();
    }
    builder.build().unwrap().stamp(Offset(offset), LeaderEpoch(5))
}

fn append() -> AppendEntries {
    let payloads = [
        Payload::Blank,
        Payload::Batch(batch(0x0102_0304_0506)),
        Payload::Membership(Bytes::from("members")),
        Payload::Control(Bytes::from_static(b"a command")),
        Payload::Control(Bytes::new()),
        Payload::Batch(batch(0x0102_0304_0509)),
    ];
    let entries = payloads.into_iter().zip(10..).map(|(payload, index)| Entry { id: id(index), payload });
    AppendEntries { vote: vote(), previous: Some(id(9)), entries: entries.collect(), committed: None }
}

fn snapshot(len: usize) -> SnapshotTransfer {
    let state = (0..len).map(|at| (at * 7) as u8).collect();
    let membership = Some((id(1), Bytes::from("members")));
    SnapshotTransfer { vote: vote(), last: Some(id(8)), membership, state }
}

fn requests() -> Vec<PeerRequest> {
    let vote_request = VoteRequest { vote: vote(), last: None, is_leadership_transfer: true };
    let heartbeat = AppendEntries { entries: Vec::new(), previous: None, committed: Some(id(4)), ..append() };
    let empty = SnapshotTransfer { last: None, membership: None, ..snapshot(0) };
    vec![
        PeerRequest::AppendEntries(append()),
        PeerRequest::AppendEntries(heartbeat),
        PeerRequest::Vote(vote_request),
        PeerRequest::PreVote(VoteRequest {
            last: Some(id(u64::MAX)),
            is_leadership_transfer: false,
            ..vote_request
        }),
        PeerRequest::TransferLeader(TransferLeader { vote: vote(), to: NodeId(3), last: Some(id(0)) }),
        PeerRequest::Rejoin(Rejoin {
            node_incarnation: Incarnation(3),
            replica_incarnation: Incarnation(u64::MAX),
        }),
        PeerRequest::Identify,
        PeerRequest::GetLogStatus,
        PeerRequest::SetVoteFloor(None),
        PeerRequest::SetVoteFloor(Some(id(4))),
        PeerRequest::FetchHistory(Offset(0)),
        PeerRequest::GetCleanerStatus,
        PeerRequest::GetLogStarts(Offset(5)),
        PeerRequest::FetchBatches(FetchBatches {
            from: RaftIndex(3),
            below: RaftIndex(u64::MAX),
            bytes_max: 7,
        }),
        PeerRequest::Snapshot(snapshot(CHUNK)),
        PeerRequest::Snapshot(empty),
    ]
}

fn replies() -> Vec<PeerReply> {
    let vote_request = VoteReply { vote: vote(), is_granted: true, last: Some(id(3)) };
    vec![
        PeerReply::Batches(append().entries),
        PeerReply::Batches(Vec::new()),
        PeerReply::LogStarts(LogStarts { committed: Offset(3), announced: Offset(8) }),
        PeerReply::History(HistoryChunk {
            batches: "batches".into(),
            next: Offset(9),
            lacks_below: Offset::ZERO,
            cleanliness: Cleanliness { clean_below: Offset(7), tombstones_from: Offset(3) },
        }),
        PeerReply::CleanerStatus(CleanerStatus {
            clean_below: Offset(7),
            erased_below: Offset(3),
            pass_percent: 40,
            failure: Some("no space".to_owned()),
            ..CleanerStatus::default()
        }),
        PeerReply::AppendEntries(AppendReply::Stored),
        PeerReply::AppendEntries(AppendReply::StoredUpTo(None)),
        PeerReply::AppendEntries(AppendReply::StoredUpTo(Some(id(12)))),
        PeerReply::AppendEntries(AppendReply::Conflict),
        PeerReply::AppendEntries(AppendReply::HigherVote(vote())),
        PeerReply::Vote(vote_request),
        PeerReply::Snapshot(Vote { committed: false, ..vote() }),
        PeerReply::TransferLeader(false),
        PeerReply::TransferLeader(true),
        PeerReply::Rejoin(true),
        PeerReply::LogStatus(LogStatus { last: Some(id(4)), may_lack_acked_entries: true, has_leader: false }),
        PeerReply::SetVoteFloor(false),
        PeerReply::Identity(MemberInfo { node_incarnation: Incarnation(3), replica_incarnation: None }),
        PeerReply::Identity(MemberInfo {
            node_incarnation: Incarnation(3),
            replica_incarnation: Some(Incarnation(u64::MAX)),
        }),
    ]
}

/// Formats a request, including the bytes of its batches, which `Debug` omits.
fn all_of(request: &PeerRequest) -> String {
    let mut all = format!("{request:?}");
    if let PeerRequest::AppendEntries(append) = request {
        for entry in &append.entries {
            if let Payload::Batch(batch) = &entry.payload {
                all += &format!("{:?}", batch.to_bytes());
            }
        }
    }
    all
}

fn bytes_of(frame: &Frame) -> Bytes {
    frame.pieces().flatten().copied().collect()
}

fn arrived(frame: &Frame) -> Arrived {
    let bytes = bytes_of(frame);
    let header = FrameHeader::decode(bytes.first_chunk().unwrap()).unwrap();
    let meta_end = HEADER_LEN + header.meta_len;
    header.check(&bytes[HEADER_LEN..meta_end]).unwrap();
    let (meta, payload) = (bytes.slice(HEADER_LEN..meta_end), bytes.slice(meta_end..));
    Arrived { kind: header.kind, correlation: header.correlation, meta, payload }
}

fn encode(request: PeerRequest) -> (Frame, Option<StateSender>) {
    let request = Request::Replica { to: TO, group: group(), request };
    encode_request(Correlation(77), DEADLINE, request, CHUNK).unwrap()
}

#[test]
fn every_request_arrives_as_it_was_sent() {
    for request in requests() {
        let (frame, rest) = encode(request.clone());
        assert!(rest.is_none(), "it fits one frame");
        let decoded = decode_request(&arrived(&frame)).unwrap();
        assert_eq!((decoded.to, decoded.group, decoded.deadline), (TO, group(), DEADLINE));
        let Body::Whole(found) = decoded.body else { panic!("it is whole") };
        assert_eq!(all_of(&found), all_of(&request));
    }
}

#[test]
fn every_reply_arrives_as_it_was_sent() {
    for reply in replies() {
        let frame = arrived(&reply_frame(Correlation(1), &reply).unwrap());
        let Ok(Reply::Replica(found)) = decode_reply(&frame).unwrap() else { panic!("{reply:?}") };
        assert_eq!(found, reply);
    }
    let reason = "no room ".repeat(1000);
    let frame = arrived(&failure_frame(Correlation(1), &reason).unwrap());
    let found = decode_reply(&frame).unwrap().unwrap_err();
    assert!(reason.starts_with(&found) && found.len() == 1024, "cut to the limit");
}

#[test]
fn a_ping_and_its_pong_arrive_as_they_were_sent() {
    let vitals = Some(Vitals {
        incarnation: Incarnation(4),
        durable_lsn: 5,
        machine_time: TimestampMs(6),
        agreed_time: Some(TimestampMs(7)),
        disk_wait: DEADLINE,
        replication_wait: DEADLINE * 2,
        fitness: Fitness::Impaired,
        reached: vec![NodeId(1)],
        unreached: vec![NodeId(2)],
        unreached_ports: vec![ClientPort { node: NodeId(3), number: 9092 }],
    });
    let ping = Ping {
        epoch: ProcessEpoch(9),
        sent_at_us: u64::MAX,
        is_heard: true,
        is_padded: true,
        vitals: vitals.clone(),
    };
    let (frame, _) = encode_request(Correlation(1), DEADLINE, Request::Ping(ping.clone()), CHUNK).unwrap();
    assert_eq!(decode_ping(&arrived(&frame)).unwrap(), ping);
    let pong = Pong { epoch: ProcessEpoch(3), sent_at_us: 0, run: Some(12), vitals };
    let frame = arrived(&pong_frame(Correlation(1), pong.clone()).unwrap());
    let Ok(Reply::Pong(found)) = decode_reply(&frame).unwrap() else { panic!("a pong") };
    assert_eq!(found, pong);
}

#[test]
fn batches_are_not_copied_when_they_are_encoded_or_decoded() {
    let batch = batch(10);
    let entries = vec![Entry { id: id(1), payload: Payload::Batch(batch.clone()) }];
    let (frame, _) = encode(PeerRequest::AppendEntries(AppendEntries { entries, ..append() }));
    let body = batch.parts().1;
    assert!(frame.pieces().any(|piece| piece.as_ptr() == body.as_ptr() && piece.len() == body.len()));

    let frame = arrived(&frame);
    let Body::Whole(PeerRequest::AppendEntries(found)) = decode_request(&frame).unwrap().body else { panic!() };
    let Payload::Batch(found) = &found.entries[0].payload else { panic!("a batch") };
    assert_eq!(found.parts().1.as_ptr(), frame.payload.as_ptr());
    assert_eq!(found.to_bytes(), batch.to_bytes());
}

#[test]
fn the_chunks_of_a_large_snapshot_make_up_its_state() {
    for len in [CHUNK + 1, 2 * CHUNK, 10 * CHUNK + 3] {
        let transfer = snapshot(len);
        let (first, rest) = encode(PeerRequest::Snapshot(transfer.clone()));
        let Body::First(head, mut state) = decode_request(&arrived(&first)).unwrap().body else {
            panic!("{len} bytes do not fit one frame")
        };
        assert_eq!(head.state_len(), len);
        let mut rest = rest.expect("more is to come");
        while let Some(frame) = rest.next_frame().unwrap() {
            let frame = arrived(&frame);
            assert_eq!(frame.correlation, Correlation(77));
            assert_eq!(check_chunk(&frame).unwrap(), state.len() as u64);
            state = [state, frame.payload].concat().into();
        }
        assert_eq!(state, transfer.state);
    }
}

fn frames() -> Vec<Bytes> {
    let mut frames: Vec<Bytes> = requests().into_iter().map(|request| bytes_of(&encode(request).0)).collect();
    frames.extend(replies().iter().map(|reply| bytes_of(&reply_frame(Correlation(2), reply).unwrap())));
    frames.push(bytes_of(&failure_frame(Correlation(3), "no room").unwrap()));
    frames.push(bytes_of(&Frame::keep_alive()));
    let (first, rest) = encode(PeerRequest::Snapshot(snapshot(2 * CHUNK)));
    frames.push(bytes_of(&first));
    frames.push(bytes_of(&rest.unwrap().next_frame().unwrap().unwrap()));
    frames
}

#[test]
fn every_truncation_of_a_frame_is_refused() {
    for frame in frames() {
        decode_frame(Lane::Bulk, &frame).unwrap();
        for len in 0..frame.len() {
            decode_frame(Lane::Bulk, &frame.slice(..len)).expect_err("cut short");
        }
    }
}

#[test]
fn a_flipped_bit_is_detected_by_the_frame_or_by_the_checksum_of_its_batch() {
    for frame in frames() {
        for bit in 0..frame.len() * 8 {
            let mut damaged = frame.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let damaged = Bytes::from(damaged);
            if decode_frame(Lane::Bulk, &damaged).is_ok() {
                assert!(is_caught_by_batches(&damaged), "bit {bit} of {frame:?}");
            }
        }
    }
}

/// Returns whether the frame contains a batch with an incorrect checksum.
fn is_caught_by_batches(bytes: &Bytes) -> bool {
    let header = FrameHeader::decode(bytes.first_chunk().unwrap()).unwrap();
    let (meta, payload) = bytes.slice(HEADER_LEN..).split_at_payload(header.meta_len);
    let frame = Arrived { kind: header.kind, correlation: header.correlation, meta, payload };
    let entries = match frame.kind {
        FrameKind::Reply => match decode_reply(&frame).unwrap().unwrap() {
            Reply::Replica(PeerReply::Batches(entries)) => entries,
            _ => return false,
        },
        _ => match decode_request(&frame).unwrap().body {
            Body::Whole(PeerRequest::AppendEntries(append)) => append.entries,
            _ => return false,
        },
    };
    entries.iter().any(|entry| matches!(&entry.payload, Payload::Batch(batch) if batch.verify().is_err()))
}

trait SplitAtPayload {
    fn split_at_payload(self, at: usize) -> (Bytes, Bytes);
}

impl SplitAtPayload for Bytes {
    fn split_at_payload(mut self, at: usize) -> (Bytes, Bytes) {
        let payload = self.split_off(at);
        (self, payload)
    }
}

/// A buggy peer can send arbitrary content with a valid checksum.
#[test]
fn mutated_metas_with_a_correct_checksum_never_panic() {
    let mut state = highwater_harness::seed();
    let mut draw = |end: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % end
    };
    let frames = frames();
    let mut taken = 0;
    for _ in 0..100_000 {
        let mut bytes = frames[draw(frames.len())].to_vec();
        for _ in 0..=draw(4) {
            let at = 4 + draw(bytes.len() - 4);
            match draw(3) {
                0 => bytes[at] ^= 1 << draw(8),
                1 => bytes[at] = [0, 1, 0x7f, 0x80, 0xff][draw(5)],
                _ => bytes.insert(at.max(HEADER_LEN).min(bytes.len()), draw(256) as u8),
            }
        }
        let meta_len = u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
        let meta_end = HEADER_LEN.saturating_add(meta_len).min(bytes.len());
        let payload_len = (bytes.len() - meta_end) as u32;
        bytes[12..16].copy_from_slice(&payload_len.to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[..24]), &bytes[HEADER_LEN..meta_end]);
        bytes[24..28].copy_from_slice(&crc.to_le_bytes());
        taken += usize::from(decode_frame(Lane::Bulk, &bytes.into()).is_ok());
    }
    println!("{taken} of 100000 are frames all the same");
}

#[test]
fn a_length_above_the_limit_is_refused_by_the_header_alone() {
    for (lane, at, part) in
        [(Lane::Bulk, 8, "meta"), (Lane::Bulk, 12, "payload"), (Lane::Control, 12, "payload")]
    {
        let mut bytes = bytes_of(&Frame::keep_alive()).to_vec();
        bytes[4] = FrameKind::Request.number();
        bytes[at..at + 4].copy_from_slice(&u32::MAX.to_le_bytes());
        let error = decode_frame(lane, &bytes.into()).unwrap_err();
        let PeerError::TooLong { part: found, len, .. } = error else { panic!("{error}") };
        assert_eq!((found, len), (part, u32::MAX as usize));
    }
}

/// A cluster can contain nodes with different versions, so the encoding of a message must never change.
#[test]
fn frames_have_the_same_bytes_in_every_version() {
    let mut frames = frames();
    let ping = Ping { epoch: ProcessEpoch(9), sent_at_us: 12, is_heard: true, is_padded: false, vitals: None };
    frames.push(bytes_of(&encode_request(Correlation(1), DEADLINE, Request::Ping(ping), CHUNK).unwrap().0));
    let pong = Pong { epoch: ProcessEpoch(3), sent_at_us: 12, run: Some(12), vitals: None };
    frames.push(bytes_of(&pong_frame(Correlation(1), pong).unwrap()));
    let checksums: Vec<u32> = frames.iter().map(|frame| crc32c::crc32c(frame)).collect();
    let expected = [
        0xc2f670d0, 0x18e96778, 0x8e28a21a, 0x2f341448, 0x3bbfbcf8, 0xdd22e6fe, 0xf165e834, 0xd772cbe6,
        0xb7e10ceb, 0x962e462f, 0x098e4d5c, 0x3042662e, 0x81e98fa0, 0x915f86aa, 0xc47f42a9, 0x06714d3a,
        0x9849f379, 0xc3e1e575, 0x5699eaf1, 0x66686dc3, 0x1d3c8bc5, 0x579410df, 0x5d6bef02, 0xbad46d0f,
        0x5b3eba49, 0x4d756dc5, 0xe14e73da, 0x09fac862, 0xe140a478, 0x7b280bb3, 0xa407ccd1, 0x1d3a7ec3,
        0x85dc9b2f, 0xb9cd5f42, 0xb91e9952, 0xe1d7f720, 0x48674bc7, 0xeba1cf0d, 0xaf5b5e2f, 0xd4e4cdef,
        0x68f086b2,
    ];
    assert_eq!(checksums, expected);
}
