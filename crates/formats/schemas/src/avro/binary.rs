//! The primitives of Avro's binary encoding. No length in a payload causes an allocation.

use crate::fault::Fault;

#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) rest: &'a [u8],
}

/// The header of some items of an array or a map.
pub(super) struct Block {
    pub(super) count: usize,
    /// Some writers state it, so that readers can skip the block.
    pub(super) size: Option<usize>,
}

impl<'a> Input<'a> {
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        self.rest.split_off(..length).ok_or_else(ends_early)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(ends_early)?;
        self.rest = rest;
        Ok(*bytes)
    }

    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [0] => Ok(false),
            [1] => Ok(true),
            [other] => Err(Fault::new(format!("expected a boolean, found the byte {other}"))),
        }
    }

    pub(super) fn int(&mut self) -> Result<i64, Fault> {
        self.zigzag(i32::BITS)
    }

    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        self.zigzag(i64::BITS)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.length()?;
        self.take(length)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| Fault::new("the string is not UTF-8"))
    }

    /// Reads the position of a symbol or a branch, of which there are `count`.
    pub(super) fn position(&mut self, what: &str, count: usize) -> Result<usize, Fault> {
        let position = self.int()?;
        let valid = usize::try_from(position).ok().filter(|&position| position < count);
        valid.ok_or_else(|| {
            Fault::new(format!("there is no {what} with index {position}: the schema has {count}"))
        })
    }

    /// Returns `None` after the last block.
    pub(super) fn block(&mut self) -> Result<Option<Block>, Fault> {
        let count = self.long()?;
        let size = if count < 0 { Some(self.length()?) } else { None };
        let count = count.unsigned_abs().try_into().unwrap_or(usize::MAX);
        Ok((count > 0).then_some(Block { count, size }))
    }

    fn length(&mut self) -> Result<usize, Fault> {
        let length = self.long()?;
        length.try_into().map_err(|_| Fault::new(format!("expected a length, found {length}")))
    }

    fn zigzag(&mut self, bits: u32) -> Result<i64, Fault> {
        let (mut value, mut shift) = (0, 0);
        loop {
            let [byte] = self.array()?;
            if shift + 7 > bits && byte >> (bits - shift) != 0 {
                return Err(Fault::new(format!("the number has more than {bits} bits")));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
            shift += 7;
        }
    }
}

fn ends_early() -> Fault {
    Fault::new("the payload ends before this value does")
}

pub(super) fn put_long(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}
