//! An error becomes a gRPC status and comes back. As unit tests, these would compile the generated code again.

use highwater_proto::v1::{ErrorDetail, LeaderHint};
use highwater_types::ErrorCode;
use highwater_types::limits::TOPIC_NAME_BYTES_MAX;
use tonic::{Code, Status};

#[test]
fn long_texts_are_truncated_to_fit_into_headers() {
    let name = "ä".repeat(1_000_000);
    let detail =
        ErrorDetail::new(ErrorCode::InvalidTopicName, format!("'{name}' is too long")).with_topic(name);
    let status = detail.into_status();
    assert!(status.message().len() <= 1024 && status.details().len() < 2048);
    let read = ErrorDetail::from_status(&status).unwrap();
    assert_eq!(read.error_code(), Some(ErrorCode::InvalidTopicName));
    assert!(read.message.ends_with('…') && read.topic.len() <= TOPIC_NAME_BYTES_MAX);
}

#[test]
fn an_error_survives_the_conversion_to_a_status() {
    let mut detail = ErrorDetail::new(ErrorCode::NotLeader, "node 1 does not lead it")
        .with_topic("orders")
        .with_partition(3);
    detail.metadata_version = 9;
    detail.leader = Some(LeaderHint { node_id: 2, address: "10.0.0.2:7400".to_owned() });
    let status = detail.clone().into_status();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(status.details(), detail.clone().into_status().details(), "one error, one form");
    assert_eq!(ErrorDetail::from_status(&status), Some(detail));
}

#[test]
fn every_code_survives_its_status_and_has_a_canonical_code() {
    for &code in ErrorCode::ALL {
        let status = ErrorDetail::new(code, "why").into_status();
        assert_ne!(status.code(), Code::Unknown, "{code}");
        let detail = ErrorDetail::from_status(&status).expect("our own status");
        assert_eq!(detail.error_code(), Some(code));
        assert_eq!(detail.retriable, code.is_retriable());
    }
}

#[test]
fn a_status_from_elsewhere_has_no_error_detail() {
    assert_eq!(ErrorDetail::from_status(&Status::unavailable("connection refused")), None);
}
