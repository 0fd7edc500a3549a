//! Refreshes the metadata of topics that have partitions without a known leader. Only one refresh runs at a
//! time, and it covers up to [`TOPICS_MAX`] topics. A short pause between refreshes gives elections time to
//! finish.
//!
//! A background task runs only while refreshes are requested. A caller that still does not know the leader
//! after a refresh requests another one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{DescribeClusterRequest, DescribeTopicsRequest};
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, LeaderLocation, jittered};
use crate::connections::Server;
use crate::error::ClientError;
use crate::topic::PartitionKey;

/// Timeout of the first refresh. Doubles with each consecutive refresh that gets no response.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// Number of consecutive refreshes at the short interval. If a partition still has no leader after that, the
/// cause is probably not an election, and the interval grows.
const FAST_REFRESHES: u32 = 100;
/// Maximum number of topics per refresh.
const TOPICS_MAX: usize = 100;

/// Requested topics and refresh timing.
#[derive(Debug, Default)]
pub(crate) struct MetadataRefresh {
    requested: BTreeSet<Arc<str>>,
    is_running: bool,
    last_refresh: Option<Instant>,
    /// Number of consecutive refreshes without a long pause in between.
    consecutive: u32,
    /// Number of consecutive refreshes without a response.
    unanswered: u32,
}

impl Cluster {
    /// Requests a refresh of a topic's partition leaders and returns immediately. [`Cluster::changes`] fires
    /// when the refresh finishes, even if it fails.
    pub(crate) fn refresh_leaders(self: &Arc<Self>, topic: &Arc<str>) {
        let mut refresh = self.refresh.lock();
        if !refresh.requested.contains(topic) {
            refresh.requested.insert(Arc::clone(topic));
        }
        if !refresh.is_running {
            refresh.is_running = true;
            let cluster = Arc::clone(self);
            tokio::spawn(async move { cluster.run_refreshes().await });
        }
    }

    /// Returns once the answer is overdue and the partition has a new leader. A paused node neither answers nor closes
    /// its connection.
    pub(crate) async fn until_replaced(self: &Arc<Self>, key: &PartitionKey, asked: &Arc<str>, wait: Duration) {
        let before = self.leader_location(key);
        sleep(wait + self.config.stall_timeout).await;
        loop {
            self.connections.switch_from(asked);
            self.refresh_leaders(&key.topic);
            sleep(self.config.stall_timeout).await;
            let now = self.leader_location(key);
            if now != before && matches!(&now, LeaderLocation::At(leader) if leader != asked) {
                return;
            }
        }
    }

    async fn run_refreshes(self: Arc<Self>) {
        while let Some(not_before) = self.next_refresh() {
            tokio::time::sleep_until(not_before).await;
            let (names, unanswered) = self.take_requested();
            let timeout =
                REFRESH_TIMEOUT.saturating_mul(1 << unanswered.min(5)).min(self.config.request_timeout);
            let outcome = self.refresh_once(names, timeout).await;
            if let Err(error) = &outcome {
                tracing::debug!(%error, "no response to a metadata refresh");
            }
            // Use another server next time, since this one may not know the new leader yet.
            self.connections.rotate();
            {
                let mut refresh = self.refresh.lock();
                refresh.unanswered = if outcome.is_ok() { 0 } else { unanswered.saturating_add(1) };
                refresh.last_refresh = Some(Instant::now());
            }
            self.announce();
            // Let the woken tasks run first, since they may request another refresh.
            tokio::task::yield_now().await;
        }
    }

    /// Returns the time of the next refresh, or `None` if none is requested and the task can exit.
    fn next_refresh(&self) -> Option<Instant> {
        let now = Instant::now();
        let mut refresh = self.refresh.lock();
        if refresh.requested.is_empty() {
            refresh.is_running = false;
            return None;
        }
        let quiet = self.config.leader_retry.max(self.config.backoff_max).saturating_mul(2);
        let Some(last_refresh) = refresh.last_refresh.filter(|last_refresh| now < *last_refresh + quiet) else {
            refresh.consecutive = 0;
            return Some(now);
        };
        refresh.consecutive = refresh.consecutive.saturating_add(1);
        let is_quick = refresh.consecutive <= FAST_REFRESHES;
        let wait = if is_quick { self.config.leader_retry } else { self.config.backoff_max };
        Some(last_refresh + jittered(wait, &self.config))
    }

    fn take_requested(&self) -> (Vec<String>, u32) {
        let mut refresh = self.refresh.lock();
        let mut names = Vec::new();
        while names.len() < TOPICS_MAX
            && let Some(name) = refresh.requested.pop_first()
        {
            names.push(name.to_string());
        }
        (names, refresh.unanswered)
    }

    async fn refresh_once(&self, names: Vec<String>, timeout: Duration) -> Result<(), ClientError> {
        let address = self.connections.current();
        let nodes = |server: Server| async move {
            server.admin().describe_cluster(DescribeClusterRequest::default()).await
        };
        let topics = |server: Server| {
            let request = DescribeTopicsRequest { names: names.clone(), ..Default::default() };
            async move { server.admin().describe_topics(request).await }
        };
        let (nodes, topics) = tokio::join!(
            self.connections.call_at(&address, timeout, nodes),
            self.connections.call_at(&address, timeout, topics)
        );
        if let Ok(nodes) = nodes
            && nodes.metadata_version >= self.metadata_version_min()
        {
            self.update_nodes(&nodes);
        }
        let topics = topics?;
        if topics.metadata_version >= self.metadata_version_min() {
            self.saw_metadata_version(topics.metadata_version);
            self.update_topics(&topics);
        }
        Ok(())
    }
}
