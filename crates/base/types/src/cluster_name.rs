//! Names of clusters. The word lists must never change, because operators write generated names into their scripts.

use crate::ClusterId;

/// Fits a label of DNS or Kubernetes.
pub(crate) const BYTES_MAX: usize = 63;
const ADJECTIVES: [&str; 32] = [
    "amber", "bold", "brave", "bright", "brisk", "calm", "clever", "coral", "deep", "eager", "early", "fair",
    "gentle", "golden", "green", "happy", "jolly", "keen", "kind", "lively", "lucky", "merry", "misty",
    "noble", "proud", "quick", "quiet", "rapid", "silver", "steady", "sunny", "warm",
];
const ANIMALS: [&str; 32] = [
    "badger", "beaver", "carp", "crab", "crane", "dolphin", "duck", "eagle", "eel", "falcon", "finch", "frog",
    "goose", "gull", "heron", "lobster", "marlin", "newt", "orca", "osprey", "otter", "oyster", "pelican",
    "penguin", "pike", "puffin", "salmon", "seal", "swan", "trout", "turtle", "walrus",
];

impl ClusterId {
    /// Returns the name that a cluster has without `cluster.name`, such as `calm-otter-7179`. It ends with the start of
    /// the id, which leads to the cluster's folder in a bucket.
    pub fn generated_name(self) -> String {
        let [first, second, adjective, animal, ..] = *self.0.as_bytes();
        let adjective = ADJECTIVES[usize::from(adjective) % ADJECTIVES.len()];
        let animal = ANIMALS[usize::from(animal) % ANIMALS.len()];
        format!("{adjective}-{animal}-{first:02x}{second:02x}")
    }
}

/// A name needs no quotes in a shell, and looks like neither an option nor an id.
pub(crate) fn is_valid(name: &str) -> bool {
    name.len() <= BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && name.parse::<ClusterId>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "7179bc59-6577-4195-8a46-e3fee99819af";

    #[test]
    fn an_id_has_the_same_name_in_every_version() {
        assert_eq!(ID.parse::<ClusterId>().expect("an id").generated_name(), "silver-puffin-7179");
    }

    #[test]
    fn a_name_that_a_command_line_would_misread_is_refused() {
        assert!(is_valid("shop.eu-1"));
        for name in [ID, "-shop", "my shop", "x".repeat(BYTES_MAX + 1).as_str()] {
            assert!(!is_valid(name), "{name}");
        }
    }
}
