//! Lets the leaders of partitions take a step of a restore point, and collects their answers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_archive::{Call, PartitionEntry, Step, StepAnswer, StepCall};
use highwater_controller::MetadataImage;
use highwater_node_runtime::error::BrokerError;
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{Gather as _, NodeId, PartitionId};
use tokio::time::{Instant, sleep};

use super::draft::Draft;
use super::{Backups, RETRY_PAUSE, Work, unavailable};

/// The wait outlasts an election. After that, a partition keeps its entry of the previous point.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// A cut outlasts throttling. During an outage it is given up, because it keeps deleted records on the disks.
const FAILURE_WAIT: Duration = Duration::from_secs(60);
/// The pause after a failed upload can be short, because the bucket's client has already backed off.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// Keeps a request with the partitions' tails below the 4 MiB of a gRPC message.
const PARTITIONS_PER_CALL: usize = 256;

pub(crate) type Entries = BTreeMap<PartitionId, PartitionEntry>;

/// How far the partitions have come with their uploads for one cut.
struct Progress {
    open: Entries,
    done: Entries,
    /// Whether some partition has lost the state of the cut.
    is_overtaken: bool,
    /// Whether some leader was at work in the last round.
    was_answered: bool,
    answered_at: Instant,
    uploaded_at: Instant,
}

