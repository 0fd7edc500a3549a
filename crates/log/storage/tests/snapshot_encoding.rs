//! Tests the encoding of a log's snapshot.

use bytes::Bytes;
use highwater_storage::{Entry, LogId, Payload, RaftLogSnapshot, SnapshotError};
use highwater_types::{Offset, RaftIndex, Term};

fn snapshot() -> RaftLogSnapshot {
    let id = |index| LogId { term: Term(2), index: RaftIndex(index) };
    let members = Payload::Membership(Bytes::from_static(b"members"));
    RaftLogSnapshot {
        history: None,
        last: id(9),
        membership: Some(Entry { id: id(4), payload: members }),
        next_offset: Offset(70),
        log_start: Offset(12),
        state: Bytes::from_static(b"some state"),
    }
}

#[test]
fn a_snapshot_round_trips() {
    let decoded = RaftLogSnapshot::decode(&snapshot().encode()).unwrap();
    assert_eq!(format!("{decoded:?}"), format!("{:?}", snapshot()));
}

#[test]
fn every_flipped_bit_and_every_truncation_is_detected() {
    let whole = snapshot().encode();
    for at in 0..whole.len() {
        for bit in 0..8 {
            let mut bytes = whole.to_vec();
            bytes[at] ^= 1 << bit;
            assert!(RaftLogSnapshot::decode(&bytes.into()).is_err(), "bit {bit} of byte {at}");
        }
        assert!(RaftLogSnapshot::decode(&whole.slice(..at)).is_err(), "cut to {at}");
    }
}

#[test]
fn an_inconsistent_snapshot_is_refused() {
    let beyond = RaftLogSnapshot { log_start: Offset(71), ..snapshot() };
    assert!(matches!(RaftLogSnapshot::decode(&beyond.encode()), Err(SnapshotError::Content { .. })));
    let mut later = snapshot();
    later.last.index = RaftIndex(3);
    assert!(matches!(RaftLogSnapshot::decode(&later.encode()), Err(SnapshotError::Content { .. })));
}
