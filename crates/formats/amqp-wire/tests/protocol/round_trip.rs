//! Tests that decoding returns exactly what was encoded, no matter where the received bytes are split.

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::{BasicDeliver, QueueBind};
use highwater_amqp_wire::{
    Array, ChannelNumber, Command, CommandAssembler, Content, Decoded, Frame, FrameWriter, Properties,
    ShortString, Table, Value,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use crate::support::{BODY_BYTES_MAX, LIMITS, encode};

/// A value that owns its data.
#[derive(Debug, Clone)]
enum Owned {
    Flat(Value<'static>),
    LongString(Vec<u8>),
    ByteString(Vec<u8>),
    Array(Array),
    Table(Table),
}

impl Owned {
    fn value(&self) -> Value<'_> {
        match self {
            Self::Flat(value) => *value,
            Self::LongString(bytes) => Value::LongString(bytes),
            Self::ByteString(bytes) => Value::ByteString(bytes),
            Self::Array(array) => Value::Array(array.items()),
            Self::Table(table) => Value::Table(table.fields()),
        }
    }
}

fn table_of(fields: &[(String, Owned)]) -> Table {
    fields.iter().map(|(name, value)| (name, value.value())).collect()
}

fn values() -> impl Strategy<Value = Owned> {
    let flat = prop_oneof![
        any::<bool>().prop_map(Value::Bool),
        any::<i8>().prop_map(Value::I8),
        any::<u8>().prop_map(Value::U8),
        any::<i16>().prop_map(Value::I16),
        any::<u16>().prop_map(Value::U16),
        any::<i32>().prop_map(Value::I32),
        any::<u32>().prop_map(Value::U32),
        any::<i64>().prop_map(Value::I64),
        any::<f32>().prop_map(Value::F32),
        any::<f64>().prop_map(Value::F64),
        (any::<u8>(), any::<i32>()).prop_map(|(scale, digits)| Value::Decimal { scale, digits }),
        any::<u64>().prop_map(Value::Timestamp),
        Just(Value::Void),
    ];
    let leaf = prop_oneof![
        flat.prop_map(Owned::Flat),
        vec(any::<u8>(), 0..300).prop_map(Owned::LongString),
        vec(any::<u8>(), 0..300).prop_map(Owned::ByteString),
    ];
    leaf.prop_recursive(4, 30, 5, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..5).prop_map(|items| Owned::Array(items.iter().map(Owned::value).collect())),
            vec((".{0,20}", inner), 0..5).prop_map(|fields| Owned::Table(table_of(&fields))),
        ]
    })
}

fn tables() -> impl Strategy<Value = Table> {
    vec((".{0,20}", values()), 0..6).prop_map(|fields| table_of(&fields))
}

fn short_strings() -> impl Strategy<Value = Option<ShortString>> {
    option::of(vec(any::<u8>(), 0..=255).prop_map(|bytes| ShortString(bytes.into())))
}

fn properties() -> impl Strategy<Value = Properties> {
    let texts = proptest::array::uniform10(short_strings());
    let numbers = (any::<Option<u8>>(), any::<Option<u8>>(), any::<Option<u64>>());
    (texts, option::of(tables()), numbers).prop_map(|(texts, headers, (delivery_mode, priority, timestamp))| {
        let [content_type, content_encoding, correlation_id, reply_to, expiration, ..] = texts.clone();
        let [.., message_id, r#type, user_id, app_id, cluster_id] = texts;
        Properties {
            content_type,
            content_encoding,
            headers,
            delivery_mode,
            priority,
            correlation_id,
            reply_to,
            expiration,
            message_id,
            timestamp,
            r#type,
            user_id,
            app_id,
            cluster_id,
        }
    })
}

prop_compose! {
    fn deliveries()(
        consumer_tag in "[a-z]{0,255}",
        delivery_tag in any::<u64>(),
        redelivered in any::<bool>(),
        properties in properties(),
        body_bytes in 0_u32..40_000,
    ) -> Command {
        let method = BasicDeliver { consumer_tag, delivery_tag, redelivered, ..Default::default() }.into();
        let body = (0..body_bytes).map(|number| (number / 7) as u8).collect();
        joined(Command { method, content: Some(Box::new(Content { properties, body: vec![body] })) })
    }
}

prop_compose! {
    fn bindings()(queue in "[^\\x00]{0,60}", nowait in any::<bool>(), arguments in tables()) -> Command {
        Command { method: QueueBind { queue, nowait, arguments, ..Default::default() }.into(), content: None }
    }
}

/// Joins the parts of the body into one, because a received body can be split at different positions than the
/// sent one.
fn joined(mut command: Command) -> Command {
    if let Some(content) = &mut command.content {
        let body = Bytes::from(content.body.concat());
        content.body = if body.is_empty() { vec![] } else { vec![body] };
    }
    command
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn commands_arrive_as_they_were_sent(
        sent in vec(prop_oneof![deliveries(), bindings()], 1..5),
        frame_bytes_max in 4096..=LIMITS.frame_bytes_max,
        received_at_once in 1_usize..10_000,
    ) {
        let mut writer = FrameWriter::new(frame_bytes_max);
        sent.iter().for_each(|command| encode(&mut writer, ChannelNumber(1), command));
        let bytes = writer.take().concat();

        let mut assembler = CommandAssembler::new(BODY_BYTES_MAX);
        let mut received = BytesMut::new();
        let mut commands = Vec::new();
        for part in bytes.chunks(received_at_once) {
            received.extend_from_slice(part);
            while let Decoded::Frame(frame) = Frame::decode(&mut received, &LIMITS)? {
                commands.extend(assembler.push(frame)?.map(joined));
            }
        }
        prop_assert!(received.is_empty());
        prop_assert_eq!(commands, sent);
    }

    #[test]
    fn table_values_are_read_as_they_were_written(fields in vec((".{0,20}", values()), 0..6)) {
        let table = Table::decode(table_of(&fields).encoded().clone())?;
        let found: Vec<_> = table.fields().collect();
        let expected: Vec<_> = fields.iter().map(|(name, value)| (name.as_bytes(), value.value())).collect();
        prop_assert_eq!(found, expected);
    }
}
