//! Metadata and assignments of classic consumers. The coordinator forwards them unchanged, and decodes them
//! only to find out which topics and partitions a group reads.
//!
//! ```text
//! metadata:    version i16 │ topics [string] │ user data │ … later versions add fields
//! assignment:  version i16 │ topics [string, partitions [i32]] │ user data
//! ```
//!
//! All numbers are big-endian. A string starts with a two-byte length, an array with a four-byte element
//! count.

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_types::{PartitionIndex, TopicName};

/// Returns the topics in a consumer's metadata. Skips invalid topic names. Returns `None` if the metadata is
/// malformed.
pub fn subscribed_topics(metadata: &[u8]) -> Option<Vec<TopicName>> {
    let mut fields = Fields(metadata);
    fields.version()?;
    let count = fields.count()?;
    let mut topics = Vec::new();
    for _ in 0..count {
        topics.extend(TopicName::new(fields.string()?));
    }
    Some(topics)
}

/// Returns the partitions in a consumer's assignment. Returns `None` if the assignment is malformed or belongs
/// to another protocol type.
pub fn assigned_partitions(assignment: &[u8]) -> Option<Vec<(TopicName, PartitionIndex)>> {
    let mut fields = Fields(assignment);
    fields.version()?;
    fields.partitions()
}

/// Returns the partitions that a consumer owns according to its metadata. The result is empty for version 0
/// metadata, which does not list owned partitions. Returns `None` if the metadata is malformed.
pub fn owned_partitions(metadata: &[u8]) -> Option<Vec<(TopicName, PartitionIndex)>> {
    let mut fields = Fields(metadata);
    let version = fields.version()?;
    for _ in 0..fields.count()? {
        fields.string()?;
    }
    fields.skip_bytes()?;
    if version == 0 { Some(Vec::new()) } else { fields.partitions() }
}

/// Returns whether an assignment contains user data, which only the consumers' own assignor understands.
pub fn has_user_data(assignment: &[u8]) -> bool {
    let mut fields = Fields(assignment);
    let is_read = fields.version().and_then(|_| fields.partitions()).is_some();
    is_read && fields.i32().is_some_and(|length| length > 0)
}

/// Encodes an assignment of these partitions, which must be grouped by topic.
pub fn encode_assignment<'a>(partitions: impl IntoIterator<Item = (&'a TopicName, PartitionIndex)>) -> Bytes {
    let partitions: Vec<_> = partitions.into_iter().collect();
    let topics: Vec<_> = partitions.chunk_by(|a, b| a.0 == b.0).collect();
    let mut out = begin(topics.len());
    for topic in topics {
        put_string(&mut out, topic[0].0);
        out.put_u32(topic.len() as u32);
        topic.iter().for_each(|(_, index)| out.put_u32(index.0));
    }
    end(out)
}

/// Encodes the metadata of a consumer that subscribes to these topics.
pub fn encode_subscription<'a>(topics: impl ExactSizeIterator<Item = &'a TopicName>) -> Bytes {
    let mut out = begin(topics.len());
    topics.for_each(|topic| put_string(&mut out, topic));
    end(out)
}

/// Begins a version 0 message: writes the version and the number of topics.
fn begin(topics: usize) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i16(0);
    out.put_u32(topics as u32);
    out
}

/// Ends a message with null as its user data.
fn end(mut out: BytesMut) -> Bytes {
    out.put_i32(-1);
    out.freeze()
}

fn put_string(out: &mut BytesMut, topic: &TopicName) {
    out.put_u16(topic.as_str().len() as u16);
    out.put_slice(topic.as_str().as_bytes());
}

/// Encoded fields that have not been read yet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*field)
    }

    fn version(&mut self) -> Option<i16> {
        Some(i16::from_be_bytes(self.take()?)).filter(|version| *version >= 0)
    }

    fn partitions(&mut self) -> Option<Vec<(TopicName, PartitionIndex)>> {
        let mut partitions = Vec::new();
        for _ in 0..self.count()? {
            let topic = TopicName::new(self.string()?).ok()?;
            for _ in 0..self.count()? {
                let index = u32::try_from(self.i32()?).ok()?;
                partitions.push((topic.clone(), PartitionIndex(index)));
            }
        }
        Some(partitions)
    }

    /// Skips a byte array, which starts with a four-byte length. A length of -1 means null.
    fn skip_bytes(&mut self) -> Option<()> {
        let length = usize::try_from(self.i32()?).unwrap_or(0);
        self.0 = self.0.get(length..)?;
        Some(())
    }

    fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    /// Reads the length of an array. No upper limit is needed: each element takes at least two bytes, so a loop
    /// over the elements always stops at the end of the input.
    fn count(&mut self) -> Option<usize> {
        usize::try_from(self.i32()?).ok()
    }

    fn string(&mut self) -> Option<&'a str> {
        let length = usize::try_from(i16::from_be_bytes(self.take()?)).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        std::str::from_utf8(text).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 1 metadata. The member subscribes to the topics `a` and `bc` and owns one partition of `a`.
    const METADATA: &[u8] = b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\0\0\0\0\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\0";
    /// Partitions 0 and 3 of `a`.
    const ASSIGNMENT: &[u8] = b"\0\x01\0\0\0\x01\0\x01a\0\0\0\x02\0\0\0\0\0\0\0\x03\xff\xff\xff\xff";

    #[test]
    fn a_consumers_topics_and_partitions_are_decoded() {
        let topics = subscribed_topics(METADATA).unwrap();
        assert_eq!(topics.iter().map(TopicName::as_str).collect::<Vec<_>>(), ["a", "bc"]);
        let partitions = assigned_partitions(ASSIGNMENT).unwrap();
        let shown: Vec<_> = partitions.iter().map(|(topic, index)| (topic.as_str(), index.0)).collect();
        assert_eq!(shown, [("a", 0), ("a", 3)]);
        let encoded = encode_assignment(partitions.iter().map(|(topic, index)| (topic, *index)));
        assert_eq!(encoded[2..], ASSIGNMENT[2..]);
        assert_eq!(subscribed_topics(&encode_subscription(topics.iter())), Some(topics));
    }

    #[test]
    fn malformed_bytes_are_not_decoded() {
        for length in 0..ASSIGNMENT.len() - 4 {
            assert_eq!(assigned_partitions(&ASSIGNMENT[..length]), None, "{length} bytes");
        }
        assert_eq!(subscribed_topics(b""), None);
        assert_eq!(subscribed_topics(b"\0\0\x7f\xff\xff\xff"), None, "a count without elements");
        assert_eq!(subscribed_topics(b"\0\0\0\0\0\x01\0\x01\xff"), None, "no UTF-8");
    }
}
