//! How far a subscription has got in each partition, and from which leader it reads it.
//!
//! Invariant: a position moves only with a push that goes to the client. A leader's source can therefore be dropped
//! with all that it has read ahead, and opened again at these positions, without a gap or a repeat.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use highwater_broker::LeaderHint;
use highwater_gateway::leader_calls::LEADER_CHECK_INTERVAL;
use highwater_proto::v1;
use highwater_types::{Gather as _, Offset};
use tokio::time::{Instant, sleep_until};

use crate::read::{Reliance, epoch_or_0};
use highwater_gateway::convert::known_epoch;

/// Retries become this rare, because each one also reopens the leader's other partitions.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);

/// `None` stands for this node, which also answers for partitions without a known leader.
pub(super) type Leader = Option<LeaderHint>;

/// The partitions of a subscription that have not ended.
pub(super) struct Positions {
    partitions: BTreeMap<u32, Position>,
    /// Leaders whose source no longer has the right partitions.
    outdated: Vec<Leader>,
    /// `None` if the subscription does not follow leaders.
    check_at: Option<Instant>,
    turns: u64,
    is_finishing: bool,
}

#[derive(Default)]
struct Position {
    requested: Option<v1::StartPosition>,
    /// The last push, without its records.
    reported: Option<v1::RecordData>,
    leader: Leader,
    /// Set while no source reads the partition.
    resume_at: Option<Instant>,
    outage: Option<Outage>,
    last_turn: u64,
    /// The offset (exclusive) up to which a finishing subscription reads.
    goal: Option<i64>,
}

/// A time in which a partition cannot be read.
pub(super) struct Outage {
    pub(super) since: Instant,
    pub(super) is_reported: bool,
}

impl Positions {
    pub(super) fn new(start: &v1::SubscribeStart, leaders: Vec<(u32, Leader)>) -> Self {
        let position =
            |(partition, leader): (u32, Leader)| (partition, Position { leader, ..Position::default() });
        let mut partitions: BTreeMap<u32, Position> = leaders.into_iter().map(position).gather();
        for asked in &start.partitions {
            partitions.entry(asked.partition).and_modify(|position| position.requested = asked.position);
        }
        let check_at = start.follows_leaders().then(|| Instant::now() + LEADER_CHECK_INTERVAL);
        Self { partitions, outdated: Vec::new(), check_at, turns: 0, is_finishing: false }
    }

    /// Returns `None` until the start offset has been reported.
    pub(super) fn next_offset(&self, partition: u32) -> Option<Offset> {
        Some(Offset(self.partitions.get(&partition)?.reported.as_ref()?.next_offset))
    }

    /// Returns `None` until the start offset has been reported.
    pub(super) fn reliance(&self, partition: u32) -> Option<Reliance> {
        let data = self.partitions.get(&partition)?.reported.as_ref()?;
        Some(Reliance {
            partition,
            offset: data.next_offset,
            leader_epoch: epoch_or_0(known_epoch(data.leader_epoch)),
        })
    }

    /// Returns a partition and its last push without the records. Repeating that changes nothing for the client.
    pub(super) fn any_reported(&self) -> Option<(u32, v1::RecordData)> {
        self.partitions.iter().find_map(|(partition, position)| Some((*partition, position.reported.clone()?)))
    }

    /// Moves past a push. Returns false if the client would learn nothing from it, as from most first pushes of a
    /// reopened source.
    pub(super) fn advance(&mut self, partition: u32, data: &v1::RecordData) -> bool {
        let Some(position) = self.partitions.get_mut(&partition) else { return false };
        let before =
            position.reported.replace(v1::RecordData { batches: Vec::new(), records: Vec::new(), ..*data });
        let has_moved = before.as_ref().is_none_or(|before| before.next_offset < data.next_offset);
        if has_moved {
            self.turns += 1;
            position.last_turn = self.turns;
        }
        if has_moved || data.next_offset >= data.high_watermark {
            position.outage = None;
        }
        if self.is_finishing && data.high_watermark_is_exact {
            position.goal.get_or_insert(data.high_watermark);
        }
        let end = |data: &v1::RecordData| (data.high_watermark_is_exact, data.held_back);
        has_moved || (self.is_finishing && before.is_some_and(|before| end(&before) != end(data)))
    }

