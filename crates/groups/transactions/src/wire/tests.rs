//! Pins the bytes that released versions write and read. Spaces separate the fields.

use highwater_types::{
    LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId,
    TransactionNumber,
};
use uuid::Uuid;

use super::{Answer, DecodeError, append_change, decode_changes};
use crate::staged_offsets::OffsetsEnd;
use crate::state::Change;
use crate::transaction::LastEnd;
use crate::{
    Abort, Action, Call, Describe, End, Ended, Enlist, Init, List, Listing, Markers, OffsetKey, Outcome, Phase,
    Producer, Request, StagedOffset, Status, Transaction, TransactionFilter, TransactionKey,
};

const WRITER: &str = "090304000000001000 1002";
const NEXT: &str = "090304000000001000 1003";
const PARTITION: &str = "090100000000000000 110200000000000000 1805";
const PRODUCER_ID: ProducerId = ProducerId((1 << 52) + 1027);
const NUMBER: TransactionNumber = TransactionNumber(7);

fn hex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

fn writer() -> Producer {
    Producer::new(PRODUCER_ID, ProducerEpoch(2))
}

fn partition() -> PartitionId {
    PartitionId { topic: TopicId(Uuid::from_u64_pair(1, 2)), index: PartitionIndex(5) }
}

fn timed_out() -> Transaction {
    let next = writer().with_next_epoch();
    let status = Status {
        producer: next,
        timeout_ms: 60_000,
        phase: Phase::Prepare(Outcome::Abort),
        number: NUMBER,
        writer: writer(),
        began_at: TimestampMs(1000),
        updated_at: TimestampMs(2000),
        previous: Some(writer()),
        last_end: Some(LastEnd { of: writer(), next, outcome: Outcome::Abort, is_forced: true }),
    };
    Transaction { id: "a".to_owned(), status, participants: vec![partition()] }
}

fn timed_out_hex() -> String {
    format!(
        "0a0161 1253 0a0b {NEXT} 10e0d403 1803 2007 2a0b {WRITER} 30e807 38d00f 420b {WRITER} 4a1c \
         0a0b {WRITER} 120b {NEXT} 2001 1a14 {PARTITION}"
    )
}

fn commit_markers() -> Markers {
    let producer = writer().with_next_epoch();
    Markers {
        id: "a".to_owned(),
        producer,
        number: NUMBER,
        outcome: Outcome::Commit,
        participants: vec![partition()],
    }
}

fn commit_markers_hex() -> String {
    format!("0a0161 120b {NEXT} 1807 2001 2a14 {PARTITION}")
}

fn updated(status: Status) -> Change {
    Change::Updated(Transaction { id: "a".to_owned(), status, participants: Vec::new() })
}

#[track_caller]
fn assert_change(change: Change, expected: &str) {
    let mut bytes = Vec::new();
    append_change(&mut bytes, &change);
    assert_eq!(bytes, hex(expected));
    assert_eq!(decode_changes(&bytes), Ok(vec![change]));
}

#[track_caller]
fn assert_call(request: impl Request, expected: &str) {
    let action = request.action();
    let bytes = Call { shard: PartitionIndex(3), id: "a".to_owned(), request }.to_bytes();
    assert_eq!(bytes, hex(&format!("0803 120161 {expected}")));
    let decoded = Call::<Action>::from_bytes(&bytes);
    assert_eq!(decoded, Ok(Call { shard: PartitionIndex(3), id: "a".to_owned(), request: action }));
}

#[track_caller]
fn assert_answer<A: Answer + PartialEq + std::fmt::Debug>(answer: A, expected: &str) {
    assert_eq!(answer.to_bytes(), hex(expected));
    assert_eq!(A::from_bytes(&hex(expected)), Ok(answer));
}

#[test]
fn records_of_transactions_keep_their_bytes() {
    let transaction = timed_out_hex();
    assert_change(Change::Updated(timed_out()), &format!("7a70 0a6e {transaction}"));
    assert_change(Change::Expired { id: "a".to_owned() }, "7a03 120161");
    assert_change(Change::LastProducerId(PRODUCER_ID), "7a09 188388808080808008");
    let markers = commit_markers_hex();
    assert_change(Change::MarkersOwed(commit_markers()), &format!("7a2c 422a {markers}"));

    let unused = Status::unused(writer(), 1);
    assert_change(updated(unused), &format!("7a18 0a16 0a0161 1211 0a0b {WRITER} 1001 2a00"));
    let last_end = Some(LastEnd { of: writer(), next: writer(), outcome: Outcome::Commit, is_forced: false });
    assert_change(
        updated(Status { last_end, ..unused }),
        &format!("7a36 0a34 0a0161 122f 0a0b {WRITER} 1001 2a00 4a1c 0a0b {WRITER} 120b {WRITER} 1801"),
    );
    for (phase, code) in [
        (Phase::Ongoing, "01"),
        (Phase::Prepare(Outcome::Commit), "02"),
        (Phase::Prepare(Outcome::Abort), "03"),
        (Phase::Complete(Outcome::Commit), "04"),
        (Phase::Complete(Outcome::Abort), "05"),
    ] {
        assert_change(
            updated(Status { phase, ..unused }),
            &format!("7a1a 0a18 0a0161 1213 0a0b {WRITER} 1001 18{code} 2a00"),
        );
    }
}

