//! Tells two histories of one cluster apart (B9). A history is what one copy of the cluster's disks goes on to do.

use crate::ClusterId;

/// The metadata records at most one stamp for each number, in rising order. Only a recorded stamp is put into the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Stamp {
    /// Counts from 1.
    pub number: u64,
    /// Differs between two histories that reach the same number.
    pub nonce: u64,
}

impl Stamp {
    /// Returns the folder of a cluster's stamps.
    pub fn folder(cluster: ClusterId) -> String {
        format!("{cluster}/stamps")
    }

    /// Returns the key of the object that says that two histories share a cluster's folder.
    pub fn key_of_fork(cluster: ClusterId) -> String {
        format!("{}/fork", Self::folder(cluster))
    }

    /// Returns its key in the bucket.
    pub fn key(self, cluster: ClusterId) -> String {
        format!("{}/{}.{:016x}", Self::folder(cluster), self.number, self.nonce)
    }

    /// Returns `None` for any other key.
    pub fn parse(key: &str) -> Option<Self> {
        let (number, nonce) = key.split_once("/stamps/")?.1.split_once('.')?;
        Some(Self { number: number.parse().ok()?, nonce: u64::from_str_radix(nonce, 16).ok()? })
    }

    /// Returns whether the sorted stamps of a bucket prove a second history. `recorded` must be read after the listing.
    pub fn prove_fork(listed: &[Self], recorded: Option<Self>) -> bool {
        listed.last().copied() > recorded || listed.windows(2).any(|pair| pair[0].number == pair[1].number)
    }
}
