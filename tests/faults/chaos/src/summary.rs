//! Results of a run, as a table and as a single line.

use std::collections::BTreeMap;
use std::fmt;
use std::process::Command;
use std::time::{Duration, SystemTime};

use highwater_checker::{RecordStats, Report, Violation};
use highwater_crash::command::run;
use highwater_histories::GroupStats;

use crate::kafka_clients::KafkaStats;
use crate::queue::QueueTotals;
use crate::schedule::FaultKind;

/// Effects of one kind of fault.
#[derive(Debug, Clone, Copy, Default)]
pub struct Effect {
    /// Number of times the fault was injected.
    pub times: u32,
    /// Longest time during which a partition acknowledged no records.
    pub pause_max: Duration,
    /// Longest time during which the consumer group processed no records from a partition.
    pub group_pause_max: Duration,
    /// Longest time from the end of the fault until the cluster had healed.
    pub heal_max: Duration,
}

/// Results of a run.
#[derive(Debug)]
pub struct Summary {
    /// Seed that reproduces the faults.
    pub seed: u64,
    /// Whether the nodes had certificates.
    pub has_tls: bool,
    /// Time from the start of the run to the end of the last fault.
    pub took: Duration,
    /// True if the nodes run a release build.
    pub is_release: bool,
    /// Effects of the faults, by kind.
    pub effects: BTreeMap<FaultKind, Effect>,
    /// Longest time during which a partition acknowledged no records while there was no fault.
    pub pause_max_without_fault: Duration,
    /// Number of times that two replicas of a batch were compared.
    pub compared: u64,
    /// Statistics of the consumer group.
    pub group: GroupStats,
    /// Statistics of the queue.
    pub queue: QueueTotals,
    /// Number of incarnations of the recreated topic.
    pub incarnations: usize,
    /// Number of keys of the compacted topic whose tombstones a reader has found to be dropped.
    pub dropped_tombstones: usize,
    /// Number of transactions that were committed and copied.
    pub transactions: usize,
    /// Statistics of the Apache Kafka clients.
    pub kafka: KafkaStats,
    /// Statistics of the producers and consumers.
    pub records: RecordStats,
    /// All broken promises.
    pub report: Report,
}

impl Summary {
    /// Returns a one-line summary of the run, for comparison with other runs.
    pub fn line(&self) -> String {
        let faults: u32 = self.effects.values().map(|effect| effect.times).sum();
        let pauses: Vec<String> = self
            .effects
            .iter()
            .map(|(kind, effect)| format!("{kind} {} s ({}×)", seconds(effect.pause_max), effect.times))
            .collect();
        let violations: Vec<String> = Violation::ALL
            .into_iter()
            .filter(|violation| self.report.count(*violation) > 0)
            .map(|violation| format!("{} {violation}", self.report.count(violation)))
            .collect();
        let RecordStats { acknowledged, refused, unknown, read, .. } = self.records;
        let GroupStats { processed, reprocessed, handovers } = self.group;
        let QueueTotals { messages, rejected } = self.queue;
        format!(
            "{} commit {} ({}, {} TLS), seed {}, {} min, {faults} faults: {acknowledged} acknowledged, {read} read, \
             {refused} refused, {unknown} unknown, {} batches compared; group: {processed} processed, \
             {reprocessed} reprocessed, {handovers} handovers; queue: {} confirmed, {} finished, {} delivered \
             again, {rejected} rejected; {} incarnations; {} tombstones dropped; {} transactions; Kafka's clients: {} \
             acknowledged, {} received; violations: {}; longest pauses: {}, \
             without a fault {} s",
            humantime::format_rfc3339_seconds(SystemTime::now()),
            commit(),
            if self.is_release { "release" } else { "debug" },
            if self.has_tls { "with" } else { "without" },
            self.seed,
            self.took.as_secs() / 60,
            self.compared,
            messages.confirmed,
            messages.finished,
            messages.redelivered,
            self.incarnations,
            self.dropped_tombstones,
            self.transactions,
            self.kafka.acknowledged,
            self.kafka.received,
            if violations.is_empty() { "none".to_owned() } else { violations.join(", ") },
            pauses.join(", "),
            seconds(self.pause_max_without_fault),
        )
    }
}

/// Returns the short commit hash of the source tree, or `unknown` if git fails.
fn commit() -> String {
    let mut git = Command::new("git");
    let commit = run(git.args(["rev-parse", "--short", "HEAD"]).current_dir(env!("CARGO_MANIFEST_DIR")));
    commit.map_or("unknown".to_owned(), |commit| commit.trim().to_owned())
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "fault          times  longest pause  of the group   healed within")?;
        for (kind, effect) in &self.effects {
            let [pause, group, heal] = [effect.pause_max, effect.group_pause_max, effect.heal_max].map(seconds);
            writeln!(f, "{kind:13}  {:5}  {pause:>11} s  {group:>10} s  {heal:>12} s", effect.times)?;
        }
        writeln!(f, "none                  {:>11} s\n", seconds(self.pause_max_without_fault))?;
        let (records, group) = (&self.records, &self.group);
        writeln!(f, "acknowledged   {:10} records", records.acknowledged)?;
        writeln!(f, "read           {:10} different records", records.read)?;
        writeln!(f, "refused        {:10} records, which must not be stored", records.refused)?;
        writeln!(f, "unknown        {:10} records, which may be stored or not", records.unknown)?;
        writeln!(f, "repeated       {:10} copies from producers without idempotence", records.repeated)?;
        writeln!(f, "processed      {:10} different records by the consumer group", group.processed)?;
        writeln!(f, "reprocessed    {:10} records by the consumer group", group.reprocessed)?;
        writeln!(f, "handed over    {:10} partitions from one member to another", group.handovers)?;
        let QueueTotals { messages, rejected } = &self.queue;
        writeln!(f, "confirmed      {:10} messages to the queue", messages.confirmed)?;
        writeln!(
            f,
            "finished       {:10} messages by its workers, {rejected} of them as dead letters",
            messages.finished
        )?;
        writeln!(f, "redelivered    {:10} messages to its workers", messages.redelivered)?;
        writeln!(
            f,
            "recreated      {:10} times the topic that is deleted and created again",
            self.incarnations
        )?;
        writeln!(f, "from Kafka     {:10} records of Kafka's producer", self.kafka.acknowledged)?;
        writeln!(f, "to Kafka       {:10} different records by its consumers", self.kafka.received)?;
        writeln!(f, "compared       {:10} batches between two replicas\n", self.compared)?;
        for violation in Violation::ALL {
            writeln!(f, "{violation:25} {:4}", self.report.count(violation))?;
        }
        if !self.report.is_empty() {
            write!(f, "\nBROKEN PROMISES\n{}", self.report)?;
        }
        Ok(())
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.2}", time.as_secs_f64())
}
