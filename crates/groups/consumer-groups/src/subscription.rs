//! Topic subscriptions, stored as lists of topic names. If a member subscribes to a pattern, the caller finds
//! the matching topics, and updates the subscription when the topics change.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_types::limits::GROUP_SUBSCRIPTION_TOPICS_MAX;
use highwater_types::{Gather as _, TopicName};

use crate::error::GroupsError;

/// Names of the topics that a member subscribes to. The topics need not exist. Clones share the same list.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Subscription(Arc<BTreeSet<TopicName>>);

impl Subscription {
    /// Creates a subscription to these topics.
    ///
    /// # Errors
    /// Returns [`GroupsError::SubscriptionSize`] if there are no topics, or too many.
    pub fn new(names: impl IntoIterator<Item = TopicName>) -> Result<Self, GroupsError> {
        let names: BTreeSet<_> = names.into_iter().gather();
        match names.len() {
            1..=GROUP_SUBSCRIPTION_TOPICS_MAX => Ok(Self(Arc::new(names))),
            topics => Err(GroupsError::SubscriptionSize { topics, max: GROUP_SUBSCRIPTION_TOPICS_MAX }),
        }
    }

    /// Creates a subscription to the topics that currently match a pattern. The subscription is empty if no
    /// topic matches.
    ///
    /// # Errors
    /// Returns [`GroupsError::SubscriptionSize`] if there are too many topics.
    pub fn matching(names: impl IntoIterator<Item = TopicName>) -> Result<Self, GroupsError> {
        let names: BTreeSet<_> = names.into_iter().gather();
        match names.len() {
            0..=GROUP_SUBSCRIPTION_TOPICS_MAX => Ok(Self(Arc::new(names))),
            topics => Err(GroupsError::SubscriptionSize { topics, max: GROUP_SUBSCRIPTION_TOPICS_MAX }),
        }
    }

    /// Creates the subscription of a classic member. The subscription can be empty. Its size is limited only by
    /// the size of the member's metadata.
    pub(crate) fn of_classic(names: impl IntoIterator<Item = TopicName>) -> Self {
        Self(Arc::new(names.into_iter().gather()))
    }

    /// Returns true if the subscription contains no topics. For a classic member, this means that its topics
    /// are unknown.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the topic names in order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &TopicName> {
        self.0.iter()
    }
}
