//! Decides whether a consumer group is stuck, or crashes at one offset, from repeated looks at it. Makes no calls, and
//! keeps nothing on disk: a new coordinator begins to count anew.
//!
//! The time of the last commit cannot tell: it is old after any quiet spell, and new if a client repeats its commit.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use highwater_proto::v1;
use tokio::time::Instant;

use super::lag::TopicPartition;

/// Kafka's clients commit every five seconds by default.
const PATIENCE_MIN: Duration = Duration::from_secs(30);
/// Others commit once a minute, so a group gets twice its longest wait for a commit, up to this. It is Kafka's default
/// for the time between two polls.
const PATIENCE_MAX: Duration = Duration::from_secs(5 * 60);
/// A single restart is a deployment.
const CRASH_LOOP_RESTARTS_MIN: u32 = 2;
/// Kubernetes waits up to five minutes before it starts a crashed container again.
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(10 * 60);

/// What this node has seen of the groups that it coordinates.
#[derive(Default)]
pub(crate) struct Stalls {
    groups: HashMap<String, Watch>,
}

/// One group at the last look.
struct Watch {
    epoch: u32,
    has_members: bool,
    /// Changes whenever an offset moves.
    offset_sum: i64,
    patience: Duration,
    /// What the members subscribed to when there last were any.
    topics: HashSet<String>,
    /// For each partition without a committed offset, where its log ended when it was first seen.
    first_ends: HashMap<TopicPartition, i64>,
    standstills: HashMap<TopicPartition, Standstill>,
}

/// A partition in which records wait at the same committed offset.
struct Standstill {
    offset: Option<i64>,
    since: Instant,
    /// The latest member that had the partition. Empty if it came and went between two looks.
    owner: String,
    owned_since: Instant,
    restarts: u32,
    /// What the last look concluded.
    stall: Option<v1::GroupStall>,
}

impl Stalls {
    /// Returns whether the next look needs the lags of a group.
    pub(super) fn needs_lag(&self, group: &v1::DescribeGroupResponse) -> bool {
        let is_stirring = |watch: &Watch| watch.epoch != group.group_epoch || !watch.standstills.is_empty();
        !group.members.is_empty() || self.groups.get(&group.group).is_some_and(is_stirring)
    }

    pub(super) fn observe(&mut self, group: &v1::DescribeGroupResponse, now: Instant) {
        self.groups.entry(group.group.clone()).or_insert_with(|| Watch::new(group)).observe(group, now);
    }

    /// Forgets all other groups.
    pub(super) fn retain(&mut self, groups: &HashSet<&str>) {
        self.groups.retain(|name, _| groups.contains(name.as_str()));
    }

    /// Returns the stall of a partition, unless its offset has moved since the last look.
    pub(super) fn of(&self, group: &str, partition: &v1::GroupPartition) -> Option<v1::GroupStall> {
        let standstill = self.groups.get(group)?.standstills.get(&key(partition))?;
        standstill.stall.filter(|_| standstill.offset == partition.committed_offset)
    }

    /// Returns a group's longest crash loop, or else its longest stall.
    pub(super) fn worst_of(&self, group: &str) -> Option<v1::GroupStall> {
        let stalls = self.groups.get(group)?.standstills.values().filter_map(|standstill| standstill.stall);
        stalls.max_by_key(|stall| (stall.is_crash_loop, stall.duration_ms, stall.restarts))
    }
}

impl Watch {
    fn new(group: &v1::DescribeGroupResponse) -> Self {
        Self {
            epoch: group.group_epoch,
            has_members: !group.members.is_empty(),
            offset_sum: offset_sum(group),
            patience: PATIENCE_MIN,
            topics: group.members.iter().flat_map(|member| &member.topics).cloned().collect(),
            first_ends: HashMap::new(),
            standstills: HashMap::new(),
        }
    }

