//! Executes a sender's requests. Each method checks the rights that it needs, or returns only what the sender may see.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{
    Broker, BrokerError, GroupRange, GroupSummary, ListTopics, ListedTopics, ProducerIdentity, RestorableTopic,
    ShareGroupDescription, TransactionFilter, TransactionList,
};
use highwater_consumer_groups::{PartitionSet, Subscription, TopicPartitions};
use highwater_types::{NamePart, PartitionId, PartitionIndex, TopicName};
use parking_lot::Mutex;

use crate::access::Rights;
use crate::calls::groups::stalls::Stalls;
use crate::forward::{Forwarding, Origin};
use crate::quotas::meter::Meter;
use crate::quotas::{Counted, Quotas};
use crate::{ClusterView, to};

/// Executes requests with the rights of one sender. Clones are cheap.
#[derive(Clone)]
pub struct Session {
    pub(crate) broker: Arc<Broker>,
    pub(crate) forwarding: Forwarding,
    pub(crate) quotas: Quotas,
    pub(crate) stalls: Arc<Mutex<Stalls>>,
    pub(crate) rights: Rights,
    pub(crate) origin: Origin,
}

impl Session {
    /// Returns the node's memory for responses.
    pub fn outbound(&self) -> &crate::OutboundBudget {
        self.broker.partitions().outbound()
    }

    /// Returns the sender's rights.
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// Returns whether the request comes from a client or from a node.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Returns what every client may know about the cluster.
    pub fn cluster(&self) -> ClusterView<'_> {
        ClusterView(&self.broker)
    }

    /// Returns a meter for the sender's quota. If the sender is still throttled because of earlier calls, the meter is
    /// not ready yet.
    pub fn meter(&self, transfer: Transfer) -> Meter {
        match self.origin {
            Origin::Client => Meter::of_client(self.quotas.clone(), self.rights.clone(), transfer),
            Origin::ThisNode | Origin::Node => Meter::of_node(transfer),
        }
    }

    /// Counts the records of a single request to write them.
    ///
    /// # Errors
    /// Returns `THROTTLED` instead of waiting for the quota. A waiting request would hold memory, and the client might
    /// time out and send the records again.
    pub fn count_or_reject(&self, bytes: usize) -> Result<Counted, BrokerError> {
        let mut meter = self.meter(Transfer::Produce);
        meter.check_ready()?;
        Ok(meter.count(bytes))
    }

    /// Assigns an id to an idempotent producer, if the sender may write to any topic.
    pub fn new_producer(&self) -> BoxFuture<'_, Result<ProducerIdentity, BrokerError>> {
        Box::pin(async {
            self.rights.require_any_write()?;
            self.broker.producer_ids().allocate().await
        })
    }

    /// Returns the names of all visible topics.
    pub fn topic_names(&self) -> Vec<TopicName> {
        let mut names = self.broker.topics().names();
        names.retain(|name| self.rights.lists_topic(name.as_str()));
        names
    }

    /// Returns a page of the visible topics.
    pub fn list_topics(&self, request: &ListTopics) -> ListedTopics {
        self.broker.topics().list(request, |name| self.rights.lists_topic(name))
    }

    /// Returns the visible topics that were deleted and can be brought back.
    pub(crate) fn restorable_topics(&self) -> Vec<RestorableTopic> {
        let mut topics = self.broker.topics().restorable();
        topics.retain(|topic| self.rights.lists_topic(&topic.name));
        topics
    }

    /// Returns the partitions of those topics in a subscription that exist and are visible.
    pub fn subscribed_partitions(&self, subscription: &Subscription) -> PartitionSet {
        let names = subscription.names().filter(|name| self.rights.lists_topic(name.as_str()));
        let partitions = |TopicPartitions { topic, count }| {
            (0..count).map(move |index| PartitionId { topic, index: PartitionIndex(index) })
        };
        self.broker.groups().find_topics(names).into_iter().flat_map(partitions).collect()
    }

    /// Returns whether a subscription names a topic that exists and is not visible.
    pub fn has_hidden_topics(&self, subscription: &Subscription) -> bool {
        let hidden = subscription.names().filter(|name| !self.rights.lists_topic(name.as_str()));
        !self.broker.groups().find_topics(hidden).is_empty()
    }

    /// Returns the visible consumer groups that this node coordinates, and the number of shards that it cannot read.
    pub fn local_groups(&self) -> BoxFuture<'_, (Vec<GroupSummary>, usize)> {
        Box::pin(self.local_groups_in(GroupRange::ALL, NamePart::default()))
    }

    /// Like [`Session::local_groups`], for the groups of a range whose names contain `part`.
    pub(crate) async fn local_groups_in(
        &self,
        range: GroupRange,
        part: NamePart,
    ) -> (Vec<GroupSummary>, usize) {
        let rights = self.rights.clone();
        self.broker.groups().list(range, move |name| part.is_in(name) && rights.lists_group(name)).await
    }

    /// Returns the visible transactions of the cluster.
    pub async fn transactions(&self, filter: TransactionFilter) -> TransactionList {
        let (calls, mut patience) = (self.leader_calls(), self.patience());
        loop {
            let list = self.broker.transactions().list(filter).await;
            if !(list.errors.iter().any(|error| calls.may_ask_coordinators_again(error.code))
                && patience.pause().await)
            {
                return self.visible(list);
            }
        }
    }

    /// Returns the visible transactions that this node coordinates.
    pub async fn local_transactions(&self) -> TransactionList {
        self.visible(self.broker.transactions().list_local(TransactionFilter::All).await)
    }

    fn visible(&self, mut list: TransactionList) -> TransactionList {
        list.transactions.retain(|transaction| self.rights.may(to::DescribeTransaction, &transaction.id));
        list
    }

    /// Returns the visible share groups that this node coordinates.
    pub async fn local_share_groups(&self) -> Vec<ShareGroupDescription> {
        let (mut groups, _) = self.broker.groups().list_share().await;
        groups.retain(|group| self.rights.lists_group(group.name.as_str()));
        groups
    }
}
