//! Decodes frames and commands as a listener does.

use bytes::BytesMut;
use highwater_amqp_wire::{
    ChannelNumber, Command, CommandAssembler, DecodeError, Decoded, Frame, FrameLimits, FrameWriter,
};

pub(crate) const FRAME_BYTES_MAX: u32 = 8192;
pub(crate) const LIMITS: FrameLimits =
    FrameLimits { frame_bytes_max: FRAME_BYTES_MAX, channel_max: ChannelNumber(100) };
pub(crate) const BODY_BYTES_MAX: u64 = 1 << 20;

/// Decodes bytes that contain only complete commands of one channel.
pub(crate) fn commands(bytes: &[u8]) -> Result<Vec<Command>, DecodeError> {
    let mut received = BytesMut::from(bytes);
    let mut assembler = CommandAssembler::new(BODY_BYTES_MAX);
    let mut commands = Vec::new();
    while let Decoded::Frame(frame) = Frame::decode(&mut received, &LIMITS)? {
        commands.extend(assembler.push(frame)?);
    }
    assert!(received.is_empty(), "{} bytes are left", received.len());
    assert_eq!(assembler.missing_bytes(), 0);
    Ok(commands)
}

/// Encodes a command, as a server or client does.
pub(crate) fn encode(writer: &mut FrameWriter, channel: ChannelNumber, command: &Command) {
    match &command.content {
        Some(content) => writer.method_with_content(channel, command.method.clone(), content),
        None => writer.method(channel, command.method.clone()),
    }
}
