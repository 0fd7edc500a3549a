//! Record batches in a fetch response.

use bytes::Bytes;

use crate::message::{Message, Nullable, Version};
use crate::primitives::write_length;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// Consecutive record batches, as slices of the segments that contain them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Records(pub Vec<Bytes>);

impl Message for Records {
    fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        Bytes::read(reader, version).map(|batches| Self(vec![batches]))
    }

    fn write(&self, writer: &mut Writer, version: Version) {
        Self::write_nullable(Some(self), writer, version);
    }
}

impl Nullable for Records {
    fn read_nullable(reader: &mut Reader, version: Version) -> Result<Option<Self>, DecodeError> {
        Ok(Bytes::read_nullable(reader, version)?.map(|batches| Self(vec![batches])))
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer, version: Version) {
        write_length(value.map(|records| records.0.iter().map(Bytes::len).sum()), writer, version);
        for batch in value.iter().flat_map(|records| &records.0) {
            writer.append(batch.clone());
        }
    }
}
