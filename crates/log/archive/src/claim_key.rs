//! Names the objects by which a cluster's nodes recognize their bucket (B6).

use std::fmt;

use highwater_types::ClusterId;

/// `{cluster}/claims/{claim}`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClaimKey {
    /// The cluster that writes to this bucket.
    pub cluster: ClusterId,
    /// The random number in its metadata.
    pub claim: u64,
}

impl ClaimKey {
    /// Returns the folder of a cluster's claims. Nodes also test their rights there, under names that are no number.
    pub fn folder(cluster: ClusterId) -> String {
        format!("{cluster}/claims")
    }

    /// Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let (cluster, name) = key.split_once("/claims/")?;
        Some(Self { cluster: cluster.parse().ok()?, claim: u64::from_str_radix(name, 16).ok()? })
    }
}

impl fmt::Display for ClaimKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:016x}", Self::folder(self.cluster), self.claim)
    }
}
