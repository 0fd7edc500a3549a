//! Interpreter for scenario steps.
//!
//! ```text
//! topics orders=2 clicks=1          create topics or add partitions
//! drop orders                       delete a topic
//! at 45s                            advance the clock to 45 s, handling deadlines along the way
//! calendar 8d                       the coordinator's wall clock jumps 8 days ahead
//! join g a orders,clicks            flags: instance=i assignor=range rebalance=10s; `-` stands for a pattern
//!                                   that matches no topic
//! beat g a                          send a heartbeat; flags: epoch=1 seen=1 owns=orders:0,orders:1
//!                                   instance=i reads=clicks late (reports partitions late, as Kafka's clients do)
//! leave g a                         flag: awhile (the member will come back)
//! commit g a orders:0=5             flags: epoch=1 rewind note=text; the member `-` is an outsider
//!                                   instance=i
//! classic join g a orders           flags: type=consumer protocols=range,sticky session=10s rebalance=60s
//!                                   instance=i, noid (the client has no member id yet), first (like
//!                                   noid, but the client must receive an id before it can join), skips (a
//!                                   static leader can be told to keep the assignments), again (repeats a
//!                                   pending request)
//! classic sync g a a=all b=none     the leader's assignments, in its opaque format; flags: epoch=1 by=range
//! classic beat g a  ·  classic leave g a b   ·   classic leave g - instance=i
//! share join q a orders:0=0-5       add a consumer; the log has records 0 to 4; flags: capacity=2 priority=1
//!                                   holds=orders:0=1-2 exclusive one by=redrive (an administrator moves records)
//! share take q a                    flags: capacity=5 awhile (it has paused)
//! share grow q orders:0=0-9  ·  share purge q orders:0=0-9
//!                                   flag of every step with a log: epoch=5 (the log's leader epoch)
//! share ended q orders:0=0-9 4 7    records of leader epoch 4 end at offset 7; flag: epoch=5 (the new epoch)
//! share count q orders:0=0-9        flag: by=upkeep (the member that asks for this)
//! share unseen q a orders:0=0-1      no client has received the record
//! share withdraw q orders:0=0-9      flags: expired=orders:0=0-2 (all waiting records below 2 have expired) max=5
//! share rank q orders:0=0-9 4 1 5     set the priorities of record 4 to 1 and of record 5 to 5
//! share finish q a orders:0=0-2  ·  share return q a orders:0=0-1 (flag: delay=5s)  ·  share leave q a
//!                                   flags of finish and return: next (the consumer also takes its next records)
//!                                   capacity=5; flag of leave: seen=2 (it has received the first two deliveries)
//!                                   flag of join, finish and return: since=4 (the consumer received the records when
//!                                   the coordinator knew leader epoch 4)
//! fetch g orders:0  ·  reset g orders:0=0  ·  forget g orders:0  ·  delete g  ·  show g
//! failover                          let a replica take over
//! delay 3s                          new coordinator with an initial rebalance delay of 3 s for classic groups
//! queue max=2 dead single ranked     from now on, the topics belong to queues with at most 2 waiting records, a
//!                                   dead-letter exchange, a single active consumer and priorities; all are optional
//! timeouts session=20s              from now on, all groups have a session timeout of their own
//! forget-counts                     a new coordinator finds the groups as version 0.1.0 has stored them
//! ```
//!
//! By default, a member sends the epoch and revision of the last response it received, and reports the
//! partitions in its last assignment as owned. Flags override this. With the flag `lost`, the response does
//! not reach the member. `orders'1` refers to the deleted topic `orders` with id 1.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use highwater_consumer_groups::share::QueueRules;
use highwater_consumer_groups::{
    CommitRequest, Committer, Decision, Epoch, GroupName, GroupRecord, GroupsConfig, GroupsError,
    HeartbeatRequest, InstanceId, JoinRequest, Leave, LeaveRequest, MemberAnswer, MemberId, OffsetCommit,
    PartitionSet, Revision, Subscription, TopicsChange, Uptime,
};
use highwater_types::{LeaderEpoch, Offset, TopicName};

use super::cluster::{Cluster, in_version_1};
use super::render;
use super::topics::Topics;

/// What a member knows from the responses that it has received.
#[derive(Debug, Clone, Default)]
pub(super) struct Heard {
    pub(super) epoch: Epoch,
    seen: Revision,
    owned: PartitionSet,
    /// Generation in the `Pending` response to a classic member's join request.
    pub(super) pending: Option<Epoch>,
}

/// A running scenario.
#[derive(Debug)]
pub(crate) struct Script {
    pub(super) cluster: Cluster,
    /// All that the coordinators have logged.
    logged: Vec<GroupRecord>,
    pub(super) topics: Topics,
    pub(super) members: BTreeMap<String, Heard>,
    /// Number of the last delivery that each consumer of a share group has received.
    pub(super) received: BTreeMap<String, u64>,
}