#[test]
fn records_of_offsets_keep_their_bytes() {
    let transaction = TransactionKey { producer: PRODUCER_ID, number: NUMBER };
    let place = OffsetKey { group: "g".to_owned(), partition: partition() };
    let key = format!("0a0167 1214 {PARTITION}");
    let staged = StagedOffset {
        transaction,
        key: place.clone(),
        offset: Offset(9),
        leader_epoch: Some(LeaderEpoch(0)),
        metadata: "m".to_owned(),
        may_rewind: true,
    };
    assert_change(
        Change::OffsetStaged(staged),
        &format!("7a31 222f 090304000000001000 1007 1a19 {key} 2009 2800 32016d 3801"),
    );
    let end = OffsetsEnd { transaction, outcome: Outcome::Commit, at: TimestampMs(1000) };
    assert_change(Change::OffsetsEnded(end), "7a12 2a10 090304000000001000 1007 1801 20e807");
    assert_change(Change::OffsetSuperseded(place), &format!("7a1b 3219 {key}"));
    assert_change(Change::OffsetEndsExpired { until: TimestampMs(1000) }, "7a03 38e807");
}

#[test]
fn calls_and_markers_keep_their_bytes() {
    let producer = writer();
    assert_call(Init { timeout_ms: 60_000, current: Some(producer) }, &format!("1a11 08e0d403 120b {WRITER}"));
    let enlist = Enlist { producer, participants: vec![partition()], only_verifies: true };
    assert_call(enlist, &format!("2225 0a0b {WRITER} 1214 {PARTITION} 1801"));
    let commit = End { producer, outcome: Outcome::Commit, ends_epoch: true, awaits_markers: false };
    assert_call(commit, &format!("2a11 0a0b {WRITER} 1001 1801"));
    let abort = End { outcome: Outcome::Abort, awaits_markers: true, ..commit };
    assert_call(abort, &format!("2a11 0a0b {WRITER} 1801 2001"));
    assert_call(Abort { number: NUMBER }, "3007");
    assert_call(Describe, "3a00");
    assert_call(List { filter: TransactionFilter::All }, "4000");
    assert_call(List { filter: TransactionFilter::Unfinished }, "4001");
    assert_call(List { filter: TransactionFilter::AbortedSince(TimestampMs(7)) }, "4000 4807");

    let bytes = hex(&commit_markers_hex());
    assert_eq!(commit_markers().to_bytes(), bytes);
    assert_eq!(Markers::from_bytes(&bytes), Ok(commit_markers()));
}

#[test]
fn answers_keep_their_bytes() {
    assert_answer((), "0a00");
    assert_answer(writer(), &format!("0a0b {WRITER}"));
    assert_answer(NUMBER, "0a00 1007");
    assert_answer(Ended::Next(writer()), &format!("0a0b {WRITER}"));
    assert_answer(Ended::StaleConnection, "0a00 2001");
    let transaction = timed_out_hex();
    let markers = commit_markers_hex();
    assert_answer(timed_out(), &format!("0a00 1a6e {transaction}"));
    let listing = Listing { transactions: vec![timed_out()], owed: vec![commit_markers()] };
    assert_answer(listing, &format!("0a00 1a6e {transaction} 2a2a {markers}"));
}

#[test]
fn bytes_that_the_model_cannot_represent_are_errors() {
    let out_of_range = |field, value| Err(DecodeError::OutOfRange { field, value });
    let changes = |text: &str| decode_changes(&hex(text));
    assert_eq!(changes("7a06 0a04 1202 1806"), out_of_range("phase", 6));
    assert_eq!(changes("7a08 4206 1204 10808002"), out_of_range("producer epoch", 32_768));
    assert_eq!(changes("7a0b 18ffffffffffffffffff01"), out_of_range("producer id", -1));
    assert_eq!(changes("7a02 4801"), Err(DecodeError::UnknownRecord));
    assert!(matches!(changes("7a05 12"), Err(DecodeError::Malformed(_))));
    let newer = Call::<Action>::from_bytes(&hex("0803 120161 4801"));
    assert_eq!(newer, Err(DecodeError::UnknownAction { id: "a".to_owned() }));
    assert_eq!(Transaction::from_bytes(&hex("0a00")), Err(DecodeError::MissingTransaction));
}
