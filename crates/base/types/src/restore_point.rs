//! Names restore points.

use std::fmt;

use crate::{ClusterId, TimestampMs};

/// Identifies a restore point. Its text form is its key in the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RestorePointId {
    /// The cluster that took it.
    pub cluster: ClusterId,
    /// An attempt that the metadata did not record may leave a second point with the same number.
    pub number: PointNumber,
    /// The point has everything that was acknowledged before this time.
    pub at: TimestampMs,
    /// Tells two attempts apart.
    pub nonce: u32,
    /// False while backup is off. Such a point only lists the objects in use, so that the others can be deleted.
    pub is_restorable: bool,
}

/// The place of a restore point among those of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PointNumber(pub u64);

impl RestorePointId {
    /// Returns the folder of a cluster's points.
    pub fn folder(cluster: ClusterId) -> String {
        format!("{cluster}/points")
    }

    /// Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let (cluster, name) = key.split_once("/points/")?;
        let mut parts = name.split('.');
        let id = Self {
            cluster: cluster.parse().ok()?,
            number: PointNumber(parts.next()?.parse().ok()?),
            at: TimestampMs(parts.next()?.parse().ok()?),
            nonce: u32::from_str_radix(parts.next()?, 16).ok()?,
            is_restorable: parts.next()? == "point",
        };
        (id.to_string() == key).then_some(id)
    }
}

impl PointNumber {
    /// The number of a cluster's first point.
    pub const FIRST: Self = Self(1);

    /// Returns the number of the following point.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for PointNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Display for RestorePointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_restorable { "point" } else { "inventory" };
        write!(f, "{}/{:010}.{}.{:08x}.{kind}", Self::folder(self.cluster), self.number, self.at.0, self.nonce)
    }
}
