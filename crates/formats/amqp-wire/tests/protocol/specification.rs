//! Compares the encoding with byte-exact examples, based on the AMQP 0-9-1 specification and RabbitMQ's errata.

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::{BasicAck, BasicDeliver, BasicPublish, ConnectionClose, QueueDeclare};
use highwater_amqp_wire::{
    Array, ChannelNumber, Command, Content, Decoded, Frame, FrameKind, FrameWriter, Method, Properties,
    ReplyCode, Table, UnsupportedProtocol, Value, take_protocol_header,
};

use crate::support::{FRAME_BYTES_MAX, LIMITS, commands, encode};

/// Checks that a command is encoded to these bytes and decoded from them.
fn check(channel: u16, command: Command, bytes: &[u8]) {
    let mut writer = FrameWriter::new(FRAME_BYTES_MAX);
    encode(&mut writer, ChannelNumber(channel), &command);
    assert_eq!(Bytes::from(writer.take().concat()), bytes);
    assert_eq!(commands(bytes), Ok(vec![command]));
}

fn check_method(channel: u16, method: impl Into<Method>, bytes: &[u8]) {
    check(channel, Command { method: method.into(), content: None }, bytes);
}

#[test]
fn a_method_frame_has_a_header_and_an_end() {
    let bytes = [
        &[1, 0, 7, 0, 0, 0, 13][..], // Type, channel and size.
        &[0, 60, 0, 80],             // basic.ack
        &[0, 0, 0, 0, 0, 0, 1, 2, 1],
        &[0xce],
    ];
    check_method(7, BasicAck { delivery_tag: 258, multiple: true }, &bytes.concat());
}

#[test]
fn consecutive_bits_share_an_octet() {
    let declare = QueueDeclare {
        queue: "hello".into(),
        durable: true,
        auto_delete: true,
        arguments: [("x-max-length", Value::I32(5))].into_iter().collect(),
        ..Default::default()
    };
    let bytes = [
        &[1, 0, 1, 0, 0, 0, 35][..],
        &[0, 50, 0, 10],
        &[0, 0],
        b"\x05hello",
        &[0b0_1010],
        b"\0\0\0\x12\x0cx-max-lengthI\0\0\0\x05",
        &[0xce],
    ];
    check_method(1, declare, &bytes.concat());
}

#[test]
fn a_message_is_a_method_a_header_and_a_body() {
    let publish = BasicPublish { routing_key: "hello".into(), ..Default::default() };
    let properties = Properties { delivery_mode: Some(2), message_id: Some("m1".into()), ..Default::default() };
    let content = Content { properties, body: vec!["Hi!".into()] };
    let bytes = [
        &[1, 0, 1, 0, 0, 0, 14, 0, 60, 0, 40, 0, 0, 0][..],
        b"\x05hello\0\xce",
        &[2, 0, 1, 0, 0, 0, 18, 0, 60, 0, 0],
        &[0, 0, 0, 0, 0, 0, 0, 3],
        &[0b0001_0000, 0b1000_0000], // The flags of delivery-mode and message-id.
        b"\x02\x02m1\xce",
        &[3, 0, 1, 0, 0, 0, 3],
        b"Hi!\xce",
    ];
    check(1, Command { method: publish.into(), content: Some(Box::new(content)) }, &bytes.concat());
}

#[test]
fn an_empty_message_has_no_body_frame() {
    let deliver = BasicDeliver { consumer_tag: "c".into(), delivery_tag: 1, ..Default::default() };
    let bytes = [
        &[1, 0, 1, 0, 0, 0, 17, 0, 60, 0, 60][..],
        b"\x01c\0\0\0\0\0\0\0\x01\0\0\0\xce",
        &[2, 0, 1, 0, 0, 0, 14, 0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xce],
    ];
    check(1, Command { method: deliver.into(), content: Some(Box::default()) }, &bytes.concat());
}

#[test]
fn a_heartbeat_is_an_empty_frame_on_channel_0() {
    let mut writer = FrameWriter::new(FRAME_BYTES_MAX);
    writer.heartbeat();
    let bytes = writer.take().concat();
    assert_eq!(bytes, [8, 0, 0, 0, 0, 0, 0, 0xce]);
    let heartbeat =
        Frame { kind: FrameKind::Heartbeat, channel: ChannelNumber::CONNECTION, payload: Bytes::new() };
    assert_eq!(Frame::decode(&mut BytesMut::from(&bytes[..]), &LIMITS), Ok(Decoded::Frame(heartbeat)));
    assert_eq!(commands(&bytes), Ok(vec![]), "a heartbeat is no command");
}

