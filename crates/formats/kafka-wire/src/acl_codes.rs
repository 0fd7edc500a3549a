//! The numbers in Kafka's requests about access rules.

/// In a filter, matches everything.
pub const ANY: i8 = 1;

/// The pattern type of a filter that selects every rule that applies to a name, also those for a prefix or for all names.
pub const MATCH: i8 = 2;
/// The pattern type of a rule for one name, or for all with `*`.
pub const LITERAL: i8 = 3;
/// The pattern type of a rule for a prefix.
pub const PREFIXED: i8 = 4;

/// The permission type of a rule that forbids.
pub const DENY: i8 = 2;
/// The permission type of a rule that permits.
pub const ALLOW: i8 = 3;

/// Returns the resource types, each beside the caller's name for it.
pub const fn resource_types<T>(topic: T, group: T, cluster: T, transactional_id: T) -> [(i8, T); 4] {
    [(2, topic), (3, group), (4, cluster), (5, transactional_id)]
}
