//! Performs the duties of a partition leader other than appending: marks new partitions as ready, and changes
//! the members of the Raft group to match the replicas assigned in the metadata.
//!
//! Only the leader changes the members, one safe step at a time. A new leader continues from the current
//! members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_consensus::MemberStatus;
use highwater_controller::{MetadataCommand, MetadataImage, PartitionPhase, TopicRecord};
use highwater_types::{Gather as _, PartitionId, PartitionIndex, TopicId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::SETTLE;
use super::start_replica_moves::{Basis, LOOK_AGAIN, Led, Progress, Stepped};
use crate::cluster::Cluster;
use crate::leaders::Leaders;
use crate::remote::Leadership;
use crate::replicas::LocalReplicas;

/// Maximum number of topics that are marked as ready concurrently. Their commands share the syncs of the metadata log.
const READY_AT_ONCE: usize = 32;
/// Check interval while a reachable replica is not in sync. No event signals that it has caught up, and rolling
/// restarts wait for that.
const CATCH_UP_INTERVAL: Duration = Duration::from_secs(1);

/// Supervises the partitions led by this node.
pub(super) struct PartitionSupervisor {
    pub(super) cluster: Arc<Cluster>,
    pub(super) leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
}

impl PartitionSupervisor {
    pub(super) fn new(cluster: Arc<Cluster>, leaders: Arc<Leaders>, replicas: Arc<LocalReplicas>) -> Self {
        Self { cluster, leaders, replicas }
    }

    /// Checks all partitions led by this node after every change and at regular intervals, which are shorter
    /// while work remains.
    ///
    /// Member changes can take seconds, so they run in a separate task. Meanwhile, this loop continues to
    /// publish the partitions led by this node and to mark new partitions as ready.
    pub(super) async fn run(self: Arc<Self>) {
        let mut images = self.cluster.watch();
        let mut changes = self.replicas.host().changes();
        let mut settled = SettledPartitions::default();
        // Contains at most one task, which is aborted when this future is dropped.
        let mut steps = JoinSet::new();
        loop {
            images.borrow_and_update();
            changes.borrow_and_update();
            let began = Instant::now();
            let (led, mut progress) = self.led();
            let image = self.cluster.image();
            let leaderships = leaderships(&image, &led);
            let pause_max = self.pause_max(&leaderships);
            settled.keep_only(&leaderships);
            self.leaders.set_own(leaderships);
            // The lag of the metadata's replicas has to be sampled regularly too.
            self.cluster.metadata_group().member_statuses();
            self.mark_new_partitions_ready(&image, &led).await;
            let was_stepping = !steps.is_empty();
            if !was_stepping {
                let open = settled.needing_steps(&image, led);
                steps.spawn(Arc::clone(&self).take_steps_and_rest(image, open, began));
            }
            let took = began.elapsed();
            let mut look_at = Instant::now() + progress.pause().min(pause_max);
            loop {
                tokio::select! {
                    changed = images.changed() => if changed.is_err() { return } else { break },
                    changed = changes.changed() => if changed.is_err() { return } else { break },
                    Some(stepped) = steps.join_next() => {
                        let stepped = stepped.expect("a step does not panic, and is not aborted alone");
                        if settled.note(stepped) == Progress::Unsettled {
                            progress = Progress::Unsettled;
                        }
                        // Steps that were already running when this check began might be based on older
                        // metadata. Check again immediately.
                        let pause = if was_stepping { Duration::ZERO } else { progress.pause().min(pause_max) };
                        look_at = Instant::now() + pause;
                    }
                    () = sleep_until(look_at) => break,
                }
            }
            // After a slow check, wait longer, so that the next one covers more changes.
            sleep(took.clamp(SETTLE, LOOK_AGAIN)).await;
        }
    }

    /// Limits the time until the next check while a replica catches up.
    fn pause_max(&self, leaderships: &BTreeMap<PartitionId, Leadership>) -> Duration {
        let mut out_of_sync = leaderships.values().flat_map(|led| &led.out_of_sync);
        let is_catching_up = out_of_sync.any(|node| self.cluster.is_reachable(*node));
        if is_catching_up { CATCH_UP_INTERVAL } else { Duration::MAX }
    }

    /// Rests for as long as the check has taken since it `began`, up to a limit. With many partitions, the steps
    /// take a long time, and the rest of the node needs resources too.
    async fn take_steps_and_rest(
        self: Arc<Self>,
        image: Arc<MetadataImage>,
        open: Vec<Led>,
        began: Instant,
    ) -> Vec<Stepped> {
        let stepped = self.take_steps(&image, open).await;
        sleep(began.elapsed().min(LOOK_AGAIN)).await;
        stepped
    }

    /// Returns the Raft groups that this node leads and can serve. Also returns `Unsettled` if this node leads
    /// a group that it cannot serve, for example because the group has lost its quorum.
    fn led(&self) -> (Vec<Led>, Progress) {
        let mut progress = Progress::Settled;
        let mut led = Vec::new();
        self.replicas.for_each_group(|id, group| {
            let status = group.status();
            if status.is_serving {
                led.push((id, group.clone(), status.term));
            } else if status.is_leader {
                // Check again soon, in case the leader regains its quorum.
                progress = Progress::Unsettled;
            }
        });
        (led, progress)
    }

    /// Marks new partitions as ready in the metadata once they have a leader.
    async fn mark_new_partitions_ready(&self, image: &MetadataImage, led: &[Led]) {
        let mut ready: BTreeMap<TopicId, Vec<PartitionIndex>> = BTreeMap::new();
        for (id, _, _) in led {
            if image.partition(*id).is_some_and(|partition| partition.phase == PartitionPhase::Creating) {
                ready.entry(id.topic).or_default().push(id.index);
            }
        }
        stream::iter(ready)
            .for_each_concurrent(READY_AT_ONCE, |(topic, partitions)| async move {
                if let Some(topic) = image.topic(topic) {
                    self.mark_ready(topic, partitions).await;
                }
            })
            .await;
    }

    async fn mark_ready(&self, topic: &TopicRecord, partitions: Vec<PartitionIndex>) {
        let ready = MetadataCommand::PartitionsReady { topic: topic.id, partitions };
        if let Err(error) = self.cluster.propose(&ready).await {
            // The next check tries again, unless the topic has been deleted in the meantime.
            tracing::warn!(topic = %topic.name, %error, "a new topic's partitions could not be marked ready");
        }
    }
}

/// The partitions that need no step, and what each was like when it was last checked.
#[derive(Default)]
struct SettledPartitions(BTreeMap<PartitionId, Basis>);

impl SettledPartitions {
    fn keep_only(&mut self, leaderships: &BTreeMap<PartitionId, Leadership>) {
        self.0.retain(|id, _| leaderships.contains_key(id));
    }

    fn needing_steps(&self, image: &MetadataImage, mut led: Vec<Led>) -> Vec<Led> {
        led.retain(|(id, group, term)| {
            let is_settled = self.0.get(id).is_some_and(|basis| basis.holds(image, *id, *term));
            !is_settled || group.has_rejoin_requests()
        });
        led
    }

    /// Returns `Unsettled` if any of the partitions needs another step.
    fn note(&mut self, stepped: Vec<Stepped>) -> Progress {
        let mut progress = Progress::Settled;
        for (id, basis, step) in stepped {
            match step {
                Progress::Settled => drop(self.0.insert(id, basis)),
                // When a replica asks to rejoin, its partition becomes unsettled. Keep checking the partition
                // after the replica has been added, until all further steps are done.
                Progress::Unsettled => {
                    self.0.remove(&id);
                    progress = Progress::Unsettled;
                }
            }
        }
        progress
    }
}

/// Returns what the other nodes have to know about the partitions that this node leads.
fn leaderships(image: &MetadataImage, led: &[Led]) -> BTreeMap<PartitionId, Leadership> {
    let leadership = |(id, group, term): &Led| {
        let members = group.member_statuses().unwrap_or_default();
        let holders = image.partition(*id).into_iter().flat_map(|record| record.holders());
        let out_of_sync = holders.filter(|node| !members.get(node).is_some_and(MemberStatus::is_in_sync));
        (*id, Leadership { term: *term, out_of_sync: out_of_sync.collect() })
    };
    led.iter().map(leadership).gather()
}
