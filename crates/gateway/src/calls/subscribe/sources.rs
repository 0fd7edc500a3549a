//! The sources from which a subscription reads: the partitions led by this node, and the streams to the leaders
//! of the other partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_broker::{Broker, BrokerError, Subscription, SubscriptionRead};
use highwater_proto::v1;
use highwater_types::{Gather as _, limits};

use super::parse;
use super::upstreams::{LeaderRequest, Upstreams};
use crate::forward::{Forwarding, LeaderPart, Origin, split_by_leader};

/// Record sources of one subscription.
pub(super) struct Sources {
    /// Partitions led by this node. `None` if there are none, or once the subscriptions to all of them have
    /// ended.
    pub(super) local: Option<Subscription>,
    pub(super) upstreams: Upstreams,
    /// Whether to poll this node's partitions before the streams to other leaders. The value alternates, so
    /// that neither side is starved.
    local_first: bool,
}

/// Next event of a subscription.
pub(super) enum Next {
    /// Records from this node.
    Local(SubscriptionRead),
    /// A message from another leader.
    Remote(v1::SubscribeResponse),
    /// The subscriptions to all partitions have ended.
    Done,
}

impl Sources {
    /// Starts reading the partitions led by this node. Streams to other leaders are opened on the first call
    /// to [`Sources::next`].
    pub(super) async fn start(
        broker: &Arc<Broker>,
        forwarding: &Forwarding,
        origin: Origin,
        start: v1::SubscribeStart,
        push_bytes_max: usize,
    ) -> Result<Self, BrokerError> {
        let subscribe = parse(start.clone())?;
        let (local, wanted) = split(broker, origin, &start);
        let local = match local {
            Local::All => Some(broker.partitions().subscribe(subscribe).await?),
            Local::Some(partitions) => {
                let part = v1::SubscribeStart { partitions, ..start };
                Some(broker.partitions().subscribe(parse(part)?).await?)
            }
            Local::None => None,
        };
        let upstreams = Upstreams::begin(forwarding, wanted, push_bytes_max);
        Ok(Self { local, upstreams, local_first: true })
    }

    /// Returns whether messages without records might still arrive. Such messages need no credit.
    pub(super) fn has_notice(&self) -> bool {
        self.upstreams.has_notice()
    }

    /// Returns the next event. Alternates between this node's partitions and the other leaders. If the client
    /// has no credit, returns only messages without records. Cancel-safe.
    pub(super) async fn next(&mut self, max_bytes: usize, has_credit: bool) -> Next {
        if !has_credit {
            return Next::Remote(self.upstreams.next_notice().await);
        }
        if self.local.is_none() && self.upstreams.is_done() {
            return Next::Done;
        }
        let local = async {
            match &mut self.local {
                Some(subscription) => subscription.next(max_bytes).await,
                None => std::future::pending().await,
            }
        };
        let pushed = if self.local_first {
            tokio::select! {
                biased;
                pushed = local => pushed,
                message = self.upstreams.next() => { self.local_first = true; return Next::Remote(message) }
            }
        } else {
            tokio::select! {
                biased;
                message = self.upstreams.next() => { self.local_first = true; return Next::Remote(message) }
                pushed = local => pushed,
            }
        };
        self.local_first = false;
        match pushed {
            Some(pushed) => Next::Local(pushed),
            None => {
                self.local = None;
                if self.upstreams.is_done() { Next::Done } else { Next::Remote(self.upstreams.next().await) }
            }
        }
    }
}

/// The part of a subscribe request that this node serves.
enum Local {
    /// The whole request. If it is invalid, this node's broker rejects it.
    All,
    Some(Vec<v1::SubscribePartition>),
    None,
}

fn split(broker: &Broker, origin: Origin, start: &v1::SubscribeStart) -> (Local, Vec<LeaderRequest>) {
    let asked = if start.partitions.is_empty() {
        let count = broker.cluster().partition_count(&start.topic).unwrap_or_default();
        (0..count).map(|partition| v1::SubscribePartition { partition, position: None }).collect()
    } else {
        start.partitions.clone()
    };
    let distinct: BTreeSet<u32> = asked.iter().map(|asked| asked.partition).gather();
    if distinct.len() != asked.len() || asked.len() > limits::PARTITIONS_PER_REQUEST_MAX {
        return (Local::All, Vec::new());
    }
    let target =
        |asked: &v1::SubscribePartition| Forwarding::target(broker, origin, &start.topic, asked.partition);
    let mut local = Local::None;
    let mut wanted = Vec::new();
    for LeaderPart { leader, indexes } in split_by_leader(asked.iter().map(target)) {
        let partitions: Vec<_> = indexes.into_iter().map(|index| asked[index]).collect();
        match leader {
            None => local = Local::Some(partitions),
            Some(leader) => {
                let start = v1::SubscribeStart { partitions, ..start.clone() };
                wanted.push(LeaderRequest { leader, start });
            }
        }
    }
    if wanted.is_empty() { (Local::All, wanted) } else { (local, wanted) }
}
