//! Compares the encoding with that of two Python clients. `tests/golden/README.md` explains how their output
//! was recorded.

use std::collections::HashMap;

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::BasicPublish;
use highwater_amqp_wire::{
    Command, CommandAssembler, Content, Decoded, Frame, FrameWriter, Method, Table, Value, take_protocol_header,
};

use crate::support::{BODY_BYTES_MAX, FRAME_BYTES_MAX, LIMITS, encode};

const METHODS: &str = include_str!("../golden/methods.txt");
const PIKA: &[u8] = include_bytes!("../golden/pika.bin");
const PY_AMQP: &[u8] = include_bytes!("../golden/py-amqp.bin");

fn from_hex(hex: &str) -> Bytes {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn every_method_is_encoded_as_by_pika() {
    for line in METHODS.lines() {
        let (hex, expected) = line.split_once(' ').unwrap();
        let payload = from_hex(hex);
        let method = Method::decode(&payload).unwrap_or_else(|error| panic!("{expected}: {error}"));
        let name = expected.split(' ').next().unwrap();
        assert_eq!(format!("{method:?}"), format!("{name}({expected})"));

        let mut writer = FrameWriter::new(FRAME_BYTES_MAX);
        writer.method(Default::default(), method);
        let mut frame = BytesMut::from(&writer.take().concat()[..]);
        let Ok(Decoded::Frame(frame)) = Frame::decode(&mut frame, &LIMITS) else { panic!("{expected}") };
        assert_eq!(frame.payload, payload, "{expected}");
    }
}

/// Decodes all bytes that a client sent, and checks that the commands are encoded to the same bytes.
fn replay(sent: &[u8]) -> Vec<Command> {
    let mut received = BytesMut::from(sent);
    assert_eq!(take_protocol_header(&mut received), Ok(true));
    let expected = received.clone();
    let mut channels = HashMap::new();
    let mut writer = FrameWriter::new(FRAME_BYTES_MAX);
    let mut commands = Vec::new();
    while let Decoded::Frame(frame) = Frame::decode(&mut received, &LIMITS).unwrap() {
        let channel = frame.channel;
        let assembler = channels.entry(channel).or_insert_with(|| CommandAssembler::new(BODY_BYTES_MAX));
        if let Some(command) = assembler.push(frame).unwrap() {
            encode(&mut writer, channel, &command);
            commands.push(command);
        }
    }
    assert!(received.is_empty());
    assert_eq!(writer.size(), expected.len());
    assert!(writer.take().concat() == expected, "the encoded commands differ from what the client sent");
    commands
}

/// Returns the published messages.
fn published(commands: &[Command]) -> Vec<(&BasicPublish, &Content)> {
    let mut messages = Vec::new();
    for command in commands {
        if let (Method::BasicPublish(publish), Some(content)) = (&command.method, &command.content) {
            messages.push((publish, content.as_ref()));
        }
    }
    messages
}

/// Checks the values that both clients send in the headers of a message.
fn check_headers(headers: &Table) {
    assert_eq!(headers.get("bool"), Some(Value::Bool(true)));
    assert_eq!(headers.get("int").unwrap().as_integer(), Some(-1));
    assert_eq!(headers.get("long").unwrap().as_integer(), Some(1 << 40));
    assert_eq!(headers.get("float"), Some(Value::F64(1.5)));
    assert_eq!(headers.get("decimal"), Some(Value::Decimal { scale: 2, digits: -125 }));
    assert_eq!(headers.get("text").unwrap().as_str(), Some("größer"));
    assert_eq!(headers.get("time"), Some(Value::Timestamp(1_577_934_245)));
    assert_eq!(headers.get("void"), Some(Value::Void));
    assert_eq!(headers.get("missing"), None);
    let Some(Value::Table(table)) = headers.get("table") else { panic!("{headers:?}") };
    let Some(Value::Table(inner)) = table.get("inner") else { panic!("{headers:?}") };
    assert_eq!(inner.get("deep").unwrap().as_integer(), Some(1));
    let Some(Value::Array(mut items)) = headers.get("array") else { panic!("{headers:?}") };
    assert_eq!(items.next().unwrap().as_integer(), Some(1));
    assert_eq!(items.next().unwrap().as_str(), Some("two"));
    let Some(Value::Array(last)) = items.next() else { panic!("{headers:?}") };
    assert_eq!(last.collect::<Vec<_>>(), [Value::Void]);
    assert_eq!(items.next(), None);
}

#[test]
fn a_connection_of_pika_is_understood_and_encoded_to_the_same_bytes() {
    let commands = replay(PIKA);
    let messages = published(&commands);
    let [(first, content), (_, empty), (_, large)] = messages[..] else {
        panic!("{} messages", messages.len())
    };
    assert_eq!((&*first.exchange, &*first.routing_key, first.mandatory), ("exchange", "key.1", true));
    assert_eq!(content.body, ["hello"]);
    let properties = &content.properties;
    check_headers(properties.headers.as_ref().unwrap());
    assert_eq!((properties.delivery_mode, properties.priority), (Some(2), Some(5)));
    assert_eq!(properties.expiration, Some("1000".into()));
    assert_eq!(properties.timestamp, Some(1_600_000_000));
    assert_eq!(properties.cluster_id, Some("cluster".into()));
    assert!(empty.body.is_empty());
    assert_eq!(large.body.len(), 2, "a slice for each body frame");
    assert_eq!(large.body.concat(), (0..=255).collect::<Vec<u8>>().repeat(40));
}

#[test]
fn a_connection_of_py_amqp_is_understood_and_encoded_to_the_same_bytes() {
    let commands = replay(PY_AMQP);
    let messages = published(&commands);
    let [(_, content), (_, large)] = messages[..] else { panic!("{} messages", messages.len()) };
    check_headers(content.properties.headers.as_ref().unwrap());
    assert_eq!(content.properties.content_type, Some("application/json".into()));
    assert_eq!(large.body.concat(), [0; 10_000]);
}