#[test]
fn table_values_have_the_type_tags_of_rabbitmq() {
    let inner: Table = [("n", Value::Void)].into_iter().collect();
    let array: Array = [Value::Bool(false), Value::U8(3)].into_iter().collect();
    let values: [(&[u8], Value<'_>); 17] = [
        (b"t\x01", Value::Bool(true)),
        (b"b\xff", Value::I8(-1)),
        (b"B\xff", Value::U8(255)),
        (b"s\xff\xfe", Value::I16(-2)),
        (b"u\xff\xfe", Value::U16(65534)),
        (b"I\xff\xff\xff\xfd", Value::I32(-3)),
        (b"i\xff\xff\xff\xfd", Value::U32(u32::MAX - 2)),
        (b"l\xff\xff\xff\xff\xff\xff\xff\xfc", Value::I64(-4)),
        (b"f\x3f\xc0\0\0", Value::F32(1.5)),
        (b"d\x3f\xf8\0\0\0\0\0\0", Value::F64(1.5)),
        (b"D\x02\0\0\0\x7b", Value::Decimal { scale: 2, digits: 123 }),
        (b"S\0\0\0\x02hi", Value::LongString(b"hi")),
        (b"x\0\0\0\x02\0\xff", Value::ByteString(b"\0\xff")),
        (b"T\0\0\0\0\0\0\0\x05", Value::Timestamp(5)),
        (b"A\0\0\0\x04t\0B\x03", Value::Array(array.items())),
        (b"F\0\0\0\x03\x01nV", Value::Table(inner.fields())),
        (b"V", Value::Void),
    ];
    for (bytes, value) in values {
        let table: Table = [("k", value)].into_iter().collect();
        assert_eq!(table.encoded(), &[b"\x01k", bytes].concat());
        assert_eq!(Table::decode(table.encoded().clone()).unwrap().get("k"), Some(value));
    }
    // Some clients use this tag for the same type as `l`.
    let upper = Table::decode(Bytes::from_static(b"\x01kL\xff\xff\xff\xff\xff\xff\xff\xfc"));
    assert_eq!(upper.unwrap().get("k"), Some(Value::I64(-4)));
}

#[test]
fn clients_with_another_protocol_are_recognized_by_their_first_bytes() {
    let take = |bytes: &[u8]| take_protocol_header(&mut BytesMut::from(bytes));
    assert_eq!(take(b"AMQP\0\0\x09\x01"), Ok(true));
    assert_eq!(take(b"AMQP\x01\x01\0\x09"), Ok(true), "AMQP 0-9");
    assert_eq!(take(b"AMQP\0\0\x09"), Ok(false));
    let version_1_0 = UnsupportedProtocol::OtherVersion { major: 1, minor: 0, revision: 0 };
    assert_eq!(take(b"AMQP\0\x01\0\0"), Err(version_1_0));
    assert_eq!(take(b"AMQP\x03\x01\0\0"), Err(version_1_0));
    assert_eq!(take(b"GET"), Err(UnsupportedProtocol::NotAmqp));
}

#[test]
fn an_error_is_reported_with_its_code_and_name() {
    let code = ReplyCode::NotFound;
    assert_eq!((code.code(), code.closes_connection()), (404, false));
    assert!(ReplyCode::FrameError.closes_connection());
    let text = code.text(&format!("no queue '{}' in vhost '/'", "ü".repeat(200)));
    let close = ConnectionClose { reply_code: code.code(), reply_text: text.clone(), ..Default::default() };
    let mut writer = FrameWriter::new(FRAME_BYTES_MAX);
    writer.method(ChannelNumber::CONNECTION, close);
    let decoded = commands(&writer.take().concat()).unwrap();
    let [Command { method: Method::ConnectionClose(close), .. }] = &decoded[..] else { panic!("{decoded:?}") };
    assert!(close.reply_text.starts_with("NOT_FOUND - no queue 'ü"));
    // The text is truncated to at most 255 bytes, but never in the middle of a character.
    assert_eq!(close.reply_text.len(), 254);
    assert!(text.starts_with(&close.reply_text));
}
