//! The replicated metadata on this node. Applies committed commands to the state machine in
//! [`highwater_controller`] and publishes each new image.
//!
//! The applier publishes the new image before it returns the response to the command. A caller that has received the
//! response therefore sees the change in this node's image.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{ConsensusError, Proposal, RaftGroup};
use highwater_controller::{MetadataCommand, MetadataImage, MetadataResponse, MetadataState, codec};
use highwater_storage::{Applied, Applier, Entry, Payload, RestoreError};
use highwater_types::{ErrorCode, limits};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Cluster;
use crate::error::BrokerError;

/// Metadata applied by this node. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Metadata {
    state: Arc<Mutex<MetadataState>>,
    /// Each request takes the image several times. A clone of the image itself would update nine reference counts.
    images: watch::Sender<Arc<MetadataImage>>,
    /// Version of the last image in which a topic, a queue, a setting or the feature level changed.
    topics: watch::Sender<u64>,
    /// Whether the newest image contains quotas. Stored in an atomic, because every request checks it.
    has_quotas: Arc<AtomicBool>,
}

impl Metadata {
    pub(crate) fn new() -> Self {
        let images = watch::Sender::new(Arc::default());
        Self { state: Arc::default(), images, topics: watch::Sender::new(0), has_quotas: Arc::default() }
    }

    /// Returns the applier for the metadata log.
    pub(crate) fn applier(&self) -> Box<dyn Applier> {
        Box::new(MetadataApplier { metadata: self.clone() })
    }

    /// Returns the newest image.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.images.borrow().clone()
    }

    /// Returns a receiver for new images. A slow receiver may skip images, but always gets the latest one.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.subscribe()
    }

    /// Returns a receiver that is notified when a topic, a queue, a setting or the feature level changes.
    pub(crate) fn watch_topics(&self) -> watch::Receiver<u64> {
        self.topics.subscribe()
    }

    /// Returns whether the newest image contains quotas. Takes no lock.
    pub(crate) fn has_quotas(&self) -> bool {
        self.has_quotas.load(Ordering::Relaxed)
    }

    fn publish(&self, image: &MetadataImage) {
        let before = self.images.send_replace(Arc::new(image.clone()));
        self.has_quotas.store(!image.access().quotas.is_empty(), Ordering::Relaxed);
        let level = |image: &MetadataImage| image.cluster().map(|cluster| cluster.feature_level);
        let has_same_queues = before.hosts().shares_queues_with(image.hosts());
        let has_same_settings = Arc::ptr_eq(before.settings(), image.settings());
        let is_same = has_same_queues && has_same_settings && level(&before) == level(image);
        if !before.shares_topics_with(image) || !is_same {
            self.topics.send_replace(image.version().0);
        }
    }

    /// Waits until this node has applied `version`.
    ///
    /// # Errors
    /// Returns `TIMEOUT` if the deadline for admin requests passes first.
    async fn wait_for_version(&self, version: u64) -> Result<(), BrokerError> {
        let mut images = self.watch();
        let deadline = Duration::from_millis(limits::ADMIN_TIMEOUT_MS);
        let reached = images.wait_for(|image| image.version().0 >= version);
        // The only possible error is the timeout. `reached` itself cannot fail, because the sender lives as
        // long as `self`.
        if timeout(deadline, reached).await.is_ok() {
            return Ok(());
        }
        let (ms, now) = (limits::ADMIN_TIMEOUT_MS, self.images.borrow().version().0);
        let message = format!(
            "this node did not get metadata version {version} within {ms} ms; it has version {now}: try again, or ask another node"
        );
        Err(BrokerError::new(ErrorCode::Timeout, message).with_metadata_version(now))
    }

    /// Checks whether the state machine would accept a command now.
    pub(crate) fn check(&self, command: &MetadataCommand) -> Result<(), BrokerError> {
        self.state.lock().check(command).map_err(|error| {
            let refusal = error.refusal();
            BrokerError::new(refusal.code, refusal.message)
        })
    }

    /// Commits an encoded command and returns the encoded response. On return, [`Metadata::image`] reflects
    /// the command. If the future is dropped, the command may or may not be committed.
    pub(crate) async fn propose(&self, group: &RaftGroup, command: Bytes) -> Result<Bytes, BrokerError> {
        self.check_proposal(group, &command)?;
        let proposed = group
            .propose(Proposal::Control(command))
            .await
            .map_err(|error| translate(&error, &self.image()))?;
        Ok(proposed.response)
    }

    /// Rejects a command before it enters the log if any node would be unable to apply it.
    fn check_proposal(&self, group: &RaftGroup, command: &[u8]) -> Result<(), BrokerError> {
        let decoded =
            codec::decode_command(command).map_err(|error| BrokerError::invalid_request(error.to_string()))?;
        let Err(error) = self.image().check_proposal(&decoded) else { return Ok(()) };
        let status = group.status();
        if status.is_leader && !status.is_serving {
            let message = "the new leader of the cluster's metadata has not applied all committed changes yet";
            return Err(BrokerError::new(ErrorCode::LeaderNotAvailable, message));
        }
        let refusal = error.refusal();
        Err(BrokerError::new(refusal.code, refusal.message))
    }

    /// Decodes a response from the state machine. Converts a rejection to an error.
    pub(crate) fn read_response(&self, response: &[u8]) -> Result<MetadataResponse, BrokerError> {
        match codec::decode_response(response) {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(refusal)) => Err(BrokerError::new(refusal.code, refusal.message)
                .with_metadata_version(self.images.borrow().version().0)),
            Err(error) => Err(BrokerError::new(ErrorCode::Internal, error.to_string())),
        }
    }
}