impl Default for Script {
    fn default() -> Self {
        let config = GroupsConfig {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            members_max: 3,
            initial_rebalance_delay: Duration::ZERO,
            ..GroupsConfig::default()
        };
        Self {
            cluster: Cluster::new(config),
            logged: Vec::new(),
            topics: Topics::default(),
            members: BTreeMap::new(),
            received: BTreeMap::new(),
        }
    }
}

/// Words of a step: positional arguments, and flags by name.
pub(super) struct Words<'a> {
    pub(super) plain: Vec<&'a str>,
    pub(super) flags: BTreeMap<&'a str, &'a str>,
}

const FLAGS: [&str; 22] = [
    "capacity",
    "returns",
    "priority",
    "holds",
    "delay",
    "instance",
    "assignor",
    "rebalance",
    "epoch",
    "seen",
    "owns",
    "reads",
    "note",
    "leader",
    "type",
    "protocols",
    "session",
    "by",
    "expired",
    "max",
    "measured",
    "since",
];
const SWITCHES: [&str; 14] = [
    "exclusive",
    "one",
    "late",
    "lost",
    "awhile",
    "rewind",
    "noid",
    "first",
    "skips",
    "again",
    "dead",
    "single",
    "ranked",
    "next",
];

impl<'a> Words<'a> {
    fn of(step: &'a str) -> Self {
        let (mut plain, mut flags) = (Vec::new(), BTreeMap::new());
        for word in step.split_whitespace() {
            match word.split_once('=').filter(|(name, _)| FLAGS.contains(name)) {
                Some((name, value)) => drop(flags.insert(name, value)),
                None if SWITCHES.contains(&word) => drop(flags.insert(word, "")),
                None => plain.push(word),
            }
        }
        Self { plain, flags }
    }

    pub(super) fn group(&self) -> GroupName {
        GroupName::new(self.plain[1]).unwrap()
    }

    pub(super) fn member(&self) -> MemberId {
        MemberId::new(self.plain[2]).unwrap()
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.contains_key(flag)
    }

    pub(super) fn instance(&self) -> Option<InstanceId> {
        self.flags.get("instance").map(|id| InstanceId::new(id).unwrap())
    }

    pub(super) fn number(&self, flag: &str) -> Option<u32> {
        self.flags.get(flag).map(|number| number.parse().unwrap())
    }

    /// Returns the leader epoch in a flag.
    pub(super) fn leader_epoch(&self, flag: &str) -> Option<LeaderEpoch> {
        self.number(flag).map(|epoch| LeaderEpoch(epoch as i32))
    }
}

pub(super) fn duration(text: &str) -> Duration {
    let split = text.find(|letter: char| letter.is_alphabetic()).expect("a unit");
    let number: u64 = text[..split].parse().unwrap();
    match &text[split..] {
        "ms" => Duration::from_millis(number),
        "s" => Duration::from_secs(number),
        "d" => Duration::from_secs(number * 24 * 60 * 60),
        unit => panic!("{unit} is no unit"),
    }
}

fn subscription(names: &str) -> Subscription {
    let names = names.split(',').filter(|name| *name != "-");
    Subscription::matching(names.map(|name| TopicName::new(name).unwrap())).unwrap()
}

impl Script {
    /// Runs one step and returns its outcome.
    pub(crate) fn play(&mut self, step: &str) -> Vec<String> {
        let words = Words::of(step);
        match words.plain[0] {
            "topics" => self.put_topics(&words),
            "drop" => self.drop_topic(&words),
            "at" => self.go_on(duration(words.plain[1])),
            "calendar" => {
                self.cluster.skew_ms += duration(words.plain[1]).as_millis() as i64;
                Vec::new()
            }
            "join" => self.join(&words),
            "beat" => self.beat(&words),
            "share" => self.share(&Words { plain: words.plain[1..].to_vec(), flags: words.flags }),
            "classic" => self.classic(&Words { plain: words.plain[1..].to_vec(), flags: words.flags }),
            "leave" => self.leave(&words),
            "commit" => self.commit(&words),
            "fetch" => vec![self.fetch(&words)],
            "reset" => self.reset(&words),
            "forget" => self.forget(&words),
            "delete" => {
                let decision =
                    self.cluster.coordinator.delete_group(self.cluster.now(), &self.topics, &words.group());
                self.outcome(&decision)
            }
            "show" => match self.cluster.coordinator.state().group(&words.group()) {
                Some(group) => render::group(&self.topics, group),
                None => vec!["no such group".to_owned()],
            },
            "failover" => {
                self.cluster.fail_over();
                self.catch_up()
            }
            "delay" => {
                self.cluster.config.initial_rebalance_delay = duration(words.plain[1]);
                self.cluster.fail_over();
                Vec::new()
            }
            "queue" => {
                self.topics.rules = Some(QueueRules {
                    waiting_max: words.number("max").map(u64::from),
                    is_limited_by_upkeep: false,
                    has_dead_letters: words.has("dead"),
                    has_single_consumer: words.has("single"),
                    has_priorities: words.has("ranked"),
                    is_ordered: false,
                    returns_max: words.number("returns"),
                    logs_first_consumer: false,
                });
                Vec::new()
            }
            "timeouts" => {
                self.topics.timeouts.session_timeout = words.flags.get("session").map(|text| duration(text));
                Vec::new()
            }
            "forget-counts" => {
                self.cluster.take_over(in_version_1(self.logged.clone()).0);
                self.change_topics(&TopicsChange::default())
            }
            other => panic!("'{other}' is no step"),
        }
    }

