//! The wire protocol of AMQP 0-9-1, with RabbitMQ's extensions.
//!
//! ```text
//! bytes ─▶ Frame::decode ─▶ CommandAssembler, one per channel ─▶ Command ─▶ server ─▶ FrameWriter ─▶ chunks
//! ```
//!
//! The crate only encodes and decodes. It performs no I/O and knows nothing about exchanges or queues.
//!
//! Invariants:
//! - Decoding never panics. Memory use is proportional to the received bytes, regardless of the lengths in them.
//! - Message bodies are slices of the received frames, and field tables stay encoded. Both keep the receive buffer
//!   alive. Names in methods are copied, so that they can be stored without keeping the buffer alive.
//! - Short strings are truncated to the protocol's maximum of 255 bytes when they are encoded.

mod command_assembler;
mod cursor;
mod decode_error;
mod field;
mod frame;
mod frame_writer;
mod method;
pub mod methods;
mod name_text;
mod properties;
mod protocol_header;
mod reply_code;
mod table;

pub use command_assembler::{Command, CommandAssembler, Content};
pub use decode_error::{DecodeError, Malformed};
pub use field::{Secret, ShortString};
pub use frame::{ChannelNumber, Decoded, Frame, FrameKind, FrameLimits};
pub use frame_writer::FrameWriter;
pub use method::MethodId;
pub use methods::Method;
pub use name_text::{name_of_text, text_of_name};
pub use properties::Properties;
pub use protocol_header::{PROTOCOL_HEADER, UnsupportedProtocol, take_protocol_header};
pub use reply_code::ReplyCode;
pub use table::{Array, Fields, Items, Table, Value};
