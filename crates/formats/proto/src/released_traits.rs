//! Keeps `Eq` and `Hash` for released messages. prost stops deriving them once a message has a list of messages.

use std::hash::{Hash, Hasher};

use prost::Message as _;

use crate::v1;

macro_rules! keep_eq_and_hash {
    ($($message:ident),*) => {$(
        impl Eq for v1::$message {}

        impl Hash for v1::$message {
            fn hash<H: Hasher>(&self, state: &mut H) {
                self.encode_to_vec().hash(state);
            }
        }
    )*};
}

keep_eq_and_hash!(CommitRequest, NodeReport, NodeStatus);