    fn observe(&mut self, group: &v1::DescribeGroupResponse, now: Instant) {
        let mut earlier = std::mem::replace(self, Self { patience: self.patience, ..Self::new(group) });
        // A consumer that crashes at once is gone before the next look, and only the epoch tells of it.
        let had_visitor = !(earlier.has_members || self.has_members)
            && earlier.epoch != self.epoch
            && earlier.offset_sum == self.offset_sum;
        if !self.has_members {
            self.topics = std::mem::take(&mut earlier.topics);
        }
        let has_offsets = group.partitions.iter().any(|partition| partition.committed_offset.is_some());
        for partition in group.partitions.iter().filter(|partition| !partition.topic.is_empty()) {
            // A consumer that starts at the end commits nothing in a partition until a record arrives there.
            let may_be_at_end = self.has_had_no_record(partition, &earlier) && has_offsets;
            let is_waiting = partition.lag.is_some_and(|lag| lag > 0) && !may_be_at_end;
            let is_owned = !partition.member_id.is_empty();
            let was_visited = had_visitor && (self.topics.is_empty() || self.topics.contains(&partition.topic));
            let mut known = earlier.standstills.remove(&key(partition));
            let is_done = partition.lag.is_some() && !is_waiting;
            if let Some(ended) = known.take_if(|known| is_done || known.offset != partition.committed_offset)
                && ended.restarts == 0
                && ended.owner == partition.member_id
            {
                self.patience = ((now - ended.since) * 2).clamp(self.patience, PATIENCE_MAX);
            }
            let mut standstill = match known {
                Some(mut known) if was_visited || (is_owned && known.owner != partition.member_id) => {
                    known.restarts += 1;
                    known.owner.clone_from(&partition.member_id);
                    known.owned_since = now;
                    known
                }
                Some(known) if is_owned || now - known.owned_since < RESTART_PAUSE_MAX => known,
                None if is_waiting && (is_owned || was_visited) => Standstill::begin(partition, now),
                _ => continue,
            };
            // Without a leader, the consumer is not to blame.
            standstill.stall = standstill.judge(partition, self.patience, now).filter(|_| is_waiting);
            self.standstills.insert(key(partition), standstill);
        }
    }

    /// Returns whether a partition has no committed offset, and has got no record since it was first seen.
    fn has_had_no_record(&mut self, partition: &v1::GroupPartition, earlier: &Self) -> bool {
        if partition.committed_offset.is_some() {
            return false;
        }
        let first_end = earlier.first_ends.get(&key(partition)).copied().or(partition.high_watermark);
        self.first_ends.extend(first_end.map(|end| (key(partition), end)));
        partition.high_watermark <= first_end
    }
}

impl Standstill {
    fn begin(partition: &v1::GroupPartition, now: Instant) -> Self {
        let owner = partition.member_id.clone();
        Self {
            offset: partition.committed_offset,
            since: now,
            owner,
            owned_since: now,
            restarts: 0,
            stall: None,
        }
    }

    fn judge(
        &self,
        partition: &v1::GroupPartition,
        patience: Duration,
        now: Instant,
    ) -> Option<v1::GroupStall> {
        let duration = now - self.since;
        let owned_for = now - self.owned_since;
        let is_crash_loop =
            self.restarts >= CRASH_LOOP_RESTARTS_MIN && duration >= patience && owned_for < RESTART_PAUSE_MAX;
        let is_stuck = !partition.member_id.is_empty() && owned_for >= patience;
        let duration_ms = duration.as_millis().try_into().unwrap_or(u64::MAX);
        (is_crash_loop || is_stuck).then_some(v1::GroupStall {
            duration_ms,
            restarts: self.restarts,
            is_crash_loop,
        })
    }
}

fn key(partition: &v1::GroupPartition) -> TopicPartition {
    (partition.topic_id.clone(), partition.partition)
}