impl Backups {
    /// Lets the partitions take a step that does not use the bucket. Returns the entries of those that have answered.
    pub(crate) async fn gather(&self, step: Step, mut open: Entries) -> Result<Entries, BrokerError> {
        let mut done = Entries::new();
        let mut advanced_at = Instant::now();
        loop {
            for (_, answer) in self.ask_leaders(step, &open).await {
                if !answer.done.is_empty() {
                    advanced_at = Instant::now();
                }
                done.extend(by_id(answer.done));
            }
            self.keep_awaited(&mut open, &done)?;
            if is_gathered(&open, advanced_at) {
                return Ok(done);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Goes on for as long as uploads succeed. Returns `None` if the point must be cut again. The other partitions finish
    /// their uploads first, so each further cut has less to upload.
    pub(crate) async fn gather_uploads(
        &self,
        open: Entries,
        draft: &mut Draft,
    ) -> Result<Option<Entries>, BrokerError> {
        let mut progress = Progress::new(open);
        loop {
            let answers = self.ask_leaders(Step::Capture(draft.number), &progress.open).await;
            let failure = progress.note_round(answers, draft);
            let leadership = self.keep_awaited(&mut progress.open, &progress.done);
            if leadership.is_ok() && is_gathered(&progress.open, progress.answered_at) {
                return Ok((!progress.is_overtaken).then_some(progress.done));
            }
            // A deposed leader saves the draft too, so that the next one can use the uploads.
            self.save_draft(draft).await;
            leadership?;
            if self.must_start_over() || !self.cluster.settings().is_backup_enabled() {
                return Err(unavailable("it is no longer wanted"));
            }
            self.note(
                Work::RestorePoint,
                failure.as_ref().map(|failure| format!("a restore point waits for {failure}")),
            );
            match failure {
                Some(failure) if progress.uploaded_at.elapsed() >= FAILURE_WAIT => {
                    return Err(unavailable(failure));
                }
                Some(_) => sleep(FAILURE_PAUSE).await,
                None => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Removes the partitions that need not be asked again. Fails unless this node still leads the metadata.
    fn keep_awaited(&self, open: &mut Entries, done: &Entries) -> Result<(), BrokerError> {
        let image = self.cluster.image();
        open.retain(|id, _| !done.contains_key(id) && image.partition(*id).is_some());
        // A node that is cut off would write a point without the others.
        if !self.cluster.metadata_group().status().is_leader || (!open.is_empty() && !self.leads_metadata()) {
            return Err(unavailable("this node no longer leads the metadata"));
        }
        Ok(())
    }

    async fn ask_leaders(&self, step: Step, open: &Entries) -> Vec<(NodeId, StepAnswer)> {
        let mut by_node = BTreeMap::<NodeId, Vec<_>>::new();
        for (id, wanted) in open {
            if let Some(leader) = self.leaders.current(&self.replicas, *id) {
                by_node.entry(leader).or_default().push(wanted.clone());
            }
        }
        let answers = join_all(by_node.into_iter().map(|(node, wanted)| self.ask(node, step, wanted))).await;
        answers.into_iter().flatten().collect()
    }

    /// Stops at the first call that fails. The caller asks for the remaining partitions again.
    async fn ask(&self, node: NodeId, step: Step, wanted: Vec<PartitionEntry>) -> Vec<(NodeId, StepAnswer)> {
        let metadata_version = self.metadata_version();
        let mut answers = Vec::new();
        for partitions in wanted.chunks(PARTITIONS_PER_CALL) {
            let call = StepCall { step, metadata_version, partitions: partitions.to_vec() };
            let Ok(answer) = self.call::<StepAnswer>(node, Call::Step(call)).await else { break };
            answers.push((node, answer));
        }
        answers
    }

    /// Lets one partition take a step, whichever node leads the metadata. Returns whether it has.
    pub(crate) async fn ask_partition(&self, step: Step, id: PartitionId) -> bool {
        let answers = self.ask_leaders(step, &[(id, PartitionEntry::new(id))].into()).await;
        answers.iter().any(|(_, answer)| !answer.done.is_empty())
    }
}

impl Progress {
    fn new(open: Entries) -> Self {
        let now = Instant::now();
        Self {
            open,
            done: Entries::new(),
            is_overtaken: false,
            was_answered: true,
            answered_at: now,
            uploaded_at: now,
        }
    }

    /// Returns the last failure that a node has reported.
    fn note_round(&mut self, answers: Vec<(NodeId, StepAnswer)>, draft: &mut Draft) -> Option<String> {
        let mut failure = None;
        let mut is_answered = false;
        for (node, answer) in answers {
            draft.note(&answer);
            is_answered |= answer.is_busy || answer.failure.is_some() || !answer.done.is_empty();
            if answer.has_uploaded {
                self.uploaded_at = Instant::now();
            }
            if let Some(reason) = answer.failure {
                failure = Some(format!("node {node}: {reason}"));
            }
            self.is_overtaken |= !answer.overtaken.is_empty();
            self.open.extend(by_id(answer.unfinished).chain(by_id(answer.interrupted)));
            self.done.extend(by_id(answer.done).chain(by_id(answer.overtaken)));
        }
        // A call may fail after minutes. The wait for a new leader begins only then.
        if is_answered || self.was_answered {
            self.answered_at = Instant::now();
        }
        self.was_answered = is_answered;
        failure
    }
}

/// Returns whether no further answer can be expected.
fn is_gathered(open: &Entries, answered_at: Instant) -> bool {
    open.is_empty() || answered_at.elapsed() >= ANSWER_WAIT
}

pub(crate) fn by_id(entries: Vec<PartitionEntry>) -> impl Iterator<Item = (PartitionId, PartitionEntry)> {
    entries.into_iter().map(|entry| (entry.id, entry))
}

/// Returns an empty entry for each partition with records.
pub(crate) fn partitions_of(image: &MetadataImage) -> Entries {
    entries_of(image, |topic| topic != GROUPS_TOPIC)
}

/// Returns an empty entry for each shard of groups.
pub(crate) fn shards_of(image: &MetadataImage) -> Entries {
    entries_of(image, |topic| topic == GROUPS_TOPIC)
}

fn entries_of(image: &MetadataImage, is_chosen: fn(&str) -> bool) -> Entries {
    let chosen = image.partitions().filter(|(_, topic, _)| is_chosen(topic.name.as_str()));
    chosen.map(|(id, ..)| (id, PartitionEntry::new(id))).gather()
}
