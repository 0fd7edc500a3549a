//! Remembers what consumer group members have sent and received on one connection (KIP-848), because clients
//! send only what has changed since their last heartbeat.

use std::collections::BTreeMap;

use highwater_consumer_groups::{GroupName, MemberId, PartitionSet, Revision};
use highwater_types::limits::KAFKA_MEMBERS_PER_CONNECTION_MAX;

use crate::topic_pattern::SubscribedTopics;

/// Value of [`KnownMember::seen`] for a member that might not have received any response yet. No assignment has
/// this revision.
const NOTHING_SEEN: Revision = Revision(u32::MAX);

/// The members that use a connection. Usually there is one.
#[derive(Debug, Default)]
pub(crate) struct GroupMembers(BTreeMap<(GroupName, MemberId), KnownMember>);

/// Last known state of a member.
#[derive(Debug)]
pub(crate) struct KnownMember {
    /// Revision in the last response on this connection.
    pub(crate) seen: Revision,
    /// Assignment in the last response that contained one.
    pub(crate) assignment: PartitionSet,
    /// Partitions that the member owns. `None` until it reports them.
    pub(crate) owned: Option<PartitionSet>,
    pub(crate) topics: SubscribedTopics,
}

impl KnownMember {
    pub(crate) fn new(topics: SubscribedTopics, owned: Option<PartitionSet>) -> Self {
        Self { seen: NOTHING_SEEN, assignment: PartitionSet::default(), owned, topics }
    }

    /// Applies the changes from a heartbeat.
    pub(crate) fn update(&mut self, topics: Option<SubscribedTopics>, owned: Option<PartitionSet>) {
        if let Some(topics) = topics.filter(|topics| !topics.is_same_request(&self.topics)) {
            self.topics = topics;
        }
        self.owned = owned.or_else(|| self.owned.take());
    }

    /// Returns true if the member might not have received any response yet.
    pub(crate) fn has_seen_nothing(&self) -> bool {
        self.seen == NOTHING_SEEN
    }
}

impl GroupMembers {
    pub(crate) fn get(&mut self, group: &GroupName, member: &MemberId) -> Option<&mut KnownMember> {
        self.0.get_mut(&(group.clone(), member.clone()))
    }

    /// Adds or replaces a member. At the limit, forgets another member, whose next heartbeat must then be
    /// complete.
    pub(crate) fn insert(
        &mut self,
        group: GroupName,
        member: MemberId,
        known: KnownMember,
    ) -> &mut KnownMember {
        let key = (group, member);
        if self.0.len() >= KAFKA_MEMBERS_PER_CONNECTION_MAX && !self.0.contains_key(&key) {
            self.0.pop_first();
        }
        let place = self.0.entry(key).insert_entry(known);
        place.into_mut()
    }

    pub(crate) fn remove(&mut self, group: &GroupName, member: &MemberId) {
        self.0.remove(&(group.clone(), member.clone()));
    }
}
