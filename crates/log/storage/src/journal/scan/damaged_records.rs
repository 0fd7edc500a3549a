//! Proves that the damage in a commit batch lies within record batches, so that it concerns only their replicas (R1).
//!
//! Frames have no checksums of their own. But the CRC32C of a whole can be computed from those of its parts, and each
//! record batch states the checksum that its records had when they were written. If these stated checksums yield that of
//! the commit batch, then all other bytes are intact: each vote, and the group, term, index and base offset of each entry.

use bytes::Bytes;
use crc32c::{crc32c_append, crc32c_combine};
use highwater_records::Batch;

use crate::journal::frame::{FRAME_HEADER_LEN, FrameHeader};

/// Returns whether `body` differs from the one with `body_crc` only in batches that a stand-in can replace.
pub(super) fn are_only_damage(body: &Bytes, body_crc: u32) -> bool {
    crc_with_intact_records(body) == Some(body_crc)
}

fn crc_with_intact_records(body: &Bytes) -> Option<u32> {
    let (mut rest, mut crc) = (&body[..], 0);
    while !rest.is_empty() {
        let header = FrameHeader::decode(rest)?;
        let (frame, after) = rest.split_at_checked(FRAME_HEADER_LEN + header.payload_len as usize)?;
        crc = match replaceable_batch(&header, body.slice_ref(&frame[FRAME_HEADER_LEN..])) {
            Some(batch) => {
                let covered = batch.checksummed_bytes();
                crc32c_combine(crc32c_append(crc, &frame[..frame.len() - covered]), batch.header().crc, covered)
            }
            None => crc32c_append(crc, frame),
        };
        rest = after;
    }
    Some(crc)
}

/// A stand-in needs the record count. The header has it twice, and parses only if both agree. Nothing can stand in for the
/// marker of a transaction, and only its size tells it for certain.
fn replaceable_batch(header: &FrameHeader, payload: Bytes) -> Option<Batch> {
    let is_candidate = header.has_verbatim_batch() && payload.len() != Batch::MARKER_BYTES;
    Batch::parse(payload).ok().filter(|batch| is_candidate && !batch.is_stand_in() && batch.verify().is_err())
}