fn offset_sum(group: &v1::DescribeGroupResponse) -> i64 {
    group.partitions.iter().filter_map(|partition| partition.committed_offset).fold(0, i64::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group that is looked at every five seconds. Only one of its partitions has records.
    struct Scene {
        stalls: Stalls,
        now: Instant,
        epoch: u32,
        partition: v1::GroupPartition,
        /// What a member subscribes to.
        topic: &'static str,
    }

    impl Scene {
        fn new() -> Self {
            let partition = v1::GroupPartition {
                topic: "orders".to_owned(),
                committed_offset: Some(7),
                lag: Some(43),
                ..Default::default()
            };
            Self { stalls: Stalls::default(), now: Instant::now(), epoch: 0, partition, topic: "orders" }
        }

        /// The empty name leaves the group without a member.
        fn owner(&mut self, member: &str) -> &mut Self {
            self.epoch += 1;
            self.partition.member_id = member.to_owned();
            self
        }

        fn commit(&mut self) -> &mut Self {
            self.partition.committed_offset = Some(self.partition.committed_offset() + 1);
            self
        }

        fn after(&mut self, seconds: u32) -> &'static str {
            for _ in 0..seconds / 5 {
                self.now += Duration::from_secs(5);
                let has_member = !self.partition.member_id.is_empty();
                let member = v1::GroupMember { topics: vec![self.topic.to_owned()], ..Default::default() };
                let idle = v1::GroupPartition { partition: 1, committed_offset: Some(0), ..Default::default() };
                let mut group = v1::DescribeGroupResponse {
                    group_epoch: self.epoch,
                    members: Vec::from_iter(has_member.then_some(member)),
                    partitions: vec![self.partition.clone(), idle],
                    ..Default::default()
                };
                if !self.stalls.needs_lag(&group) {
                    group.partitions[0].lag = None;
                }
                self.stalls.observe(&group, self.now);
            }
            match self.stalls.of("", &self.partition) {
                None => "fine",
                Some(stall) if stall.is_crash_loop => "crashing",
                Some(_) => "stuck",
            }
        }
    }

    #[test]
    fn a_member_that_commits_nothing_new_is_stuck_until_it_does() {
        let mut scene = Scene::new();
        assert_eq!(scene.owner("a").after(30), "fine");
        assert_eq!(scene.after(5), "stuck");
        assert_eq!(scene.commit().after(0), "fine", "even before the next look");
    }

    #[test]
    fn a_quiet_topic_a_missing_leader_and_a_stopped_consumer_are_no_stall() {
        let mut scene = Scene::new();
        assert_eq!(scene.after(600), "fine");
        scene.partition.lag = Some(0);
        assert_eq!(scene.owner("a").after(600), "fine");
        scene.partition.lag = Some(1);
        assert_eq!(scene.after(10), "fine", "the first record after a quiet spell");
        scene.partition.lag = None;
        assert_eq!(scene.after(60), "fine");
        scene.partition.lag = Some(1);
        assert_eq!(scene.owner("").after(120), "fine");
        assert_eq!(scene.owner("b").after(10), "fine", "the time without a consumer does not count");
    }

    #[test]
    fn a_group_that_commits_once_a_minute_is_reported_only_the_first_time() {
        let mut scene = Scene::new();
        assert_eq!(scene.owner("a").after(60), "stuck");
        assert_eq!(scene.commit().after(60), "fine");
        assert_eq!(scene.commit().after(130), "stuck");
    }

    #[test]
    fn members_that_die_at_one_offset_are_a_crash_loop_also_while_none_runs() {
        let mut scene = Scene::new();
        for member in ["a", "b", "c"] {
            scene.owner(member).after(5);
            scene.owner("").after(10);
        }
        assert_eq!(scene.after(300), "crashing");
        assert_eq!(scene.after(300), "fine", "nobody starts them any more");
    }

    #[test]
    fn members_that_die_before_any_look_sees_them_are_a_crash_loop() {
        let mut scene = Scene::new();
        scene.after(5);
        let verdicts = [(); 4].map(|()| scene.owner("a").owner("").after(10));
        assert_eq!(verdicts, ["fine", "fine", "fine", "crashing"]);
    }

    #[test]
    fn a_partition_without_an_offset_counts_only_once_a_record_has_arrived() {
        let mut scene = Scene::new();
        scene.partition.committed_offset = None;
        scene.partition.high_watermark = Some(43);
        assert_eq!(["a", "b", "c"].map(|member| scene.owner(member).after(60)), ["fine"; 3]);
        scene.partition.high_watermark = Some(44);
        assert_eq!([scene.after(10), scene.after(30)], ["fine", "stuck"]);
    }

    #[test]
    fn short_runs_on_another_topic_are_no_crash_loop_at_an_abandoned_offset() {
        let mut scene = Scene { topic: "mails", ..Scene::new() };
        scene.partition.lag = Some(0);
        scene.owner("a").after(5);
        scene.owner("").after(5);
        scene.partition.lag = Some(43);
        assert_eq!([(); 9].map(|()| scene.owner("a").owner("").after(10)), ["fine"; 9]);
    }

    #[test]
    fn short_runs_that_each_make_progress_are_no_crash_loop() {
        let mut scene = Scene::new();
        scene.after(5);
        assert_eq!([(); 9].map(|()| scene.owner("a").commit().owner("").after(10)), ["fine"; 9]);
    }
}
