//! Kafka's wire protocol: requests and responses in every supported version.
//!
//! ```text
//! frame ─▶ RequestHeader ─▶ Request::read ─▶ server ─▶ Frame::response ─▶ chunks for a vectored write
//! ```
//!
//! The crate only encodes and decodes. It performs no I/O and knows nothing about topics or groups.
//!
//! Invariants:
//! - Decoding never panics. Memory use is proportional to the size of the frame, regardless of the counts and
//!   lengths in the frame.
//! - Record batches are never copied: a request contains slices of the frame, and a response contains the
//!   slices that the server passes in.

pub mod acl_codes;
mod error_code;
mod frame;
mod message;
pub mod messages;
mod primitives;
mod reader;
mod records;
mod supported_versions;
mod writer;

pub use error_code::ErrorCode;
pub use frame::{Frame, RequestHeader};
pub use message::{Message, Version};
pub use reader::{DecodeError, Reader};
pub use records::Records;
pub use supported_versions::{Api, Request};
pub use writer::Writer;