    /// Handles all expired deadlines.
    fn catch_up(&mut self) -> Vec<String> {
        self.go_on(self.cluster.uptime)
    }

    fn go_on(&mut self, to: Duration) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some(Uptime(due)) = self.cluster.coordinator.next_deadline().filter(|due| due.0 <= to) {
            self.cluster.uptime = self.cluster.uptime.max(due);
            let decision = self.cluster.coordinator.tick(self.cluster.now(), &self.topics);
            let outcome = self.outcome(&decision);
            if !outcome.is_empty() {
                lines.push(format!("at {:?}", self.cluster.uptime));
                lines.extend(outcome);
            }
        }
        self.cluster.uptime = to;
        lines
    }

    fn put_topics(&mut self, words: &Words<'_>) -> Vec<String> {
        let mut change = TopicsChange::default();
        for word in &words.plain[1..] {
            let (name, count) = word.split_once('=').expect("topic=partitions");
            change.names.push(self.topics.put(name, count.parse().unwrap()));
        }
        self.change_topics(&change)
    }

    fn drop_topic(&mut self, words: &Words<'_>) -> Vec<String> {
        let names = vec![TopicName::new(words.plain[1]).unwrap()];
        let deleted = vec![self.topics.delete(words.plain[1])];
        self.change_topics(&TopicsChange { names, deleted })
    }

    fn change_topics(&mut self, change: &TopicsChange) -> Vec<String> {
        let decision = self.cluster.coordinator.topics_changed(self.cluster.now(), &self.topics, change);
        self.outcome(&decision)
    }

    fn join(&mut self, words: &Words<'_>) -> Vec<String> {
        let request = JoinRequest {
            group: words.group(),
            member: words.member(),
            instance: words.instance(),
            client_id: "app".to_owned(),
            client_host: "10.0.0.1".to_owned(),
            subscription: subscription(words.plain[3]),
            assignor: match words.flags.get("assignor").map(|name| name.parse()).transpose() {
                Ok(assignor) => assignor,
                Err(error) => return vec![format!("refuse {error}")],
            },
            session_timeout: None,
            rebalance_timeout: words
                .flags
                .get("rebalance")
                .map_or(Duration::from_secs(60), |text| duration(text)),
        };
        self.members.insert(words.plain[2].to_owned(), Heard::default());
        let decision = self.cluster.coordinator.join(self.cluster.now(), &self.topics, &request);
        self.member_outcome(words, &decision)
    }

    fn beat(&mut self, words: &Words<'_>) -> Vec<String> {
        let heard = self.members.entry(words.plain[2].to_owned()).or_default().clone();
        let owned = match words.flags.get("owns") {
            Some(&"nothing") => PartitionSet::default(),
            Some(list) => list.split(',').map(|text| self.topics.partition(text)).collect(),
            None => heard.owned,
        };
        let request = HeartbeatRequest {
            group: words.group(),
            member: words.member(),
            instance: words.instance(),
            epoch: words.number("epoch").map_or(heard.epoch, Epoch),
            seen: words.number("seen").map_or(heard.seen, Revision),
            owned: Some(owned),
            reports_late: words.has("late"),
            subscription: words.flags.get("reads").map(|names| subscription(names)),
        };
        let decision = self.cluster.coordinator.heartbeat(self.cluster.now(), &self.topics, &request);
        self.member_outcome(words, &decision)
    }

    fn member_outcome(&mut self, words: &Words<'_>, decision: &Decision<MemberAnswer>) -> Vec<String> {
        let mut lines = self.outcome(decision);
        if let Ok(answer) = &decision.answer {
            let told = render::answer(&self.topics, answer);
            match words.has("lost") {
                true => lines.push(format!("{told} (lost)")),
                false => {
                    lines.push(told);
                    self.hear(words.plain[2], answer);
                }
            }
        }
        lines
    }

    fn hear(&mut self, member: &str, answer: &MemberAnswer) {
        let heard = self.members.entry(member.to_owned()).or_default();
        heard.epoch = answer.epoch;
        heard.seen = answer.revision;
        if let Some(assignment) = &answer.assignment {
            heard.owned = assignment.clone();
        }
    }

    fn leave(&mut self, words: &Words<'_>) -> Vec<String> {
        let leave = if words.has("awhile") { Leave::ForAWhile } else { Leave::ForGood };
        let request = LeaveRequest { group: words.group(), member: words.member(), leave };
        let decision = self.cluster.coordinator.leave(self.cluster.now(), &self.topics, &request);
        self.outcome(&decision)
    }

    fn commit(&mut self, words: &Words<'_>) -> Vec<String> {
        let committer = match words.plain[2] {
            "-" => Committer::Outsider,
            member => {
                let heard = self.members.get(member).map(|heard| heard.epoch).unwrap_or_default();
                let (member, epoch) = (words.member(), words.number("epoch").map_or(heard, Epoch));
                match words.instance() {
                    Some(instance) => Committer::KafkaMember { instance: Some(instance), member, epoch },
                    None => Committer::Member { member, epoch },
                }
            }
        };
        let offset = |word: &&str| {
            let (partition, offset) = word.split_once('=').expect("partition=offset");
            OffsetCommit {
                partition: self.topics.partition(partition),
                offset: Offset(offset.parse().unwrap()),
                leader_epoch: words.number("leader").map(|epoch| LeaderEpoch(epoch as i32)),
                metadata: words.flags.get("note").copied().unwrap_or_default().to_owned(),
                may_rewind: words.has("rewind"),
            }
        };
        let offsets = words.plain[3..].iter().map(offset).collect();
        let request = CommitRequest { group: words.group(), committer, offsets };
        let decision = self.cluster.coordinator.commit(self.cluster.now(), &self.topics, &request);
        self.results(&decision)
    }

    fn reset(&mut self, words: &Words<'_>) -> Vec<String> {
        let offset = |word: &&str| {
            let (partition, offset) = word.split_once('=').expect("partition=offset");
            (self.topics.partition(partition), Offset(offset.parse().unwrap()))
        };
        let offsets: Vec<_> = words.plain[2..].iter().map(offset).collect();
        let (now, group) = (self.cluster.now(), words.group());
        let decision = self.cluster.coordinator.reset_offsets(now, &self.topics, &group, &offsets);
        self.results(&decision)
    }

    fn forget(&mut self, words: &Words<'_>) -> Vec<String> {
        let partitions: Vec<_> = words.plain[2..].iter().map(|text| self.topics.partition(text)).collect();
        let (now, group) = (self.cluster.now(), words.group());
        let decision = self.cluster.coordinator.delete_offsets(now, &self.topics, &group, &partitions);
        self.results(&decision)
    }

    fn fetch(&self, words: &Words<'_>) -> String {
        let partition = self.topics.partition(words.plain[2]);
        let group = self.cluster.coordinator.state().group(&words.group());
        match group.and_then(|group| Some((group.resume_offset(partition)?, group.offset(partition)))) {
            Some((offset, Some(found))) => format!("offset {offset} '{}'", found.metadata),
            Some((offset, None)) => format!("offset {offset}, not committed"),
            None => "no offset".to_owned(),
        }
    }

    pub(super) fn results(&mut self, decision: &Decision<Vec<Result<(), GroupsError>>>) -> Vec<String> {
        let mut lines = self.outcome(decision);
        for result in decision.answer.iter().flatten() {
            lines.push(match result {
                Ok(()) => "ok".to_owned(),
                Err(error) => format!("refuse {error}"),
            });
        }
        lines
    }

    pub(super) fn outcome<T>(&mut self, decision: &Decision<T>) -> Vec<String> {
        self.cluster.replicate(decision);
        self.logged.extend_from_slice(&decision.records);
        let mut lines: Vec<_> =
            decision.records.iter().map(|record| render::record(&self.topics, record)).collect();
        lines.extend(decision.wakes.iter().map(|wake| format!("wake {}", wake.member)));
        lines.extend(decision.answer.as_ref().err().map(|error| format!("refuse {error}")));
        lines
    }
}

/// Runs a scenario. Returns its text, with the outcomes replaced by the actual ones.
pub(crate) fn play(text: &str) -> String {
    let mut script = Script::default();
    let mut played = String::new();
    for line in text.lines().filter(|line| !line.starts_with("  ")) {
        writeln!(played, "{line}").unwrap();
        let step = line.split('#').next().unwrap_or_default().trim();
        if !step.is_empty() {
            script.play(step).iter().for_each(|outcome| writeln!(played, "  {outcome}").unwrap());
        }
    }
    played
}
