//! Fuzz target for the metadata and assignments of classic consumers. Both are encoded by clients, so they can
//! be malformed.

use highwater_consumer_groups::classic::{
    assigned_partitions, encode_assignment, encode_subscription, has_user_data, owned_partitions,
    subscribed_topics,
};
use highwater_types::{PartitionIndex, TopicName};

/// Decodes the input both as a consumer's metadata and as its assignment.
pub fn classic_consumer(input: &[u8]) {
    let topics = subscribed_topics(input).unwrap_or_default();
    let partitions = [owned_partitions(input), assigned_partitions(input)].map(Option::unwrap_or_default);
    let decoded = topics.len() + partitions.iter().map(Vec::len).sum::<usize>();
    assert!(decoded <= 3 * input.len(), "{decoded} values in {} bytes", input.len());
    let _ = has_user_data(input);
}

/// Returns the metadata and the assignment of a consumer that reads two topics.
pub fn consumer_seeds() -> Vec<Vec<u8>> {
    let topics: Vec<TopicName> = ["orders", "clicks"].iter().flat_map(|name| TopicName::new(name)).collect();
    let partitions = topics.iter().flat_map(|topic| (0..3).map(move |index| (topic, PartitionIndex(index))));
    vec![encode_subscription(topics.iter()).to_vec(), encode_assignment(partitions).to_vec()]
}
