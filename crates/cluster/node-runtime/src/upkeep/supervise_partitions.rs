//! Performs the duties of a partition leader other than appending: marks new partitions as ready, and changes
//! the members of the Raft group to match the replicas assigned in the metadata.
//!
//! Only the leader changes the members, one safe step at a time. A new leader continues from the current
//! members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_consensus::{MemberStatus, Scope};
use highwater_controller::{MetadataCommand, MetadataImage, PartitionPhase, TopicRecord};
use highwater_types::{Gather as _, PartitionId, PartitionIndex, TopicId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::SETTLE;
use super::changed_topics::ChangedTopics;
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
/// During a failover, each election asks for a check. The elections themselves need most of the time.
const REST_FACTOR: u32 = 4;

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

    /// Checks the partitions of a topic after each of its changes, and while work remains. Checks all partitions at
    /// regular intervals.
    ///
    /// Member changes can take seconds, so they run in a separate task. Meanwhile, this loop continues to
    /// publish the partitions led by this node and to mark new partitions as ready.
    pub(super) async fn run(self: Arc<Self>) {
        let mut changes = ChangedTopics::new(&self.cluster, self.replicas.host());
        let mut settled = SettledPartitions::default();
        // Contains at most one task, which is aborted when this future is dropped.
        let mut steps = JoinSet::new();
        let mut look_at_all = Instant::now();
        let mut next = NextCheck { at: look_at_all, topics: BTreeSet::new() };
        loop {
            let (began, mut scope) = (Instant::now(), changes.take());
            if began >= look_at_all || scope == Scope::All {
                (scope, look_at_all) = (Scope::All, began + Progress::Settled.pause());
            }
            next.topics.into_iter().for_each(|topic| scope.add(topic));
            next = NextCheck { at: look_at_all, topics: BTreeSet::new() };
            let led = self.led(&scope, &mut next);
            let image = self.cluster.image();
            let leaderships = leaderships(&image, &led);
            for (id, leadership) in &leaderships {
                if leadership.out_of_sync.iter().any(|node| self.cluster.is_reachable(*node)) {
                    next.include(id.topic, CATCH_UP_INTERVAL);
                }
            }
            settled.keep_only(&scope, &leaderships);
            self.leaders.set_own(&scope, leaderships);
            // The lag of the metadata's replicas has to be sampled regularly too.
            self.cluster.metadata_group().member_statuses();
            self.mark_new_partitions_ready(&image, &led).await;
            let was_stepping = !steps.is_empty();
            if was_stepping {
                next.topics.extend(led.into_iter().map(|(id, ..)| id.topic));
            } else {
                let open = settled.needing_steps(&image, led);
                steps.spawn(Arc::clone(&self).take_steps_and_rest(image, open, began));
            }
            let took = began.elapsed();
            loop {
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return } else { break },
                    Some(stepped) = steps.join_next() => {
                        settled.note(stepped.expect("a step does not panic, and is not aborted alone"), &mut next);
                        // Steps that were already running when this check began might be based on older metadata.
                        if was_stepping {
                            break;
                        }
                    }
                    () = sleep_until(next.at) => break,
                }
            }
            // After a slow check, wait longer, so that the next one covers more changes.
            sleep((took * REST_FACTOR).clamp(SETTLE, LOOK_AGAIN)).await;
        }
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

    /// Returns the Raft groups that this node leads and can serve.
    fn led(&self, scope: &Scope, next: &mut NextCheck) -> Vec<Led> {
        self.replicas.starting(scope).into_iter().for_each(|topic| next.include(topic, LOOK_AGAIN));
        let mut led = Vec::new();
        self.replicas.for_each_group(scope, |id, group| {
            let status = group.status();
            if status.is_serving {
                led.push((id, group.clone(), status.term));
            } else if status.is_leader {
                // Check again soon, in case the leader regains its quorum.
                next.include(id.topic, LOOK_AGAIN);
            }
        });
        led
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

/// When the next check is due, and the topics that it includes even if they have not changed.
struct NextCheck {
    at: Instant,
    topics: BTreeSet<TopicId>,
}

impl NextCheck {
    fn include(&mut self, topic: TopicId, within: Duration) {
        self.topics.insert(topic);
        self.at = self.at.min(Instant::now() + within);
    }
}

/// The partitions that need no step, and what each was like when it was last checked.
#[derive(Default)]
struct SettledPartitions(BTreeMap<PartitionId, Basis>);

impl SettledPartitions {
    fn keep_only(&mut self, scope: &Scope, leaderships: &BTreeMap<PartitionId, Leadership>) {
        self.0.retain(|id, _| !scope.contains(id.topic) || leaderships.contains_key(id));
    }

    fn needing_steps(&self, image: &MetadataImage, mut led: Vec<Led>) -> Vec<Led> {
        led.retain(|(id, group, term)| {
            let is_settled = self.0.get(id).is_some_and(|basis| basis.holds(image, *id, *term));
            !is_settled || group.has_rejoin_requests()
        });
        led
    }

    fn note(&mut self, stepped: Vec<Stepped>, next: &mut NextCheck) {
        for (id, basis, step) in stepped {
            match step {
                Progress::Settled => drop(self.0.insert(id, basis)),
                // When a replica asks to rejoin, its partition becomes unsettled. Keep checking the partition
                // after the replica has been added, until all further steps are done.
                Progress::Unsettled => {
                    self.0.remove(&id);
                    next.include(id.topic, LOOK_AGAIN);
                }
            }
        }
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
