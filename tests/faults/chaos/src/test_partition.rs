//! Partitions of the chaos test's topics.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::topics::{FIRST_INCARNATION, TOPICS, Topic};

/// A partition of a test topic. Each incarnation of the recreated topic has its own partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TestPartition {
    /// Topic number, see [`Topic::numbered`].
    pub topic: usize,
    /// Partition index.
    pub partition: u32,
}

impl TestPartition {
    /// Returns all partitions of the topics that exist throughout the run.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..TOPICS.len())
            .flat_map(|topic| (0..TOPICS[topic].partitions).map(move |partition| Self { topic, partition }))
    }
}

impl fmt::Display for TestPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", Topic::numbered(self.topic).name, self.partition)?;
        match self.topic.checked_sub(FIRST_INCARNATION) {
            Some(incarnation) => write!(f, " (incarnation {incarnation})"),
            None => Ok(()),
        }
    }
}
