//! Fuzz target for frames sent by AMQP clients.

use std::collections::HashMap;

use bytes::BytesMut;
use highwater_amqp_wire::methods::{BasicConsume, BasicPublish, ConnectionStartOk, QueueDeclare};
use highwater_amqp_wire::{
    Array, ChannelNumber, Command, CommandAssembler, Content, Decoded, Frame, FrameLimits, FrameWriter,
    Properties, Table, Value,
};

const LIMITS: FrameLimits = FrameLimits { frame_bytes_max: 4096, channel_max: ChannelNumber(8) };
const BODY_BYTES_MAX: u64 = 1 << 20;

/// Decodes all frames of a connection, as the listener does. If a decoded command is encoded and decoded again,
/// the result must be the same.
pub fn amqp_connection(input: &[u8]) {
    for command in decode(input) {
        let mut writer = FrameWriter::new(LIMITS.frame_bytes_max);
        match &command.content {
            Some(content) => writer.method_with_content(ChannelNumber(1), command.method.clone(), content),
            None => writer.method(ChannelNumber(1), command.method.clone()),
        }
        let decoded = decode(&writer.take().concat());
        // Compare the debug output, because tables can contain NaN, which is not equal to itself.
        assert_eq!(format!("{decoded:?}"), format!("{:?}", [joined(command)]));
    }
}

fn decode(bytes: &[u8]) -> Vec<Command> {
    let mut received = BytesMut::from(bytes);
    let mut channels = HashMap::new();
    let mut commands = Vec::new();
    while let Ok(Decoded::Frame(frame)) = Frame::decode(&mut received, &LIMITS) {
        let assembler = channels.entry(frame.channel).or_insert_with(|| CommandAssembler::new(BODY_BYTES_MAX));
        let Ok(command) = assembler.push(frame) else { break };
        commands.extend(command.map(joined));
    }
    commands
}

/// Joins the parts of a message's body.
fn joined(mut command: Command) -> Command {
    if let Some(content) = &mut command.content {
        content.body = vec![content.body.concat().into()];
    }
    command
}

/// Returns connections with methods, nested tables and a message in several frames.
pub fn connection_seeds() -> Vec<Vec<u8>> {
    let array: Array = [Value::I32(1), Value::LongString(b"two"), Value::Void].into_iter().collect();
    let inner: Table =
        [("array", Value::Array(array.items())), ("float", Value::F64(1.5))].into_iter().collect();
    let fields =
        [("table", Value::Table(inner.fields())), ("x-max-length", Value::I64(1)), ("t", Value::Bool(true))];
    let table: Table = fields.into_iter().collect();
    let properties = Properties {
        content_type: Some("text/plain".into()),
        headers: Some(table.clone()),
        delivery_mode: Some(2),
        timestamp: Some(1),
        ..Default::default()
    };
    let content = Content { properties, body: vec![vec![7; 5000].into()] };
    let start =
        ConnectionStartOk { client_properties: table.clone(), mechanism: "PLAIN".into(), ..Default::default() };
    let declare = QueueDeclare { queue: "queue".into(), durable: true, arguments: table, ..Default::default() };

    let mut login = FrameWriter::new(LIMITS.frame_bytes_max);
    login.heartbeat();
    login.method(ChannelNumber::CONNECTION, start);
    let mut messages = FrameWriter::new(LIMITS.frame_bytes_max);
    messages.method(ChannelNumber(1), declare);
    messages.method_with_content(ChannelNumber(1), BasicPublish::default(), &content);
    messages.method(ChannelNumber(2), BasicConsume::default());
    [login, messages].map(|mut writer| writer.take().concat()).to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_are_complete_commands() {
        let commands: Vec<usize> = connection_seeds().iter().map(|seed| decode(seed).len()).collect();
        assert_eq!(commands, [1, 3]);
    }
}
