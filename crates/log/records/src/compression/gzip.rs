//! Decompresses gzip data with multiple members. RFC 1952 allows such data, and Kafka's clients can read it.
//!
//! The number of members is limited, because each one needs a new decoder. Otherwise, a batch of empty members
//! could keep the decoder busy for seconds without ever reaching the limit on the decompressed size.

use std::io::{self, Read};

use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use flate2::bufread::GzDecoder;

/// Maximum number of members per batch. Writers that start a new member every 64 KiB need about 1030 members
/// for the largest batch.
const MEMBERS_MAX: usize = 4096;

/// Decompresses all members in sequence.
pub(super) struct Members {
    decoder: GzDecoder<Reader<Bytes>>,
    members: usize,
}

impl Members {
    pub(super) fn new(compressed: Bytes) -> Self {
        Self { decoder: GzDecoder::new(compressed.reader()), members: 1 }
    }
}

impl Read for Members {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let len = self.decoder.read(out)?;
            if len > 0 || out.is_empty() || !self.decoder.get_ref().get_ref().has_remaining() {
                return Ok(len);
            }
            if self.members == MEMBERS_MAX {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("more than {MEMBERS_MAX} members"),
                ));
            }
            let rest = self.decoder.get_ref().get_ref().clone();
            self.decoder = GzDecoder::new(rest.reader());
            self.members += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::Compression;
    use crate::compression::{compress, decompress};

    fn member(content: &[u8]) -> Vec<u8> {
        compress(Compression::Gzip, content).expect("compresses")
    }

    #[test]
    fn several_members_are_read_up_to_the_limit() {
        let mut data = member(b"").repeat(MEMBERS_MAX - 2);
        data.extend(member(b"first "));
        data.extend(member(b"second"));
        let records = decompress(Compression::Gzip, Bytes::from(data), 100).expect("within the limit");
        assert_eq!(&records[..], b"first second");
    }

    #[test]
    fn too_many_empty_members_are_refused() {
        let flood = Bytes::from(member(b"").repeat(MEMBERS_MAX + 1));
        let error = decompress(Compression::Gzip, flood, 100).expect_err("too many members");
        assert!(error.to_string().contains("more than 4096 members"), "{error}");
    }

    #[test]
    fn other_bytes_after_the_last_member_are_refused() {
        let mut data = member(b"records");
        data.extend(b"no gzip header");
        assert!(decompress(Compression::Gzip, Bytes::from(data), 100).is_err());
    }
}
