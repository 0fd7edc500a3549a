//! The protocol header: the first eight bytes that a client sends.
//!
//! ```text
//! 0       4    5       6       7          8
//! │ "AMQP" │ 0  │ major │ minor │ revision │
//! ```

use bytes::{Buf as _, BytesMut};

/// The header of AMQP 0-9-1. If a client requests another version, the server replies with this header and
/// closes the connection.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\x00\x00\x09\x01";
/// The header of AMQP 0-9, which some old clients send. They work with 0-9-1 too.
const VERSION_0_9: [u8; 8] = *b"AMQP\x01\x01\x00\x09";
const NAME: &[u8] = b"AMQP";

/// The client speaks another protocol or another version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnsupportedProtocol {
    /// Another version of AMQP.
    #[error("the client speaks AMQP {major}.{minor}.{revision}, but this port only supports AMQP 0-9-1")]
    OtherVersion {
        /// Major version.
        major: u8,
        /// Minor version.
        minor: u8,
        /// Revision.
        revision: u8,
    },
    /// The first bytes are not those of AMQP.
    #[error("the client does not speak AMQP")]
    NotAmqp,
}

/// Takes the protocol header from the start of the received bytes. Returns `false` if it is not complete yet.
///
/// # Errors
/// Returns an error as soon as the bytes cannot be the header of a supported version.
pub fn take_protocol_header(received: &mut BytesMut) -> Result<bool, UnsupportedProtocol> {
    if !received.iter().zip(NAME).all(|(found, expected)| found == expected) {
        return Err(UnsupportedProtocol::NotAmqp);
    }
    let Some(header) = received.first_chunk::<8>() else { return Ok(false) };
    if ![PROTOCOL_HEADER, VERSION_0_9].contains(header) {
        let [.., major, minor, revision] = *header;
        return Err(UnsupportedProtocol::OtherVersion { major, minor, revision });
    }
    received.advance(PROTOCOL_HEADER.len());
    Ok(true)
}
