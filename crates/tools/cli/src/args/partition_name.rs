//! Names of partitions in commands and output (for example, `orders-0`). Kafka names partition directories
//! the same way.
//!
//! Topic names can contain hyphens and digits. The number after the last hyphen is the partition index.

use std::fmt;
use std::str::FromStr;

/// A topic and one of its partitions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionName {
    /// Not checked: the cluster reports an invalid name.
    pub topic: String,
    /// Counted from 0.
    pub partition: u32,
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl FromStr for PartitionName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.rsplit_once('-').and_then(|(topic, number)| Some((topic, number.parse().ok()?)));
        match parsed {
            Some((topic, partition)) if !topic.is_empty() => Ok(Self { topic: topic.to_owned(), partition }),
            _ => Err("expected a topic, a dash and the partition's number, such as orders-0".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partition_number_follows_the_last_dash() {
        for (text, topic, partition) in [("orders-0", "orders", 0), ("a-1-23", "a-1", 23), ("--4", "-", 4)] {
            let name: PartitionName = text.parse().expect(text);
            assert_eq!((name.topic.as_str(), name.partition), (topic, partition));
            assert_eq!(name.to_string(), text);
        }
        for text in ["", "orders", "orders-", "-1", "orders-x", "orders-99999999999"] {
            assert!(text.parse::<PartitionName>().is_err(), "{text}");
        }
    }
}
