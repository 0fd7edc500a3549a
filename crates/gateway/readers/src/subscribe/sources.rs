//! The sources from which a subscription reads: the partitions led by this node, and the streams to the leaders
//! of the other partitions.

use std::collections::{BTreeSet, VecDeque};
use std::future::pending;

use highwater_broker::{BrokerError, Subscription, SubscriptionRead};
use highwater_proto::v1;
use highwater_types::{Gather as _, limits};

use super::positions::Leader;
use super::upstreams::{LeaderRequest, Upstreams, partition_error};
use super::{parse, push};
use crate::ReadSession;
use highwater_gateway::convert::record_format::FetchedRecords;
use highwater_gateway::forward::{LeaderPart, split_by_leader};

/// Record sources of one subscription: at most one for each leader.
#[derive(Default)]
pub(super) struct Sources {
    /// Partitions led by this node.
    pub(super) local: Option<Subscription>,
    /// The request from which `local` is about to be opened again.
    reopening: Option<v1::SubscribeStart>,
    /// The start offset or error of each partition in `local`.
    notices: VecDeque<v1::SubscribeResponse>,
    upstreams: Upstreams,
    /// Whether to poll the streams to other leaders before this node's partitions. The value alternates, so
    /// that neither side is starved.
    remote_first: bool,
}

/// Next event of a subscription.
pub(super) enum Next {
    /// Records from this node.
    Local(SubscriptionRead),
    /// A message from another leader.
    Remote(v1::SubscribeResponse),
}

impl Sources {
    /// Starts reading the partitions led by this node. Streams to other leaders are opened on the first call
    /// to [`Sources::next`]. Also returns all partitions with their leaders.
    pub(super) async fn start(
        session: &ReadSession,
        start: &v1::SubscribeStart,
    ) -> Result<(Self, Vec<(u32, Leader)>), BrokerError> {
        // An invalid request must fail as a whole, not per leader.
        parse(start.clone())?;
        let (local, wanted) = split(session, start);
        let mut sources = Self::default();
        let local = match local {
            Local::All => sources.open_local(session, start).await?,
            Local::Some(partitions) => {
                sources.open_local(session, &v1::SubscribeStart { partitions, ..start.clone() }).await?
            }
            Local::None => Vec::new(),
        };
        let mut leaders: Vec<(u32, Leader)> = local.into_iter().map(|partition| (partition, None)).collect();
        for part in wanted {
            leaders
                .extend(part.start.partitions.iter().map(|asked| (asked.partition, Some(part.leader.clone()))));
            sources.upstreams.begin(&session.forwarding, part);
        }
        Ok((sources, leaders))
    }

    /// Returns the partitions that `start` stands for.
    async fn open_local(
        &mut self,
        session: &ReadSession,
        start: &v1::SubscribeStart,
    ) -> Result<Vec<u32>, BrokerError> {
        let mut local = session.broker.partitions().subscribe(parse(start.clone())?).await?;
        let (topic_id, mut partitions) = (local.topic_id().to_string(), Vec::new());
        while let Some((partition, started)) = local.next_start() {
            partitions.push(partition.0);
            self.notices.push_back(match started {
                Ok(fetched) => push(partition, &topic_id, FetchedRecords::from(fetched).into(), 0),
                Err(error) => partition_error(&start.topic, partition.0, &error),
            });
        }
        self.local = Some(local);
        Ok(partitions)
    }

    /// Replaces a leader's source with one for the partitions that `start` lists, if any. All notices must have been
    /// taken, because they would pass for those of the new source.
    pub(super) fn reopen(&mut self, session: &ReadSession, leader: Leader, start: v1::SubscribeStart) {
        let start = (!start.partitions.is_empty()).then_some(start);
        let Some(leader) = leader else {
            (self.local, self.reopening) = (None, start);
            return;
        };
        self.upstreams.close(&leader);
        if let Some(start) = start {
            self.upstreams.begin(&session.forwarding, LeaderRequest { leader, start });
        }
    }

    /// Returns a message about the start or end of a partition, without waiting for other nodes. Cancel-safe.
    pub(super) async fn take_notice(&mut self, session: &ReadSession) -> Option<v1::SubscribeResponse> {
        if let Some(start) = self.reopening.clone() {
            // Boxed, because every push would otherwise carry this future.
            let opened = Box::pin(self.open_local(session, &start)).await;
            self.reopening = None;
            if let Err(error) = opened {
                let asked = start.partitions.iter();
                self.notices.extend(asked.map(|asked| partition_error(&start.topic, asked.partition, &error)));
            }
        }
        self.notices.pop_front().or_else(|| self.upstreams.take_notice())
    }

    /// Returns the next event. Alternates between this node's partitions and the other leaders. If the client
    /// has no credit, returns only messages without records. Waits forever without a source. Cancel-safe.
    pub(super) async fn next(&mut self, max_bytes: usize, has_credit: bool) -> Next {
        if !has_credit {
            return Next::Remote(self.upstreams.next_notice().await);
        }
        let local = async {
            match &mut self.local {
                Some(subscription) => subscription.next(max_bytes).await,
                None => pending().await,
            }
        };
        let next = if self.remote_first {
            tokio::select! {
                biased;
                message = self.upstreams.next() => Next::Remote(message),
                Some(read) = local => Next::Local(read),
            }
        } else {
            tokio::select! {
                biased;
                Some(read) = local => Next::Local(read),
                message = self.upstreams.next() => Next::Remote(message),
            }
        };
        self.remote_first = matches!(next, Next::Local(_));
        next
    }
}

/// The part of a subscribe request that this node serves.
enum Local {
    /// The whole request. If it is invalid, this node's broker rejects it.
    All,
    Some(Vec<v1::SubscribePartition>),
    None,
}

fn split(session: &ReadSession, start: &v1::SubscribeStart) -> (Local, Vec<LeaderRequest>) {
    let asked = if start.partitions.is_empty() {
        let count = session.broker.cluster().partition_count(&start.topic).unwrap_or_default();
        (0..count).map(|partition| v1::SubscribePartition { partition, position: None }).collect()
    } else {
        start.partitions.clone()
    };
    let distinct: BTreeSet<u32> = asked.iter().map(|asked| asked.partition).gather();
    if distinct.len() != asked.len() || asked.len() > limits::PARTITIONS_PER_REQUEST_MAX {
        return (Local::All, Vec::new());
    }
    let target =
        |asked: &v1::SubscribePartition| session.leader_calls().partition_leader(&start.topic, asked.partition);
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
