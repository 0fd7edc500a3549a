//! A pack: small objects of many partitions, uploaded in one request.
//!
//! ```text
//!  ├─ object ─┼─ object ─┼─ … ─┼─ protobuf `PackContents` ─┼─ trailer ─┤
//! ```
//!
//! An object in a pack has the key `{the pack's key}#{first byte}-{end}`. [`crate::Archive`] resolves such keys, so its
//! callers treat all objects alike. Only deletion concerns the whole pack.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use highwater_types::{ClusterId, PointNumber};

use crate::trailer::{self, Body};
use crate::{FormatError, Object, ObjectRecord, ObjectWriter, wire};

const MAGIC: &[u8; 8] = b"HWPACK\0\0";

/// `{cluster}/packs/{point}.{nonce}.pack`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PackKey {
    /// The only cluster that may delete the pack.
    pub cluster: ClusterId,
    /// The number of the only restore point that can list it for the first time.
    pub point: PointNumber,
    /// Tells the packs of a point apart.
    pub nonce: u64,
}

/// Builds a pack in memory.
pub struct Pack {
    key: PackKey,
    object_sizes: Vec<u64>,
    bytes: Vec<u8>,
}

/// Where the bucket has an object.
pub(crate) struct Location<'a> {
    pub(crate) stored_key: &'a str,
    /// `None` if the object is stored by itself.
    pub(crate) bytes_in_pack: Option<Range<u64>>,
}

impl PackKey {
    /// Also takes the key of an object in a pack. Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let key = locate(key).stored_key;
        let mut parts = key.split(['/', '.']);
        let cluster = parts.next()?.parse().ok()?;
        let point = PointNumber(parts.nth(1)?.parse().ok()?);
        let nonce = u64::from_str_radix(parts.next()?, 16).ok()?;
        let parsed = Self { cluster, point, nonce };
        (parsed.to_string() == key).then_some(parsed)
    }
}

impl fmt::Display for PackKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/packs/{}.{:016x}.pack", self.cluster, self.point, self.nonce)
    }
}

impl Pack {
    /// Begins an empty pack.
    pub fn new(key: PackKey) -> Self {
        Self { key, object_sizes: Vec::new(), bytes: Vec::new() }
    }

    /// Returns the size of the objects so far.
    pub fn size(&self) -> u64 {
        self.bytes.len() as u64
    }

    /// Adds an object, unless it has no batch. Nothing may list it before the pack is durable.
    pub fn add(&mut self, writer: ObjectWriter) -> Option<ObjectRecord> {
        let (record, parts) = writer.finish(String::new())?;
        let start = self.size();
        for part in &parts {
            self.bytes.extend_from_slice(part);
        }
        self.object_sizes.push(self.size() - start);
        Some(ObjectRecord { key: format!("{}#{start}-{}", self.key, self.size()), ..record })
    }

    /// Returns the pack's key and its bytes.
    pub fn finish(self) -> (String, Vec<Bytes>) {
        let end = trailer::encode(wire::encode_pack_contents(self.object_sizes), MAGIC);
        (self.key.to_string(), vec![self.bytes.into(), end])
    }

    /// Checks every byte, and returns the objects with their positions.
    ///
    /// # Errors
    /// Returns the first damage.
    pub fn decode(bytes: Bytes) -> Result<Vec<(u64, Object)>, FormatError> {
        let Body { data: mut rest, description } = trailer::decode(bytes, MAGIC)?;
        let mut objects = Vec::new();
        let mut position = 0;
        for size in wire::decode_pack_contents(description)? {
            if size > rest.len() as u64 {
                return Err(FormatError::Part("list of objects"));
            }
            objects.push((position, Object::decode(rest.split_to(size as usize))?));
            position += size;
        }
        Ok(objects)
    }
}

pub(crate) fn locate(key: &str) -> Location<'_> {
    locate_in_pack(key).unwrap_or(Location { stored_key: key, bytes_in_pack: None })
}

fn locate_in_pack(key: &str) -> Option<Location<'_>> {
    let (stored_key, bytes) = key.split_once('#')?;
    let (start, end) = bytes.split_once('-')?;
    Some(Location { stored_key, bytes_in_pack: Some(start.parse().ok()?..end.parse().ok()?) })
}
