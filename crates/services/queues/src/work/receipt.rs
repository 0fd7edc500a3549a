//! Receipts, with which workers name their leases: `r1.TOPIC.SECRET.OFFSET`.
//!
//! The id of a lease is derived from the secret and the user, so another user's receipt names no lease.

use std::fmt;

use highwater_access::bind_to_user;
use highwater_broker::BrokerError;
use highwater_consumer_groups::share::LeaseId;
use highwater_types::{Offset, Random, TopicId};
use uuid::Uuid;

const VERSION: &str = "r1";
/// A receipt with the largest offset has 88 bytes.
const RECEIPT_BYTES_MAX: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Receipt {
    pub(super) topic: TopicId,
    pub(super) secret: Secret,
    pub(super) offset: Offset,
}

/// The messages of one response share a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Secret(u128);

/// Returns whether a text has the form of a receipt. Fuzzers start here.
pub fn is_receipt(text: &str) -> bool {
    Receipt::parse(text).is_some()
}

impl Receipt {
    /// Parses a receipt of the queue on this topic.
    pub(super) fn read(text: &str, topic: TopicId) -> Result<Self, BrokerError> {
        let problem = match Self::parse(text) {
            Some(receipt) if receipt.topic == topic => return Ok(receipt),
            Some(_) => "a receipt is from another queue, or from a deleted one: name the queue of its message",
            None => "a receipt is invalid: send it unchanged, as it came with its message",
        };
        Err(BrokerError::invalid_request(problem))
    }

    fn parse(text: &str) -> Option<Self> {
        if text.len() > RECEIPT_BYTES_MAX {
            return None;
        }
        let parts: Vec<&str> = text.split('.').collect();
        let [VERSION, topic, secret, offset] = parts[..] else { return None };
        Some(Self {
            topic: TopicId(Uuid::try_parse(topic).ok()?),
            secret: Secret(u128::from_str_radix(secret, 16).ok()?),
            offset: Offset(offset.parse().ok()?),
        })
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION}.{}.{:032x}.{}", self.topic.0.simple(), self.secret.0, self.offset.0)
    }
}

impl Secret {
    pub(super) fn draw(random: &dyn Random) -> Self {
        let mut bytes = [0; 16];
        random.fill(&mut bytes);
        Self(u128::from_le_bytes(bytes))
    }

    pub(super) fn lease_id(self, user: Option<&str>) -> LeaseId {
        LeaseId(bind_to_user(self.0.to_le_bytes(), user))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_that_is_cut_or_changed_anywhere_does_not_name_its_lease() {
        let receipt =
            Receipt { topic: TopicId(Uuid::from_u128(1)), secret: Secret(2), offset: Offset(i64::MAX) };
        let text = receipt.to_string();
        assert_eq!(Receipt::parse(&text), Some(receipt));
        for at in 0..text.len() {
            assert_ne!(Receipt::parse(&text[..at]), Some(receipt));
            for other in ["ä", "-", "f", ".."] {
                assert_ne!(Receipt::parse(&[&text[..at], other, &text[at + 1..]].concat()), Some(receipt));
            }
        }
    }
}
