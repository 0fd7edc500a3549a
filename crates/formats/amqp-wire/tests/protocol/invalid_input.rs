//! Tests truncated, oversized and misplaced input from clients.

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::{BasicPublish, QueuePurge};
use highwater_amqp_wire::{
    ChannelNumber, CommandAssembler, Content, DecodeError, Decoded, Frame, FrameKind, FrameWriter, Malformed,
    Method, Properties, ReplyCode, Table,
};

use crate::support::{BODY_BYTES_MAX, FRAME_BYTES_MAX, LIMITS, commands};

const CHANNEL: ChannelNumber = ChannelNumber(1);

fn frame(kind: u8, channel: u8, payload: &[u8]) -> Vec<u8> {
    let size = (payload.len() as u32).to_be_bytes();
    [&[kind, 0, channel], &size[..], payload, &[0xce]].concat()
}

/// Returns the frames of a message with a body of 5 bytes.
fn publish() -> [Vec<u8>; 3] {
    let header = b"\0\x3c\0\0\0\0\0\0\0\0\0\x05\0\0";
    [frame(1, 1, b"\0\x3c\0\x28\0\0\0\x03key\0"), frame(2, 1, header), frame(3, 1, b"hello")]
}

fn error(frames: &[Vec<u8>]) -> DecodeError {
    commands(&frames.concat()).unwrap_err()
}

#[test]
fn a_frame_is_complete_only_with_its_last_byte() {
    let [method, ..] = publish();
    for end in 0..method.len() {
        let mut received = BytesMut::from(&method[..end]);
        let Ok(Decoded::Incomplete { missing }) = Frame::decode(&mut received, &LIMITS) else {
            panic!("{end}")
        };
        let expected = if end < 7 { 8 - end } else { method.len() - end };
        assert_eq!((missing, received.len()), (expected, end));
    }
}

#[test]
fn frames_beyond_the_negotiated_limits_are_rejected_by_their_header() {
    let header = |kind, channel: u16, bytes: u32| {
        let mut received =
            BytesMut::from(&[&[kind], &channel.to_be_bytes()[..], &bytes.to_be_bytes()].concat()[..]);
        Frame::decode(&mut received, &LIMITS).map_err(|error| error.reply_code())
    };
    // Some clients forget that the maximum includes the 8 bytes around the payload.
    assert!(header(3, 1, FRAME_BYTES_MAX).is_ok());
    assert_eq!(header(3, 1, FRAME_BYTES_MAX + 1), Err(ReplyCode::FrameError));
    assert_eq!(header(3, 1, u32::MAX), Err(ReplyCode::FrameError));
    assert!(header(1, 100, 4).is_ok());
    assert_eq!(header(1, 101, 4), Err(ReplyCode::NotAllowed));
    assert_eq!(header(0, 1, 4), Err(ReplyCode::FrameError));
}

#[test]
fn a_frame_with_a_wrong_end_is_rejected() {
    let [mut method, ..] = publish();
    *method.last_mut().unwrap() = 0;
    assert_eq!(error(&[method]), DecodeError::InvalidFrameEnd { found: 0 });
}

#[test]
fn frames_in_the_wrong_order_close_the_connection() {
    let [method, header, body] = publish();
    let unexpected = |frames: &[Vec<u8>]| assert_eq!(error(frames).reply_code(), ReplyCode::UnexpectedFrame);
    unexpected(std::slice::from_ref(&header));
    unexpected(std::slice::from_ref(&body));
    unexpected(&[method.clone(), body.clone()]);
    unexpected(&[method.clone(), method.clone()]);
    unexpected(&[method.clone(), header.clone(), method.clone()]);
    unexpected(&[method.clone(), header, body.clone(), body]);
    // A header of another class, and a heartbeat on a channel.
    unexpected(&[method, frame(2, 1, b"\x04\xd2\0\0\0\0\0\0\0\0\0\x05\0\0")]);
    unexpected(&[frame(8, 1, b"")]);
}

#[test]
fn a_body_longer_than_announced_is_rejected() {
    let [method, header, _] = publish();
    let long = frame(3, 1, b"hello!");
    assert_eq!(error(&[method, header, long]), DecodeError::BodyTooLong { bytes: 6, missing: 5 });
}

#[test]
fn a_message_that_is_too_large_closes_only_the_channel() {
    let [method, ..] = publish();
    let header = [b"\0\x3c\0\0", &(BODY_BYTES_MAX + 1).to_be_bytes()[..], b"\0\0"].concat();
    let found = error(&[method, frame(2, 1, &header)]);
    assert_eq!(found.reply_code(), ReplyCode::PreconditionFailed);
    assert!(!found.reply_code().closes_connection());
    assert_eq!(found.method().unwrap().to_string(), "basic.publish");
}