impl Cluster {
    /// Waits until this node has applied the given metadata version. Returns immediately for version 0.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns `TIMEOUT` if the deadline for admin requests passes first, and `UNAVAILABLE` if the node is
    /// shutting down.
    pub async fn wait_for_version(&self, version: u64) -> Result<(), BrokerError> {
        if version <= self.version() {
            return Ok(());
        }
        tokio::select! {
            () = self.stopping.cancelled() => Err(BrokerError::stopping()),
            reached = self.metadata.wait_for_version(version) => reached,
        }
    }
}

/// Converts an error from the metadata group to an error for the client.
fn translate(error: &ConsensusError, image: &MetadataImage) -> BrokerError {
    let code = match error {
        ConsensusError::NotLeader { leader: Some(_) } => ErrorCode::NotLeader,
        ConsensusError::NotLeader { leader: None } => ErrorCode::LeaderNotAvailable,
        // Clients then try another node.
        ConsensusError::Quarantined { .. } if image.nodes().len() > 1 => ErrorCode::Unavailable,
        ConsensusError::Quarantined { .. } => ErrorCode::Quarantined,
        ConsensusError::Stopped => ErrorCode::Unavailable,
        ConsensusError::Store(error) if error.is_no_space() => ErrorCode::NoSpace,
        ConsensusError::Unknown { .. } | ConsensusError::NoLeader { .. } => ErrorCode::Unavailable,
        _ => ErrorCode::Timeout,
    };
    BrokerError::new(code, format!("the cluster's metadata could not be changed: {error}"))
}

/// Applies the metadata log to the state machine.
struct MetadataApplier {
    metadata: Metadata,
}

impl Applier for MetadataApplier {
    /// Returns an error for a committed command that only newer builds can apply. Skipping it instead would
    /// make this node's metadata diverge from that of nodes with a newer build.
    fn check(&self, entry: &Entry) -> Result<(), String> {
        let Payload::Control(command) = &entry.payload else { return Ok(()) };
        self.metadata.state.lock().check_encoded(command).map_err(|error| error.to_string())
    }

    fn apply(&mut self, entry: &Entry) -> Applied {
        let Payload::Control(command) = &entry.payload else {
            return Applied::default();
        };
        let mut state = self.metadata.state.lock();
        let (response, delta) = state.apply_encoded(command).expect("the command was checked");
        if delta.from != delta.to {
            self.metadata.publish(state.image());
        }
        Applied { response, log_start: None }
    }

    fn snapshot(&self) -> Bytes {
        self.metadata.state.lock().snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let restored = if snapshot.is_empty() {
            MetadataState::default()
        } else {
            MetadataState::restore(snapshot).map_err(|error| RestoreError(error.to_string()))?
        };
        let mut state = self.metadata.state.lock();
        *state = restored;
        self.metadata.publish(state.image());
        Ok(())
    }
}
