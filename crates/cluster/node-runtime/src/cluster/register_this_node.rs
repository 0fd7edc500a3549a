//! Registers this node with the cluster, keeps it registered, and detects its removal.
//!
//! A node holds the feature level by registering as if it supported no newer one. Metadata leaders
//! respect that, also while the node is down.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_controller::{FeatureLevel, MetadataCommand, MetadataImage, NodeRegistration};
use highwater_types::{ErrorCode, limits};
use tokio::time::{Instant, sleep};

use super::{Cluster, KafkaListener, NodeMembership};
use crate::error::BrokerError;

/// Maximum time to wait until the local metadata contains this node's registration. The node then registers
/// again, because it might have been removed from the cluster. A removed node receives no metadata, so it
/// learns of its removal only when a registration is rejected.
const SHOWN_WITHIN: Duration = Duration::from_secs(5);
/// Interval between log messages while the node waits to join.
const STILL_WAITING: Duration = Duration::from_secs(10);

/// Interval between two attempts while the cluster needs the data of this node's earlier directory.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// Time before such a refusal is first logged, and between two log lines. Right after a node has stopped, its partitions still hold
/// elections, and the refusal ends by itself.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(3);

impl Cluster {
    /// Registers this node, bootstrapping the cluster first if necessary. Returns once this node has the
    /// cluster's metadata, at a level that it can serve. A node that is already registered updates its registration in the
    /// background.
    pub(crate) async fn join(self: &Arc<Self>) -> Result<(), BrokerError> {
        if self.is_founder && self.image().cluster().is_none() && self.metadata_group.is_sole_voter() {
            let (cluster, at) = (self.id, self.clock.now());
            let born = MetadataCommand::ClusterBorn { cluster, feature_level: self.feature_level_max(), at };
            self.propose(&born).await?;
        }
        self.wait_for_served_level().await?;
        let is_known =
            self.image().node(self.own.id).is_some_and(|node| node.incarnation == self.own.incarnation);
        if is_known && !self.metadata_group.is_sole_voter() {
            let cluster = Arc::clone(self);
            tokio::spawn(async move { cluster.register_again().await });
            return Ok(());
        }
        self.register_until_accepted().await?;
        // A new node learns the level only now.
        self.wait_for_served_level().await
    }

    /// Waits until the metadata leader has raised the cluster of an old release.
    async fn wait_for_served_level(&self) -> Result<(), BrokerError> {
        let old_level = |image: &MetadataImage| {
            image
                .cluster()
                .map(|cluster| cluster.feature_level)
                .filter(|level| *level < FeatureLevel::OLDEST_SERVED)
        };
        let mut images = self.watch();
        while let Some(level) = old_level(&self.image()) {
            let obstacle = format!(
                "the cluster has feature level {level}, and this version serves from level {}: stop the nodes that run \
                 another version, and start them with this one. The level rises once a majority runs",
                FeatureLevel::OLDEST_SERVED
            );
            self.known.obstacle.send_replace(Some(obstacle.clone()));
            tokio::select! {
                () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
                _ = images.wait_for(|image| old_level(image).is_none()) => {}
                () = sleep(STILL_WAITING) => tracing::warn!("{obstacle}"),
            }
            self.known.obstacle.send_replace(None);
        }
        Ok(())
    }

    /// Returns whether a majority of the metadata group has accepted this process, which then had the newest metadata.
    pub fn is_registered(&self) -> bool {
        self.is_registered.load(Ordering::Relaxed)
    }

    /// Registers this node again after a restart. A rejection means that the cluster has removed the node since
    /// its last run.
    async fn register_again(&self) {
        if let Err(error) = self.register_until_accepted().await
            && !self.stopping.is_cancelled()
        {
            self.rejection.send_replace(Some(error.to_string()));
        }
    }

