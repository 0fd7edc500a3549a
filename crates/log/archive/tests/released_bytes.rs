//! Pins the bytes that nodes of different releases exchange, in calls and in the logs of partitions.

use std::time::Duration;

use bytes::Bytes;
use highwater_archive::{
    Answer as _, Bounds, Call, Generation, ManifestChange, ManifestVersion, PointKind, PointRequest,
    ReturnCall, Step, StepAnswer, StepCall,
};
use highwater_types::{MetadataVersion, Offset, PointNumber, TimestampMs};

#[test]
fn calls_have_their_released_bytes() {
    let metadata_version = MetadataVersion(7);
    let step = |step| Call::Step(StepCall { step, metadata_version, partitions: Vec::new() });
    let confirm = ReturnCall { partitions: Vec::new(), metadata_version, wants_checkpoint: true };
    let calls: [(Call, &'static [u8]); 5] = [
        (step(Step::Pause(Duration::from_millis(500))), b"\x0a\x07\x08\x05\x18\x07\x28\xf4\x03"),
        (step(Step::Capture(PointNumber(3))), b"\x0a\x06\x08\x04\x10\x03\x18\x07"),
        (Call::Report, b"\x12\x00"),
        (Call::WantPoint(PointRequest { since: None, kind: PointKind::Full }), b"\x1a\x02\x10\x01"),
        (Call::ConfirmReturn(confirm), b"\xa2\x01\x04\x10\x07\x18\x01"),
    ];
    for (call, bytes) in calls {
        assert_eq!(call.encode(), Bytes::from_static(bytes), "{call:?}");
        assert_eq!(Call::decode(Bytes::from_static(bytes)), Ok(call));
    }
}

#[test]
fn answers_have_their_released_bytes() {
    assert_eq!(TimestampMs(9).encode(), Bytes::from_static(b"\x22\x00\x28\x09"));
    assert_eq!(MetadataVersion(9).encode(), Bytes::from_static(b"\x22\x00\x30\x09"));
    let busy = StepAnswer { is_busy: true, has_uploaded: true, ..StepAnswer::default() };
    assert_eq!(busy.encode(), Bytes::from_static(b"\x10\x01\x22\x00\x48\x01"));
}

#[test]
fn a_change_of_a_manifest_has_its_released_bytes() {
    let bounds = Bounds {
        is_open: true,
        generation: Generation(2),
        first: Offset(3),
        start: Offset(4),
        local_start: Offset(5),
        end: Offset(6),
        clean_below: Offset(7),
        restored_end: Offset(8),
        has_returned: true,
        ..Bounds::default()
    };
    let change =
        ManifestChange { version: ManifestVersion(1), bounds, removed: vec![Offset(9)], added: Vec::new() };
    let bytes: &[u8] =
        b"\x08\x01\x12\x13\x08\x01\x10\x02\x18\x03\x20\x04\x28\x05\x30\x06\x38\x07\x40\x08\xa0\x01\x01\x1a\x01\x09";
    assert_eq!(change.encode(), bytes);
    assert_eq!(ManifestChange::decode(bytes), Ok(change));
}

#[test]
fn a_call_that_this_build_does_not_know_is_an_error() {
    let calls: [(&str, &'static [u8]); 4] = [
        ("no action", b""),
        ("an unknown step", b"\x0a\x02\x08\x08"),
        ("a partition without an id", b"\x0a\x02\x22\x00"),
        ("a restore without a point", b"\x22\x00"),
    ];
    for (fault, bytes) in calls {
        assert!(Call::decode(Bytes::from_static(bytes)).is_err(), "{fault}");
    }
}
