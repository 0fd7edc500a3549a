//! Keeps `Eq` and `Hash` for released messages. prost stops deriving them once a message has a list of messages.

use std::hash::{Hash, Hasher};

use prost::Message as _;

use crate::v1;

impl Eq for v1::NodeStatus {}

impl Hash for v1::NodeStatus {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.encode_to_vec().hash(state);
    }
}

impl Eq for v1::NodeReport {}

impl Hash for v1::NodeReport {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.encode_to_vec().hash(state);
    }
}