    /// Waits until this node is no longer a member of the cluster, and returns the reason. Cancel-safe.
    pub async fn removed(&self) -> String {
        let NodeRegistration { id: node, incarnation, .. } = &self.own;
        let mut rejection = self.rejection.subscribe();
        tokio::select! {
            membership = self.known.removed(*node, *incarnation) => {
                let fate = match membership {
                    NodeMembership::Replaced { by } => format!("has another data directory now, of incarnation {by}"),
                    NodeMembership::Removed | NodeMembership::Member => "was removed from the cluster".to_owned(),
                };
                format!("node {node} {fate}; started with an empty data directory it joins anew")
            }
            // Never fails, because the sender lives as long as `self`.
            Ok(rejection) = rejection.wait_for(Option::is_some) => rejection.clone().unwrap_or_default(),
        }
    }

    /// Registers this node, retrying until a metadata leader responds.
    async fn register_until_accepted(&self) -> Result<(), BrokerError> {
        let (mut logged, mut logged_at) = (String::new(), Instant::now());
        loop {
            let registering = async {
                let mut registering = std::pin::pin!(self.register(SHOWN_WITHIN));
                loop {
                    tokio::select! {
                        registered = &mut registering => break registered,
                        () = sleep(STILL_WAITING) => {
                            let seeds = self.seeds.join(", ");
                            tracing::info!(seeds, "waiting for the cluster to accept this node");
                        }
                    }
                }
            };
            let registered = tokio::select! {
                () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
                registered = registering => registered,
            };
            match registered {
                Ok(level) => {
                    self.log_hold(level);
                    self.is_registered.store(true, Ordering::Relaxed);
                    return Ok(());
                }
                Err(error) if error.code == ErrorCode::Timeout => {
                    tracing::warn!(%error, "the cluster has not accepted this node yet; trying again");
                }
                Err(BrokerError { code: ErrorCode::Throttled, message, .. }) => {
                    if message != logged && logged_at.elapsed() >= REFUSAL_LOG_INTERVAL {
                        tracing::warn!("{message}");
                        (logged, logged_at) = (message.clone(), Instant::now());
                    }
                    self.known.obstacle.send_replace(Some(message));
                    // At the old node's address, the others would take this process for that node, and send clients to it.
                    self.host.withhold_support(ASK_AGAIN * 3);
                    sleep(ASK_AGAIN).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Brings this node's metadata up to date. On return, it includes every change that was committed before
    /// the call. To achieve this, the node registers again, which does not change the metadata.
    ///
    /// # Errors
    /// Returns an error if no metadata leader responds in time.
    pub async fn refresh(&self) -> Result<(), BrokerError> {
        self.register(Duration::from_millis(limits::ADMIN_TIMEOUT_MS)).await.map(drop)
    }

    /// Commits this node's registration. Returns the feature level in it: the node's maximum, or the cluster's level
    /// if that is higher.
    async fn register(&self, shown_within: Duration) -> Result<FeatureLevel, BrokerError> {
        let present = self.image().cluster().map_or(FeatureLevel::ONE_NODE, |cluster| cluster.feature_level);
        let mut level = present.clamp(self.feature_level_max(), FeatureLevel::NEWEST);
        loop {
            let registered_at = self.clock.now();
            let mut node = NodeRegistration { feature_level_newest: level, registered_at, ..self.own.clone() };
            if let Some(address) = self.kafka_external_address.lock().clone() {
                node.addresses.insert(KafkaListener::External.name().to_owned(), address);
            }
            let command = MetadataCommand::RegisterNode { cluster: self.id, node };
            match self.propose_until_shown(&command, Some(shown_within)).await {
                // A node with no or old metadata does not know the cluster's level, and the refusal has no field for
                // it. Single steps find it without passing it. A refusal for another reason is returned at the end.
                Err(error) if error.code == ErrorCode::InvalidRequest && level < FeatureLevel::NEWEST => {
                    level = FeatureLevel(level.0 + 1);
                }
                outcome => return outcome.map(|_| level),
            }
        }
    }

    fn log_hold(&self, registered: FeatureLevel) {
        let (max, newest) = (self.feature_level_max(), FeatureLevel::NEWEST);
        if registered > max {
            tracing::warn!(
                "cluster.feature_level_max is {max}, but the cluster already has feature level {registered}: it stays \
                 there, and cannot go back to a version without that level"
            );
        } else if registered < newest {
            tracing::warn!(
                "this node holds the feature level at {registered}, although it supports {newest}: remove \
                 cluster.feature_level_max to finish the upgrade"
            );
        }
    }
}
