//! Corrects one flipped bit in a commit batch, which would otherwise cost the node all of its replicas (R1).
//!
//! Each bit of a message changes its CRC32C in another way, so the difference between two checksums names the bit. An even
//! number of flipped bits never looks like one. Other damage does with a chance of 2⁻³² for each bit that may be corrected.
//! Records are too many bits for that, and are [fetched again](super::damaged_records) instead.
//!
//! Only the bytes in memory change. Recovery then replaces the file.

use bytes::Bytes;

use crate::entry::{Entry, Payload};
use crate::journal::checksum::POLYNOMIAL;
use crate::journal::frame::{
    COMMIT_BATCH_HEADER_LEN, Change, CommitBatchHeader, FRAME_HEADER_LEN, FrameHeader,
};

/// Limit on the bytes of a commit batch that no checksum of a record batch confirms. It admits some hundred frames. Worse
/// damage that touches only these bytes, and leaves all frames readable, passes for one bit in at most 1 of 2¹⁵ cases.
const UNCONFIRMED_BYTES_MAX: usize = 16 << 10;

/// A bit that has the wrong value on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FlippedBit {
    byte: u32,
    mask: u8,
}

impl FlippedBit {
    /// Returns all bits of a message, from the one that a CRC reads last to the first.
    fn all_backwards(len: u32) -> impl Iterator<Item = Self> {
        (0..len).rev().flat_map(|byte| (0..8).rev().map(move |bit| Self { byte, mask: 1 << bit }))
    }

    /// Finds the bit that gives `bytes` the checksum `crc`.
    fn locate(bytes: &[u8], crc: u32) -> Option<Self> {
        let (difference, mut effect) = (crc32c::crc32c(bytes) ^ crc, 1);
        Self::all_backwards(u32::try_from(bytes.len()).ok()?).find(|_| {
            effect = (effect >> 1) ^ ((effect & 1) * POLYNOMIAL);
            effect == difference
        })
    }

    /// Returns the bit's place in a part of its message, if it lies there.
    pub(super) fn within(self, start: usize, len: u32) -> Option<Self> {
        let byte = self.byte.checked_sub(u32::try_from(start).ok()?)?;
        (byte < len).then_some(Self { byte, ..self })
    }

    pub(crate) fn correct(self, bytes: &mut [u8]) {
        bytes[self.byte as usize] ^= self.mask;
    }
}

/// Decodes a header that is one bit away from a valid one. That bit may be in the magic bytes or in the checksum itself.
pub(super) fn correct_header(bytes: &[u8], journal_id: u64) -> Option<CommitBatchHeader> {
    let damaged: [u8; COMMIT_BATCH_HEADER_LEN] = *bytes.first_chunk()?;
    FlippedBit::all_backwards(COMMIT_BATCH_HEADER_LEN as u32).find_map(|bit| {
        let mut header = damaged;
        bit.correct(&mut header);
        CommitBatchHeader::decode(&header, journal_id)
    })
}

/// Returns the frames that have `body_crc`, and the one bit in which `body` differs from them.
pub(super) fn correct_body(body: &[u8], body_crc: u32) -> Option<(Bytes, FlippedBit)> {
    let bit = FlippedBit::locate(body, body_crc)?;
    let mut corrected = body.to_vec();
    bit.correct(&mut corrected);
    assert_eq!(crc32c::crc32c(&corrected), body_crc, "{bit:?} explains the difference of the checksums");
    let corrected = Bytes::from(corrected);
    (unconfirmed_bytes(&corrected)? <= UNCONFIRMED_BYTES_MAX).then_some((corrected, bit))
}

/// Returns `None` if a frame cannot be decoded, or a record batch fails its own checksum.
fn unconfirmed_bytes(body: &Bytes) -> Option<usize> {
    let (mut rest, mut unconfirmed) = (&body[..], 0);
    while !rest.is_empty() {
        let header = FrameHeader::decode(rest)?;
        let payload;
        (payload, rest) = rest[FRAME_HEADER_LEN..].split_at_checked(header.payload_len as usize)?;
        unconfirmed += FRAME_HEADER_LEN;
        unconfirmed += match header.change(body.slice_ref(payload))? {
            Change::Append(Entry { payload: Payload::Batch(batch), .. }) => {
                batch.verify().ok()?;
                batch.size_in_bytes() - batch.checksummed_bytes()
            }
            _ => payload.len(),
        };
    }
    Some(unconfirmed)
}

#[cfg(test)]
mod tests {
    use highwater_records::BatchBuilder;
    use highwater_types::{LeaderEpoch, Offset, RaftGroupId, RaftIndex, Term, TimestampMs};

    use super::*;
    use crate::entry::LogId;
    use crate::journal::frame::Frame;

    fn frame(payload: Payload) -> Frame {
        let id = LogId { term: Term(1), index: RaftIndex(1) };
        Frame::new(RaftGroupId::Metadata, &Change::Append(Entry { id, payload }))
    }

    fn command(len: usize) -> Vec<u8> {
        frame(Payload::Control(vec![7; len].into())).parts().concat()
    }

    fn after_flipping(body: &[u8], bits: &[FlippedBit]) -> Option<Vec<u8>> {
        let mut damaged = body.to_vec();
        bits.iter().for_each(|bit| bit.correct(&mut damaged));
        correct_body(&damaged, crc32c::crc32c(body)).map(|(corrected, _)| corrected.into())
    }

    #[test]
    fn each_bit_of_a_command_and_a_compressed_batch_is_corrected_but_no_pair() {
        let mut builder = BatchBuilder::new();
        builder.append(None, Some(&[7; 20_000]), &[], TimestampMs(1)).unwrap();
        let batch = frame(Payload::Batch(builder.build().unwrap().stamp(Offset::ZERO, LeaderEpoch(1))));
        let body = [command(10), batch.compressed().unwrap().parts().concat()].concat();
        let bits: Vec<_> = FlippedBit::all_backwards(u32::try_from(body.len()).unwrap()).collect();
        for bit in &bits {
            assert_eq!(after_flipping(&body, &[*bit]).as_ref(), Some(&body), "{bit:?}");
        }
        for pair in bits.windows(2) {
            assert_eq!(after_flipping(&body, pair), None, "{pair:?}");
        }
    }

    #[test]
    fn a_large_command_is_not_corrected_because_worse_damage_could_look_the_same() {
        let bit = FlippedBit { byte: 100, mask: 1 };
        assert!(after_flipping(&command(UNCONFIRMED_BYTES_MAX - FRAME_HEADER_LEN), &[bit]).is_some());
        assert_eq!(after_flipping(&command(UNCONFIRMED_BYTES_MAX), &[bit]), None);
    }
}
