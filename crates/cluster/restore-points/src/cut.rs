//! Fixes the state that a restore point has, without using the bucket (B8).
//!
//! 1. Each partition holds its records from the log start on.
//! 2. The coordinators pause their commits, and the transactions that have ended get their markers.
//! 3. The groups are read, then the metadata, and then the end of each partition. The schema registry comes last.
//! 4. The coordinators resume, and say whether the pause has held.
//!
//! A transaction then has all its commit markers and offsets in the cut, or none. A restore aborts the open ones.
//!
//! A message is always stored in its next place before it is finished or deleted. This order sees the source before the
//! destination, so a restore may repeat a message, but does not lose it.

use std::sync::Arc;
use std::time::Duration;

use highwater_archive::Step;
use highwater_controller::MetadataImage;
use highwater_node_runtime::error::BrokerError;
use highwater_types::topic_name::SCHEMAS_TOPIC;
use highwater_types::{Gather as _, TopicId};
use tokio::time::{sleep, timeout};

use super::ask_leaders::{ANSWER_WAIT, Entries, partitions_of, shards_of};
use super::{Backups, RETRY_PAUSE, unavailable};

/// A cut takes milliseconds. Commits wait this long only if a node fails meanwhile, or the cluster is huge.
const PAUSES: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(8)];
/// A marker needs one sync, so an earlier look would find nothing new.
const MARKERS_POLL_MIN: Duration = Duration::from_millis(2);

pub(crate) struct Cut {
    pub(crate) image: Arc<MetadataImage>,
    pub(crate) shards: Entries,
    /// The entries have no objects yet.
    pub(crate) partitions: Entries,
    /// Whether the transactions that had ended have got their markers.
    pub(crate) has_markers: bool,
    /// Whether no transaction was committed meanwhile.
    pub(crate) was_paused: bool,
}

impl Backups {
    pub(crate) async fn cut(&self) -> Result<Cut, BrokerError> {
        let before = self.cluster.image();
        let held = self.gather(Step::Hold, partitions_of(&before)).await?;
        // If a participant is down, a pause would only delay the commits of others.
        if !self.wait_for_markers().await {
            return Ok(Cut { has_markers: false, ..self.read_cluster(&before, held).await? });
        }
        // A pause ends by itself, so that commits survive the loss of this node. A cut that was too slow gets a longer one.
        for pause in PAUSES {
            let cut = self.read_paused_cluster(&before, held.clone(), pause).await?;
            if cut.was_paused || !cut.has_markers {
                return Ok(cut);
            }
        }
        Err(unavailable(
            "commits could not be paused, because their coordinators keep changing or the nodes are slow",
        ))
    }

    async fn read_paused_cluster(
        &self,
        before: &MetadataImage,
        held: Entries,
        pause: Duration,
    ) -> Result<Cut, BrokerError> {
        let shards = shards_of(before);
        let paused = self.gather(Step::Pause(pause), shards.clone()).await?;
        let had_markers = self.wait_for_markers().await;
        let read = self.read_cluster(before, held).await;
        // The commits resume even if the read has failed.
        let resumed = self.gather(Step::Resume, paused.clone()).await?;
        let mut cut = read?;
        cut.has_markers &= had_markers;
        // A shard returns its token only if its pause has held, so equal entries prove that nothing was committed.
        cut.was_paused = paused.len() == shards.len() && resumed == paused;
        Ok(cut)
    }

    async fn read_cluster(&self, before: &MetadataImage, mut partitions: Entries) -> Result<Cut, BrokerError> {
        let shards = self.gather(Step::Groups, shards_of(before)).await?;
        let image = self.cluster.image();
        // A topic may just have been undeleted. Without a pause, the groups may also have the offsets of a newer transaction.
        let has_markers = self.wait_for_markers().await;
        let mut new = partitions_of(&image);
        new.retain(|id, _| before.partition(*id).is_none());
        partitions.append(&mut self.gather(Step::Hold, new).await?);
        partitions.retain(|id, _| image.partition(*id).is_some());
        // A schema is registered before its records are written, so the later end has all that they need (SR3).
        let registry = partitions.extract_if(.., |id, _| Some(id.topic) == registry_of(&image)).gather();
        partitions = self.gather(Step::Cut, partitions).await?;
        partitions.append(&mut self.gather(Step::Cut, registry).await?);
        let now = self.cluster.image();
        if now.backup().restored_from != before.backup().restored_from || shards_of(&now) != shards_of(before) {
            return Err(unavailable("the cluster's groups were created meanwhile"));
        }
        if registry_of(&now) != registry_of(&image) {
            return Err(unavailable("the schema registry was created meanwhile"));
        }
        Ok(Cut { image, shards, partitions, has_markers, was_paused: false })
    }

    /// Waits only for the transactions that have ended by now. Returns whether they are complete.
    async fn wait_for_markers(&self) -> bool {
        let mut awaited: Option<Vec<_>> = None;
        let mut pause = MARKERS_POLL_MIN;
        let wait = async {
            loop {
                if let Ok(ending) = self.transactions.list_unmarked().await {
                    let awaited = awaited.get_or_insert_with(|| ending.clone());
                    awaited.retain(|transaction| ending.contains(transaction));
                    if awaited.is_empty() {
                        return;
                    }
                }
                sleep(pause).await;
                pause = RETRY_PAUSE.min(2 * pause);
            }
        };
        timeout(ANSWER_WAIT, wait).await.is_ok()
    }
}

/// Returns the topic of the schema registry. It keeps its id in a restore.
pub(crate) fn registry_of(image: &MetadataImage) -> Option<TopicId> {
    image.topic_by_name(SCHEMAS_TOPIC).map(|topic| topic.id)
}