#[test]
fn methods_with_invalid_arguments_name_the_method_and_the_reason() {
    let unknown = error(&[frame(1, 1, b"\0\x3c\0\x63")]);
    assert_eq!(unknown.to_string(), "unknown method 60.99");
    let reason = |payload: &[u8]| error(&[frame(1, 1, payload)]).to_string();
    let prefix = "the arguments of queue.purge are not valid: ";
    assert_eq!(reason(b"\0\x32\0\x1e\0\0\x05abc"), format!("{prefix}5 bytes expected, but only 3 are left"));
    assert_eq!(reason(b"\0\x32\0\x1e\0\0\x01a\0\0"), format!("{prefix}1 bytes follow the last value"));
}

#[test]
fn deeply_nested_tables_are_rejected() {
    let nested = |levels: usize| {
        let array = |inner: Vec<u8>, _| [b"A", &(inner.len() as u32).to_be_bytes()[..], &inner].concat();
        Table::decode([b"\x01k".to_vec(), (0..levels).fold(Vec::new(), array)].concat().into())
    };
    assert!(nested(64).is_ok());
    assert_eq!(nested(65), Err(Malformed::NestedTooDeep { max: 64 }));
    assert_eq!(nested(10_000), Err(Malformed::NestedTooDeep { max: 64 }));
}

#[test]
fn lengths_beyond_the_end_of_a_table_are_rejected() {
    for value in [&b"S\xff\xff\xff\xff"[..], b"F\0\0\0\x01", b"A\0\0\0\x01\x00", b"I\0\0", b"q"] {
        assert!(Table::decode([b"\x01k", value].concat().into()).is_err(), "{value:?}");
    }
    assert!(Table::decode(Bytes::from_static(b"\x05k")).is_err());
}

#[test]
fn unknown_properties_are_rejected() {
    assert!(Properties::decode(&Bytes::from_static(b"\0\0")).is_ok());
    let found = Properties::decode(&Bytes::from_static(b"\0\x01\0\0"));
    assert_eq!(found, Err(Malformed::UnknownProperties { flags: 1 }));
}

/// If tiny frames were not joined, each one would use memory for a slice and keep its receive buffer alive.
#[test]
fn a_body_in_many_tiny_frames_is_joined() {
    let mut assembler = CommandAssembler::new(BODY_BYTES_MAX);
    let mut push = |kind, payload: Vec<u8>| {
        assembler.push(Frame { kind, channel: CHANNEL, payload: payload.into() }).unwrap()
    };
    let body: Vec<u8> = (0..20_000).map(|number| number as u8).collect();
    push(FrameKind::Method, b"\0\x3c\0\x28\0\0\0\x03key\0".to_vec());
    push(FrameKind::Header, [b"\0\x3c\0\0", &20_000_u64.to_be_bytes()[..], b"\0\0"].concat());
    push(FrameKind::Body, body[..10_000].to_vec());
    for byte in &body[10_000..19_999] {
        assert_eq!(push(FrameKind::Body, vec![*byte]), None);
        assert_eq!(push(FrameKind::Body, vec![]), None);
    }
    let content = push(FrameKind::Body, body[19_999..].to_vec()).unwrap().content.unwrap();
    assert_eq!(content.body.len(), 2);
    assert_eq!(content.body.concat(), body);
}

#[test]
fn large_bodies_are_never_copied() {
    let body = Bytes::from(vec![7; 100_000]);
    let content = Content { body: vec![body.clone()], ..Default::default() };
    let mut writer = FrameWriter::new(FRAME_BYTES_MAX);
    writer.method_with_content(CHANNEL, BasicPublish::default(), &content);
    writer.method(CHANNEL, Method::from(QueuePurge::default()));
    let size = writer.size();
    let chunks = writer.take();
    assert_eq!((chunks.iter().map(Bytes::len).sum::<usize>(), writer.size()), (size, 0));
    let is_shared = |chunk: &&Bytes| body.as_ptr_range().contains(&chunk.as_ptr());
    assert_eq!(chunks.iter().filter(is_shared).map(Bytes::len).sum::<usize>(), body.len());

    let received = Bytes::from(chunks.concat());
    let decoded = commands(&received).unwrap();
    assert_eq!(decoded[0].content.as_ref().unwrap().body.concat(), body);
}
