//! The client's shared view of the cluster: nodes, partition leaders, and the newest metadata version observed.
//! Used by all producers, consumers and admin calls of the client.
//!
//! Metadata is fetched on first use of a topic. It is refreshed when it exceeds its maximum age, or when a
//! response or a connection failure shows that it is stale. Concurrent callers share a single refresh
//! ([`MetadataRefresh`]), regardless of how many partitions have lost their leader. Only the list of nodes is
//! also refreshed in the background.

mod metadata_cache;
mod metadata_refresh;
mod node_discovery;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_proto::v1::{
    DescribeClusterRequest, DescribeClusterResponse, DescribeTopicsRequest, DescribeTopicsResponse,
    ErrorDetail, LeaderHint, describe_topics_result,
};
use highwater_types::ErrorCode;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::ClientConfig;
use crate::connections::{Connections, Server};
use crate::error::ClientError;
use crate::queue::{Replies, Writers};
use crate::topic::{PartitionKey, TopicMetadata};

use metadata_cache::MetadataCache;
use metadata_refresh::MetadataRefresh;

pub(crate) use metadata_cache::LeaderLocation;

/// How long a partition must be without a reachable leader before the client sends the partition's requests to
/// any server, which forwards them. Elections usually take less time.
pub(crate) const FORWARD_AFTER: Duration = Duration::from_secs(3);
/// Maximum number of consecutive leader changes that the client follows for a partition without backing off. A
/// successful request resets the count. Without this limit, two nodes that name each other as the leader would
/// cause a tight retry loop.
pub(crate) const MOVES_WITHOUT_BACKOFF: u32 = 3;

/// Metadata and connections of one client.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) connections: Connections,
    pub(crate) config: ClientConfig,
    /// Virtual host of the client's queues. Empty for `/`, as in requests.
    pub(crate) virtual_host: String,
    /// Receives the replies to all calls of the client.
    pub(crate) replies: Replies,
    pub(crate) writers: Writers,
    cache: RwLock<MetadataCache>,
    /// Incremented on every metadata update and at the end of each refresh. Tasks waiting for a leader
    /// recheck the cache on each change.
    changed: watch::Sender<u64>,
    refresh: Mutex<MetadataRefresh>,
    /// Newest metadata version observed in a response.
    version_seen: AtomicU64,
}

impl Cluster {
    /// Creates the client's state. Validates the server addresses without connecting.
    pub(crate) fn new(config: &ClientConfig) -> Result<Self, ClientError> {
        let connections = Connections::new(config)?;
        let cache = RwLock::new(MetadataCache::new(connections.socket().cloned()));
        Ok(Self {
            connections,
            config: config.clone(),
            virtual_host: String::new(),
            replies: Replies::default(),
            writers: Writers::default(),
            cache,
            changed: watch::Sender::new(0),
            refresh: Mutex::default(),
            version_seen: AtomicU64::new(0),
        })
    }

    pub(crate) fn leader_location(&self, key: &PartitionKey) -> LeaderLocation {
        self.cache.read().leader_location(key)
    }

    /// Returns the address of the partition's leader if it is known. Otherwise, returns the address of the
    /// current server, which can forward the request to the leader.
    pub(crate) fn best_address(&self, key: &PartitionKey) -> Arc<str> {
        match self.leader_location(key) {
            LeaderLocation::At(address) => address,
            LeaderLocation::NoLeader | LeaderLocation::Unknown => self.connections.current(),
        }
    }

    /// Returns a receiver that is notified when partition leaders may have changed.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Returns the lowest acceptable metadata version: the newest version observed so far. The client never
    /// goes back to older metadata.
    pub(crate) fn metadata_version_min(&self) -> u64 {
        self.version_seen.load(Ordering::Relaxed)
    }

    /// Records `version` as the newest metadata version observed, unless a newer one is already known.
    pub(crate) fn saw_metadata_version(&self, version: u64) {
        self.version_seen.fetch_max(version, Ordering::Relaxed);
    }

    /// Handles an error response from the node at `address`. If the node does not lead the partition or cannot
    /// currently serve it, updates the cached leader or refreshes the metadata. Returns true if the partition
    /// is now known to have a different leader.
    pub(crate) fn on_refusal(
        self: &Arc<Self>,
        key: &PartitionKey,
        address: &str,
        detail: &ErrorDetail,
    ) -> bool {
        let has_moved = match (detail.error_code(), &detail.leader) {
            (Some(ErrorCode::NotLeader), Some(hint)) => self.cache.write().apply_hint(key, hint),
            (Some(ErrorCode::NotLeader), None) => {
                self.cache.write().clear_leader(key, address);
                false
            }
            (Some(ErrorCode::LeaderNotAvailable | ErrorCode::Unavailable), _) => false,
            _ => return false,
        };
        if has_moved {
            self.announce();
        } else {
            self.refresh_leaders(&key.topic);
        }
        has_moved
    }

    /// Caches a partition's leader, as reported by a node that forwarded a request to it.
    pub(crate) fn on_forwarded(&self, key: &PartitionKey, leader: &LeaderHint) {
        if self.cache.write().apply_hint(key, leader) {
            self.announce();
        }
    }

