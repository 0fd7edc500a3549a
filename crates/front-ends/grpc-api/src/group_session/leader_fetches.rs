//! A session's fetches, one per leader. An unresponsive leader delays only its own partitions.
//!
//! No new fetch is sent to a leader while records from the previous one are waiting to be pushed to the client.
//! A session therefore holds at most one fetch response per leader.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_gateway::{BrokerError, LeaderHint, Session};
use highwater_proto::v1;
use highwater_types::{Offset, PartitionId};

use super::partition_cursor::Key;

/// Maximum time that a leader waits for new records before it returns an empty response.
const READ_WAIT: Duration = Duration::from_secs(10);

/// A partition to fetch, and the offset to start from.
pub(super) struct Wanted {
    pub(super) key: Key,
    pub(super) topic: String,
    pub(super) offset: Offset,
}

/// Response from a leader, and the requested partitions.
pub(super) struct Fetched {
    pub(super) address: Address,
    pub(super) asked: Vec<Wanted>,
    pub(super) answer: Result<v1::FetchResponse, BrokerError>,
}

/// Address of a leader, or `None` for this node.
pub(super) type Address = Option<String>;

type FetchFuture = Pin<Box<dyn Future<Output = (Vec<Wanted>, Result<v1::FetchResponse, BrokerError>)> + Send>>;

/// State of the session's fetches, by leader.
#[derive(Default)]
pub(super) struct LeaderFetches(BTreeMap<Address, LeaderFetch>);

/// State of the fetches from one leader.
#[derive(Default)]
pub(super) struct LeaderFetch {
    fetch: Option<FetchFuture>,
    /// Number of pushes from this leader that are waiting to be sent to the client.
    pub(super) waiting: usize,
    /// First partition with records in the last response. The next fetch starts with the partition after
    /// it, so that partitions are read round-robin.
    pub(super) after: Option<PartitionId>,
    /// Whether the partitions or offsets to fetch have changed since the current fetch was sent.
    is_outdated: bool,
}

impl LeaderFetch {
    /// Returns whether a new fetch can be sent.
    fn is_free(&self) -> bool {
        self.waiting == 0 && (self.fetch.is_none() || self.is_outdated)
    }
}

impl LeaderFetches {
    pub(super) fn leader(&mut self, address: &Address) -> &mut LeaderFetch {
        self.0.entry(address.clone()).or_default()
    }

    /// Marks the current fetch from a leader as outdated, because the partitions to fetch have changed. A new
    /// fetch then replaces it.
    pub(super) fn change(&mut self, leader: Option<&LeaderHint>) {
        self.leader(&address_of(leader)).is_outdated = true;
    }

    /// Returns the leaders that are ready for a new fetch, each with its [`LeaderFetch::after`].
    pub(super) fn free(&self) -> Vec<(Address, Option<PartitionId>)> {
        let free = self.0.iter().filter(|(_, leader_fetch)| leader_fetch.is_free());
        free.map(|(address, leader_fetch)| (address.clone(), leader_fetch.after)).collect()
    }

    /// Removes a leader that no longer leads any of the session's partitions.
    pub(super) fn close(&mut self, address: &Address) {
        self.0.remove(address);
    }

    /// Returns whether a fetch from another node is in progress.
    pub(super) fn has_remote(&self) -> bool {
        self.0.iter().any(|(address, leader_fetch)| address.is_some() && leader_fetch.fetch.is_some())
    }

    /// Sends a fetch to a leader. Replaces the current fetch, if any.
    pub(super) fn ask(
        &mut self,
        leader: Option<LeaderHint>,
        caller: &Session,
        asked: Vec<Wanted>,
        request: v1::FetchRequest,
    ) {
        let leader_fetch = self.leader(&address_of(leader.as_ref()));
        leader_fetch.is_outdated = false;
        let caller = caller.clone();
        let request = v1::FetchRequest {
            partitions: asked.iter().map(fetch_partition).collect(),
            max_wait_ms: u32::try_from(READ_WAIT.as_millis()).unwrap_or(u32::MAX),
            ..request
        };
        leader_fetch.fetch = Some(Box::pin(async move {
            let answer = caller.fetch_from(leader.as_ref(), request).await;
            (asked, answer.map(|(answer, _)| answer))
        }));
    }

    /// Returns the next response from any leader. Waits forever if no fetch is in progress. Cancel-safe.
    pub(super) async fn next(&mut self) -> Fetched {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Fetched> {
        for (address, leader_fetch) in &mut self.0 {
            let Some(fetch) = &mut leader_fetch.fetch else { continue };
            if let Poll::Ready((asked, answer)) = fetch.as_mut().poll(context) {
                leader_fetch.fetch = None;
                return Poll::Ready(Fetched { address: address.clone(), asked, answer });
            }
        }
        Poll::Pending
    }
}

pub(super) fn address_of(leader: Option<&LeaderHint>) -> Address {
    leader.map(|leader| leader.address.clone())
}

fn fetch_partition(wanted: &Wanted) -> v1::FetchPartition {
    v1::FetchPartition {
        topic: wanted.topic.clone(),
        topic_id: wanted.key.partition.topic.to_string(),
        partition: wanted.key.partition.index.0,
        offset: wanted.offset.0,
        max_bytes: 0,
    }
}