    /// Returns whether a finishing subscription has got all records of a leader that does not know the log's end.
    pub(super) fn lacks_goal(&self, partition: u32) -> bool {
        let position =
            self.partitions.get(&partition).filter(|position| self.is_finishing && position.goal.is_none());
        position
            .and_then(|position| position.reported.as_ref())
            .is_some_and(|data| data.next_offset >= data.high_watermark)
    }

    /// Schedules a retry for a partition that its source has given up.
    pub(super) fn fail(&mut self, partition: u32) -> Option<&mut Outage> {
        let (position, now) = (self.partitions.get_mut(&partition)?, Instant::now());
        let outage = position.outage.get_or_insert(Outage { since: now, is_reported: false });
        position.resume_at = Some(now + (outage.since.elapsed() / 4).min(RETRY_WAIT_MAX));
        Some(outage)
    }

    /// Takes a partition from its source. After `pause`, it is read again, behind the others.
    pub(super) fn suspend(&mut self, partition: u32, pause: Duration) {
        if let Some(position) = self.partitions.get_mut(&partition) {
            (position.resume_at, position.last_turn) = (Some(Instant::now() + pause), u64::MAX);
            add(&mut self.outdated, &position.leader);
        }
    }

    pub(super) fn end(&mut self, partition: u32) {
        self.partitions.remove(&partition);
    }

    /// Ends all partitions. Returns those that have not reached their goal.
    pub(super) fn end_all(&mut self) -> Vec<u32> {
        let all = std::mem::take(&mut self.partitions).into_iter();
        all.filter(|(_, position)| !position.is_at_goal()).map(|(partition, _)| partition).collect()
    }

    /// Makes the current end of each partition its goal. Reopening a source reveals that end, if its leader serves.
    pub(super) fn finish(&mut self) {
        self.is_finishing = true;
        for position in self.partitions.values().filter(|position| position.reported.is_some()) {
            add(&mut self.outdated, &position.leader);
        }
    }

    pub(super) fn is_finishing(&self) -> bool {
        self.is_finishing
    }

    pub(super) fn is_done(&self, has_credit: bool) -> bool {
        self.partitions.values().all(|position| {
            self.is_finishing && if has_credit { position.is_at_goal() } else { position.reported.is_some() }
        })
    }

    /// Waits until the sources of some leaders must be reopened, and returns these leaders. Cancel-safe.
    pub(super) async fn next_outdated(&mut self, leader_of: impl Fn(u32) -> Leader) -> Vec<Leader> {
        while self.outdated.is_empty() {
            // A read on this node fails by itself when the node stops leading.
            let is_watched = |position: &Position| position.leader.is_some() || position.resume_at.is_some();
            let check_at = self.check_at.filter(|_| self.partitions.values().any(is_watched));
            let Some(check_at) = check_at else { return pending().await };
            sleep_until(check_at).await;
            let now = Instant::now();
            self.check_at = Some(now + LEADER_CHECK_INTERVAL);
            for (partition, position) in &mut self.partitions {
                let leader = leader_of(*partition);
                if leader == position.leader && position.resume_at.is_none_or(|at| at > now) {
                    continue;
                }
                if position.resume_at.take().is_none() {
                    add(&mut self.outdated, &position.leader);
                }
                add(&mut self.outdated, &leader);
                position.leader = leader;
            }
        }
        std::mem::take(&mut self.outdated)
    }

    /// Returns what to read from a leader. The partition that has waited longest comes first.
    pub(super) fn wanted_of(&self, leader: &Leader) -> Vec<v1::SubscribePartition> {
        let mut wanted: Vec<_> = self.partitions.iter().collect();
        wanted.retain(|(_, position)| position.leader == *leader && position.resume_at.is_none());
        wanted.sort_by_key(|(_, position)| position.last_turn);
        wanted
            .into_iter()
            .map(|(&partition, at)| v1::SubscribePartition { partition, position: at.start() })
            .collect()
    }
}

impl Position {
    fn start(&self) -> Option<v1::StartPosition> {
        let Some(data) = &self.reported else { return self.requested };
        Some(v1::StartPosition { position: Some(v1::start_position::Position::Offset(data.next_offset)) })
    }

    fn is_at_goal(&self) -> bool {
        self.reported.as_ref().zip(self.goal).is_some_and(|(data, goal)| data.next_offset >= goal)
    }
}

fn add(leaders: &mut Vec<Leader>, leader: &Leader) {
    if !leaders.contains(leader) {
        leaders.push(leader.clone());
    }
}