    /// Fetches the current metadata of a topic. Cancel-safe.
    pub(crate) async fn topic(&self, name: &str) -> Result<TopicMetadata, ClientError> {
        let request = DescribeTopicsRequest { names: vec![name.to_owned()], ..Default::default() };
        let response = self.describe_topics(request).await?;
        self.learn_nodes().await;
        let result = response.results.into_iter().next().and_then(|result| result.result);
        match result.ok_or_else(|| self.protocol("no result for a topic"))? {
            describe_topics_result::Result::Error(detail) => Err(detail.into()),
            describe_topics_result::Result::Topic(topic) => {
                TopicMetadata::of(&topic).ok_or_else(|| self.protocol("a topic without partitions"))
            }
        }
    }

    /// Fetches the addresses of the nodes if some are missing, so that the client outlives its first servers. Cancel-safe.
    pub(crate) async fn learn_nodes(&self) {
        if self.cache.read().lacks_nodes() {
            // Without the addresses, requests can still go through the first servers.
            let _ = self.describe_cluster().await;
        }
    }

    /// Switches to a reachable server, unless there is only one server. Call this before sending a request
    /// that must not be retried. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if no server is reachable.
    pub(crate) async fn find_live(&self) -> Result<(), ClientError> {
        if self.connections.count() == 1 {
            return Ok(());
        }
        match self.describe_cluster().await {
            Err(error @ ClientError::Connection { .. }) => Err(error),
            _ => Ok(()),
        }
    }

    /// Describes topics using metadata no older than the newest version observed. Cancel-safe.
    pub(crate) async fn describe_topics(
        &self,
        request: DescribeTopicsRequest,
    ) -> Result<DescribeTopicsResponse, ClientError> {
        let ask = || async {
            let call = |server: Server| {
                let request = request.clone();
                async move { server.admin().describe_topics(request).await }
            };
            self.connections.read_any(call).await
        };
        let response = self.new_enough(ask, |response| response.metadata_version).await?;
        self.update_topics(&response);
        Ok(response)
    }

    /// Fetches the descriptions of all nodes. The response is no older than the newest metadata version that
    /// this client has observed. Cancel-safe.
    pub(crate) async fn describe_cluster(&self) -> Result<DescribeClusterResponse, ClientError> {
        let call = |server: Server| async move {
            server.admin().describe_cluster(DescribeClusterRequest::default()).await
        };
        let ask = || self.connections.read_any(call);
        let response = self.new_enough(ask, |response| response.metadata_version).await?;
        self.update_nodes(&response);
        Ok(response)
    }

    /// Repeats `ask` until the response is at least as new as the newest metadata version observed. Switches to
    /// another server before each retry.
    async fn new_enough<T, F>(&self, ask: impl Fn() -> F, version: fn(&T) -> u64) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let wanted = self.metadata_version_min();
        let deadline = Instant::now() + self.config.request_timeout;
        let mut backoff = self.config.leader_backoff();
        loop {
            let answer = ask().await?;
            let has = version(&answer);
            if has >= wanted {
                self.saw_metadata_version(has);
                return Ok(answer);
            }
            let retry_at = Instant::now() + backoff.next_wait();
            if retry_at >= deadline {
                return Err(ClientError::StaleMetadata { version: has, wanted });
            }
            self.connections.rotate();
            tokio::time::sleep_until(retry_at).await;
        }
    }

    fn update_topics(&self, response: &DescribeTopicsResponse) {
        let mut is_news = false;
        let mut cache = self.cache.write();
        for result in &response.results {
            is_news |= match &result.result {
                Some(describe_topics_result::Result::Topic(topic)) => cache.update_topic(topic),
                Some(describe_topics_result::Result::Error(detail)) => {
                    detail.error_code() == Some(ErrorCode::UnknownTopicOrPartition)
                        && cache.remove_topic(&result.name)
                }
                None => false,
            };
        }
        drop(cache);
        if is_news {
            self.announce();
        }
    }

    fn update_nodes(&self, response: &DescribeClusterResponse) {
        self.connections.set_external_addresses(&response.external_addresses);
        let mut cache = self.cache.write();
        let is_news = cache.update_nodes(&response.nodes);
        let addresses = cache.addresses();
        drop(cache);
        // Also without news: a leader hint gives a new address only to the cache.
        self.connections.set_nodes(addresses);
        if is_news {
            self.announce();
        }
    }

    fn announce(&self) {
        self.changed.send_modify(|count| *count += 1);
    }

    pub(crate) fn protocol(&self, what: &'static str) -> ClientError {
        ClientError::Protocol { server: self.connections.current().to_string(), what }
    }
}

/// Returns a random duration between `wait / 2` and `wait`.
fn jittered(wait: Duration, config: &ClientConfig) -> Duration {
    highwater_types::Backoff::new(wait, wait, Arc::clone(&config.random)).next_wait()
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1::NodeDescription;
    use highwater_types::PartitionIndex;

    use super::*;

    #[tokio::test]
    async fn a_node_whose_new_address_was_first_in_a_leader_hint_replaces_a_failed_server() {
        let cluster = Cluster::new(&ClientConfig::new(["old:1"])).expect("an address");
        let listed_at = |address: &str| DescribeClusterResponse {
            nodes: vec![NodeDescription { node_id: 1, address: address.into(), rack: String::new() }],
            ..Default::default()
        };
        cluster.update_nodes(&listed_at("old:1"));

        let key = PartitionKey { topic: "t".into(), topic_id: "id".into(), partition: PartitionIndex(0) };
        cluster.on_forwarded(&key, &LeaderHint { node_id: 1, address: "new:1".into() });
        cluster.update_nodes(&listed_at("new:1"));

        cluster.connections.mark_failed(&"old:1".into());
        assert_eq!(&*cluster.connections.current(), "new:1");
    }
}
