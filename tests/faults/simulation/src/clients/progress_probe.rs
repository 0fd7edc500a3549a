//! Impairs one machine, and checks the cluster while the impairment lasts: clients can write, leaders stay put, and the
//! status names the cause. Each check ends before the impairment does, so that healing cannot satisfy it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_checker::{RecordId, Violation};
use highwater_client::v1::NodeStatus;
use highwater_client::{Client, Producer, ProducerConfig, ProducerRecord};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::{CALL_TIMEOUT, Shared, value_of};
use crate::console::Order;
use crate::impairment::{Impairment, LASTS_MS, LEAD_IN};
use crate::machine::Machine;
use crate::partition::TopicPartition;

/// The only topic of the run.
pub(super) const TOPIC: &str = "t0";
/// The promised time within which a write succeeds.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// When the clients write, counted from the start of the impairment: before, while and after the node gives way.
const WRITES_AT_MS: [u64; 3] = [100, 4500, 9500];
/// Makes a record too large for a link that loses large packets.
const PADDING_BYTES: usize = 2000;
/// Allows a hand-over that fails, an election, and two split votes.
const ELECTIONS_MAX: u64 = 4;
/// Above the numbers of the load's producers.
const FIRST_PRODUCER: u32 = 10_000;
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(shared: Arc<Shared>, impairment: Impairment) {
    let start = Instant::now() + LEAD_IN;
    let end = start + Duration::from_millis(LASTS_MS) - POLL_INTERVAL;
    let index = usize::try_from(shared.chance("impairment").below(shared.load.nodes)).unwrap_or(0);
    let machine = Arc::clone(&shared.console.machines.lock()[index]);
    let probe = Probe { shared: Arc::clone(&shared), impairment, machine, start, end };
    let impair = async {
        if impairment == Impairment::OldCopy {
            shared.console.orders.lock().push_back(Order::CopyDisk { index });
        }
        sleep_until(start).await;
        shared.console.orders.lock().push_back(Order::Impair { index, impairment });
    };
    tokio::join!(impair, probe.check_writes(), probe.check_elections(), probe.check_cause());
    shared.in_flight.send_modify(|count| *count -= 1);
}

struct Probe {
    shared: Arc<Shared>,
    impairment: Impairment,
    machine: Arc<Machine>,
    start: Instant,
    /// Shortly before the impairment ends.
    end: Instant,
}

impl Probe {
    fn report(&self, what: String) {
        self.shared
            .add(Violation::NotHealed, format!("{:?} of {}: {what}", self.impairment, self.machine.name));
    }

    /// Returns a new client of an intact node. A client that knows all nodes may turn to the impaired one.
    fn witness(&self) -> Client {
        self.shared.client_of("witness", std::iter::once(self.machine.node.0 % self.shared.load.nodes + 1))
    }

    async fn check_writes(&self) {
        let running = self.producer("running client");
        self.write_all("a client before the fault", &running, 0).await;
        let mut rounds = Vec::new();
        for (round, at_ms) in (1..).zip(WRITES_AT_MS) {
            rounds.push(self.write_round(&running, round, at_ms));
        }
        join_all(rounds).await;
    }

    /// Creates a producer whose first address is that of the impaired node.
    fn producer(&self, name: &str) -> Producer {
        let first = self.machine.node.0;
        let client = self.shared.client_of(name, (first..=self.shared.load.nodes).chain(1..first));
        client.producer(ProducerConfig::default()).expect("the settings are valid")
    }

    async fn write_round(&self, running: &Producer, round: u32, at_ms: u64) {
        sleep_until(self.start + Duration::from_millis(at_ms)).await;
        let new = self.producer(&format!("new client {round}"));
        tokio::join!(
            self.write_all("a running client", running, 2 * round),
            self.write_all("a new client", &new, 2 * round + 1),
        );
    }

    /// Writes one record to each partition. Each call needs its own `writer` number.
    async fn write_all(&self, who: &str, producer: &Producer, writer: u32) {
        let mut writes = Vec::new();
        for (number, partition) in (0..).zip(self.shared.load.partitions()) {
            writes.push(self.write(
                who,
                producer,
                partition,
                RecordId { producer: FIRST_PRODUCER + writer, number },
            ));
        }
        join_all(writes).await;
    }

    async fn write(&self, who: &str, producer: &Producer, partition: TopicPartition, record: RecordId) {
        let sent_at = self.start.elapsed();
        self.shared.history.lock().sending(record, &partition, true);
        let value = value_of(record, PADDING_BYTES);
        let sent = ProducerRecord { partition: Some(partition.partition), ..ProducerRecord::value(value) };
        let outcome = timeout(WRITE_TIMEOUT, async { producer.send(TOPIC, sent).await?.wait().await }).await;
        let what = format!("the write of {who} to {partition}, {sent_at:.1?} into the fault,");
        match outcome {
            Ok(Ok(delivered)) => self.shared.history.lock().acknowledged(record, delivered.offset),
            Ok(Err(error)) => self.report(format!("{what} failed: {error}")),
            Err(_) => self.report(format!("{what} took longer than {WRITE_TIMEOUT:?}")),
        }
    }

    async fn check_elections(&self) {
        sleep_until(self.start - POLL_INTERVAL).await;
        let before = timeout_at(self.end, self.leader_epochs()).await;
        sleep_until(self.end - CALL_TIMEOUT).await;
        let after = timeout_at(self.end, self.leader_epochs()).await;
        let (Ok(before), Ok(after)) = (before, after) else {
            return self.report("the cluster does not name a leader for each partition".to_owned());
        };
        if before.iter().zip(&after).any(|(before, after)| *after > before + ELECTIONS_MAX) {
            self.report(format!("the leader epochs rose from {before:?} to {after:?}"));
        }
    }

    /// Waits until each partition has a leader.
    async fn leader_epochs(&self) -> Vec<u64> {
        loop {
            if let Ok(topic) = self.witness().admin().describe_topic(TOPIC, false).await
                && topic.partitions.iter().all(|partition| partition.leader_node_id.is_some())
            {
                return topic.partitions.iter().map(|partition| partition.leader_epoch).collect();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn check_cause(&self) {
        sleep_until(self.start).await;
        let noticed = async {
            while !self.is_noticed().await {
                sleep(POLL_INTERVAL).await;
            }
        };
        let outcome = timeout_at(self.end, noticed).await;
        match outcome {
            Ok(()) => self.shared.trace.note("the cluster names the cause"),
            Err(_) => self.report("the cluster does not name the cause and the node".to_owned()),
        }
    }

    async fn is_noticed(&self) -> bool {
        if self.impairment == Impairment::OldCopy {
            return *self.machine.was_refused_as_old.lock();
        }
        let status = self.witness().admin().cluster_status().await;
        status.is_ok_and(|status| !status.is_healthy && status.nodes.iter().any(|node| self.names_cause(node)))
    }

    fn names_cause(&self, node: &NodeStatus) -> bool {
        let is_impaired = node.node_id == self.machine.node.0;
        let mut faults = node.report.iter().flat_map(|report| &report.faults);
        let kind = match self.impairment {
            Impairment::HungDisk => "disk_hung",
            Impairment::SlowDisk => "disk_slow",
            Impairment::ClockAhead | Impairment::ClockBehind => "clock_wrong",
            // The other nodes cannot tell this from a dead node.
            Impairment::CutOff if is_impaired && !node.is_reachable => return true,
            _ => "link_broken",
        };
        // The other end of a link may report it too.
        let name = format!("node {}", self.machine.node.0);
        faults.any(|fault| {
            fault.kind == kind && (is_impaired || (kind == "link_broken" && fault.message.contains(&name)))
        })
    }
}
