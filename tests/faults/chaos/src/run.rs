//! A single run: starts a cluster under load, injects the scheduled faults, waits for the cluster to heal
//! after each one, and finally checks every record.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_crash::TestError;
use highwater_crash::binary::binary;
use highwater_crash::faults::requirements;
use highwater_harness::{Stopwatch, kafka_jars};
use highwater_transaction_load::{Leaders, TransactionLoad};
use highwater_types::Offset;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::compacted_topic::{self, CompactedTopic};
use crate::consumers::{self, Consumers};
use crate::faults;
use crate::group::Group;
use crate::kafka_clients::default_producers::DefaultProducer;
use crate::kafka_clients::{KafkaClients, KafkaStats};
use crate::producers::Producers;
use crate::queue::{self, Publishers, QueueState};
use crate::recreated_topic::RecreatedTopic;
use crate::replicas;
use crate::run_state::RunState;
use crate::schedule::{Bounds, Fault, FaultKind, Schedule};
use crate::secrets::User;
use crate::summary::{Effect, Summary};
use crate::test_partition::TestPartition;
use crate::time_limits::TimeLimits;
use crate::topics::{self, TOPICS};
use crate::unavailability::Unavailability;
use crate::watermark_probe::{WatermarkProbe, check_bounds};

/// Timeout for starting the cluster, long enough for a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// Timeout for reading all records at the end.
const READ_ALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Time under load before the first fault.
const WARM_UP: Duration = Duration::from_secs(2);
const TRANSACTION_PAUSE_MAX: Duration = Duration::from_millis(150);
/// Base size of each disk, enough for an idle node.
const DISK_MIB: u64 = 640;
/// Additional disk size per minute of load.
const DISK_MIB_PER_MINUTE: u64 = 60;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Parameters of a run.
pub struct Plan {
    /// Seed for the faults and the record values.
    pub seed: u64,
    /// Kinds of faults to inject.
    pub kinds: Vec<FaultKind>,
    /// Fault durations and number of leader kills per round.
    pub bounds: Bounds,
    /// How long to inject faults, in minutes. `None` means one round of the schedule.
    pub minutes: Option<u64>,
    /// Minimum time between the starts of consecutive faults.
    pub fault_interval: Duration,
    /// Interval between consecutive records from the same producer.
    pub send_interval: Duration,
    /// Interval between consecutive messages to the queue.
    pub message_interval: Duration,
    /// Whether the nodes have certificates and serve only clients that log in.
    pub has_tls: bool,
    /// Whether the load includes transactions.
    pub has_transactions: bool,
    /// Whether the load includes three libraries' producers with default settings.
    pub has_default_producers: bool,
}

impl Plan {
    fn changes_clocks(&self) -> bool {
        self.kinds.iter().any(|kind| kind.changes_clock())
    }
}

/// Executes the plan and calls `log` with one line per fault. The summary includes any broken promises.
///
/// # Errors
/// Returns an error if the machine does not meet the requirements, or if the cluster does not start.
pub async fn run(plan: &Plan, directory: &Path, log: impl Fn(&str)) -> Result<Summary, TestError> {
    let cluster = start_cluster(plan, directory)?;
    let kafka_login = create_topics_and_users(&cluster).await?;
    let (mut load, mut run) = start_load(plan, directory, cluster, &kafka_login, &log).await?;
    run.warm_up().await?;
    log("the cluster is running under load");
    run.inject_faults(plan, &log).await?;
    for producer in std::mem::take(&mut load.default_producers) {
        let acknowledged = producer.finish(&run.cluster.clients.of_all()?, &run.state).await?;
        log(&format!("a producer with default settings has written {acknowledged} records"));
    }
    finish(plan, load, run).await
}

fn start_cluster(plan: &Plan, directory: &Path) -> Result<Cluster, TestError> {
    let faketime = plan.changes_clocks().then(requirements::faketime).transpose().map_err(TestError::Broken)?;
    let disk_mib = DISK_MIB + DISK_MIB_PER_MINUTE * plan.minutes.unwrap_or(1);
    let mut cluster = Cluster::create(directory, disk_mib, faketime.as_deref(), plan.has_tls)?;
    cluster.start_all()?;
    Ok(cluster)
}

/// Also creates the queue. Returns the login of Kafka's clients, which is empty in a run without TLS.
async fn create_topics_and_users(cluster: &Cluster) -> Result<String, TestError> {
    for topic in &TOPICS {
        topics::create(&cluster.clients.of_all()?, topic, START_TIMEOUT).await?;
    }
    let mut kafka_login = String::new();
    if let Some(secrets) = &cluster.secrets {
        secrets.create_users(START_TIMEOUT).await?;
        let login = std::fs::read_to_string(secrets.login(User::Kafka));
        kafka_login = login.map_err(TestError::io("reading the login of Kafka's clients"))?;
    }
    queue::create(&cluster.clients.of_all()?, START_TIMEOUT).await?;
    Ok(kafka_login)
}

async fn start_load(
    plan: &Plan,
    directory: &Path,
    cluster: Cluster,
    kafka_login: &str,
    log: &impl Fn(&str),
) -> Result<(Load, Run), TestError> {
    let clients = cluster.clients.clone();
    let state = Arc::new(RunState::new(plan.seed));
    let producer_clients = cluster.clients_of(User::Producer)?;
    let producers = Producers::start(&producer_clients, &state, plan.send_interval)?;
    let consumers = Consumers::start(&clients, &state)?;
    let probe = WatermarkProbe::start(&clients, &state);
    let group = Group::start(&cluster, directory, &state)?;
    let queue = group.queue();
    let pipe = group.pipe()?;
    let publishers =
        Publishers::start(&producer_clients, &clients, (&queue, &state), pipe, plan.message_interval)?;
    let kafka = match kafka_jars() {
        Ok(jars) => {
            let servers = Cluster::kafka_servers();
            let client = clients.of_all()?;
            let started = KafkaClients::start(&jars, directory, &servers, kafka_login, &client, START_TIMEOUT);
            Some(started.await?)
        }
        Err(reason) => {
            log(&format!("Kafka's clients take no part: {reason}"));
            None
        }
    };
    let default_producers = match plan.has_default_producers {
        true => {
            DefaultProducer::start_all(directory, &Cluster::kafka_servers(), &clients.of_all()?, START_TIMEOUT)
                .await?
        }
        false => Vec::new(),
    };
    let recreated = RecreatedTopic::start(clients.of_all()?, &state, group.state())?;
    let compacted = CompactedTopic::start(clients.of_all()?, &state, !plan.changes_clocks());
    let mut transactions = None;
    if plan.has_transactions {
        highwater_transaction_load::create_topics(&clients.of_all()?).await;
        transactions = Some(TransactionLoad::start(
            clients.of_all()?,
            Arc::default(),
            plan.seed,
            TRANSACTION_PAUSE_MAX,
            Leaders::LeftAlone,
        ));
    }
    let effects = BTreeMap::new();
    let limits = TimeLimits::for_start_time(Duration::ZERO);
    let started = Instant::now();
    let load =
        Load { transactions, compacted, default_producers, kafka, publishers, probe, consumers, producers };
    Ok((load, Run { cluster, group, queue, recreated, state, effects, started, limits }))
}

/// Stops and checks each part of the load, and then the nodes.
async fn finish(plan: &Plan, load: Load, mut run: Run) -> Result<Summary, TestError> {
    let took = run.started.elapsed();
    load.producers.finish().await?;
    load.publishers.finish().await?;
    let kafka = match load.kafka {
        Some(kafka) => kafka.finish(&run.cluster.clients.of_all()?, &run.state, run.limits.heal).await?,
        None => KafkaStats::default(),
    };
    run.read_everything().await?;
    drop((load.consumers, load.probe));
    let Run { mut cluster, group, queue, recreated, state, mut effects, limits, .. } = run;
    let client = cluster.clients.of_all()?;
    let incarnations = recreated.finish(limits.heal).await?;
    for (kind, pause) in group.unavailability().longest() {
        effects.entry(*kind).or_default().group_pause_max = *pause;
    }
    queue::wait_until_empty(&client, &state, limits.heal).await;
    let group = group.finish(&client, &state, limits.heal).await?;
    let queue = queue::check_end(&client, &queue, &state, limits.heal).await;
    let transactions = match load.transactions {
        Some(transactions) => transactions.finish(2 * limits.heal).await,
        None => Ok(0),
    };
    let transactions = transactions.map_err(|(violation, what)| state.add(violation, what)).unwrap_or(0);
    let dropped_tombstones = load.compacted.finish(limits.heal).await;
    let compared = stop_and_compare(&mut cluster, &state).await?;
    let unavailability = state.unavailability.lock();
    for (kind, pause) in unavailability.longest() {
        effects.entry(*kind).or_default().pause_max = *pause;
    }
    check_operator_pause(&unavailability, limits, &state);
    let mut history = state.history.lock();
    history.finish();
    Ok(Summary {
        seed: plan.seed,
        has_tls: plan.has_tls,
        took,
        is_release: binary()?.components().any(|part| part.as_os_str() == "release"),
        effects,
        pause_max_without_fault: unavailability.longest_without_fault(),
        compared,
        group,
        queue,
        incarnations,
        kafka,
        dropped_tombstones,
        transactions,
        records: history.stats(),
        report: history.report().clone(),
    })
}

/// An operator stops only nodes that the cluster can spare, so writes may pause only for a change of leader.
fn check_operator_pause(unavailability: &Unavailability, limits: TimeLimits, state: &RunState) {
    if let Some(pause) =
        unavailability.longest().get(&FaultKind::Operator).filter(|pause| **pause > limits.takeover)
    {
        let what = format!("writes paused for {pause:.1?}, although only safe nodes were stopped");
        state.add(Violation::NotHealed, what);
    }
}

/// The clients that need no attention while faults are injected. After an error, the last one started is dropped first.
struct Load {
    transactions: Option<TransactionLoad>,
    compacted: CompactedTopic,
    default_producers: Vec<DefaultProducer>,
    kafka: Option<KafkaClients>,
    publishers: Publishers,
    probe: WatermarkProbe,
    consumers: Consumers,
    producers: Producers,
}

struct Run {
    cluster: Cluster,
    group: Group,
    queue: Arc<QueueState>,
    recreated: RecreatedTopic,
    state: Arc<RunState>,
    effects: BTreeMap<FaultKind, Effect>,
    started: Instant,
    limits: TimeLimits,
}

impl Run {
    /// Derives the time limits from how long the start takes, so that a slow machine gets longer ones.
    async fn warm_up(&mut self) -> Result<(), TestError> {
        let start_time = self.wait_until_healed("after the start", START_TIMEOUT).await?;
        self.limits = TimeLimits::for_start_time(start_time);
        self.cluster.wait(WARM_UP).await?;
        Ok(())
    }

    /// Injects faults until the plan's time limit is reached, or for one round if there is no limit.
    async fn inject_faults(&mut self, plan: &Plan, log: &impl Fn(&str)) -> Result<(), TestError> {
        let schedule = Schedule::new(plan.seed, &plan.kinds, plan.bounds.clone());
        let round = schedule.round_len();
        for (number, fault) in schedule.enumerate() {
            let is_over = match plan.minutes {
                Some(minutes) => self.started.elapsed() >= Duration::from_secs(60 * minutes),
                None => number >= round,
            };
            if is_over {
                break;
            }
            let next = Instant::now() + plan.fault_interval;
            log(&self.inject(&fault).await?);
            self.cluster.wait(next.saturating_duration_since(Instant::now())).await?;
            self.state.unavailability.lock().end_fault();
            self.group.unavailability().end_fault();
        }
        Ok(())
    }

    /// Injects one fault and waits until the cluster has healed. Returns a description for the log.
    async fn inject(&mut self, fault: &Fault) -> Result<String, TestError> {
        let since = self.started.elapsed().as_secs();
        self.state.unavailability.lock().begin_fault(fault.kind);
        self.group.unavailability().begin_fault(fault.kind);
        let node = faults::target_node(&self.cluster, fault).await;
        let member_fault = self.group.inject(&self.cluster.network, node, fault)?;
        let what = match faults::run(&mut self.cluster, node, fault, &self.state, self.limits).await {
            Ok(what) => what,
            // Continue the run, because its other results are still useful.
            Err(TestError::Broken(what)) => {
                self.state.add(Violation::NotHealed, format!("after {since} s, {}: {what}", fault.kind));
                self.cluster.network.heal()?;
                self.cluster.start_all()?;
                what.lines().next().unwrap_or_default().to_owned()
            }
            Err(error) => return Err(error),
        };
        let what = member_fault.into_iter().fold(what, |what, member_fault| format!("{what}; {member_fault}"));
        if fault.kind == FaultKind::Member {
            // The other members must take over the partitions while this member is still down.
            self.wait_until_healed(&format!("after {since} s, while {what}"), self.limits.takeover).await?;
        }
        self.group.heal(&self.cluster.network, fault)?;
        let healed = self.wait_until_healed(&format!("after {since} s: {what}"), self.limits.heal).await?;
        let effect = self.effects.entry(fault.kind).or_default();
        effect.times += 1;
        effect.heal_max = effect.heal_max.max(healed);
        Ok(format!("{since:5} s  {:13} {what}; healed within {:.1} s", fault.kind, healed.as_secs_f64()))
    }

    /// Waits until every node is ready, every partition acknowledges new records, the queue is in use, and all consumers
    /// have caught up with the records committed before the call. Returns the elapsed time. On timeout, reports a
    /// violation whose message starts with `when`.
    async fn wait_until_healed(&mut self, when: &str, within: Duration) -> Result<Duration, TestError> {
        let started = Instant::now();
        let stopwatch = Stopwatch::start();
        let wanted = self.ends();
        loop {
            self.cluster.wait(POLL_INTERVAL).await?;
            let silent = self.state.unavailability.lock().silent_since(started);
            let mut problems: Vec<String> =
                silent.iter().map(|partition| format!("{partition} acknowledges nothing")).collect();
            problems.extend(consumers::behind(&self.state, &wanted));
            problems.extend(self.group.behind(&wanted));
            problems.extend(self.queue.overdue());
            problems.extend(self.recreated.overdue_step());
            if problems.is_empty() {
                problems.extend(self.cluster.not_ready().await);
            }
            for ended in self.cluster.take_unexpected_ends().into_iter().chain(self.group.supervise()?) {
                self.state.add(Violation::NotHealed, format!("{when}: {ended}"));
            }
            if problems.is_empty() {
                return Ok(started.elapsed());
            }
            if stopwatch.elapsed() >= within {
                problems.extend(self.cluster.not_ready().await);
                self.state.add(Violation::NotHealed, format!("{when}: {}", problems.join("\n    ")));
                return Ok(started.elapsed());
            }
        }
    }

    /// For each partition, returns the offset after the last record known to be committed.
    fn ends(&self) -> Vec<(TestPartition, Offset)> {
        let history = self.state.history.lock();
        TestPartition::all().map(|partition| (partition, history.committed_end(&partition))).collect()
    }

    /// Reads every topic from start to end and checks the result. Then waits until the consumers that run
    /// throughout the test have caught up.
    async fn read_everything(&mut self) -> Result<(), TestError> {
        let client = self.cluster.clients.of_all()?;
        if let Err(error) = consumers::read_all(&client, &self.state, READ_ALL_TIMEOUT).await {
            self.state.add(Violation::NotHealed, format!("at the end of the run: {error}"));
        }
        for topic in 0..TOPICS.len() {
            check_bounds(&client, topic, &self.state).await?;
        }
        consumers::check_all(&self.state);
        let wanted = self.ends();
        let stopwatch = Stopwatch::start();
        loop {
            let behind = consumers::behind(&self.state, &wanted);
            if behind.is_empty() {
                return Ok(());
            }
            if stopwatch.elapsed() >= self.limits.heal {
                self.state.add(Violation::Lost, format!("at the end of the run: {}", behind.join(", ")));
                return Ok(());
            }
            self.cluster.wait(POLL_INTERVAL).await?;
        }
    }
}

/// Stops every node, inspects its data directory, and compares the replicas. Returns the number of comparisons
/// between two replicas of a batch.
async fn stop_and_compare(cluster: &mut Cluster, state: &RunState) -> Result<u64, TestError> {
    let mut directories = Vec::new();
    for machine in &mut cluster.machines {
        machine.is_supervised = false;
        let status = machine.node.stop().await?;
        let inspected = machine.node.inspect_as_json();
        if !status.success() {
            state.add(Violation::NotHealed, format!("node {} was stopped and ended with {status}", machine.id));
        }
        if let Err(error) = &inspected {
            state.add(Violation::NotHealed, format!("node {}: {error}", machine.id));
        }
        compacted_topic::check_erased(machine.node.data(), state)?;
        directories.push(replicas::DataDirectory::new(
            machine.id,
            machine.node.data(),
            inspected.ok().as_deref(),
        ));
    }
    let comparison = replicas::compare(&directories)?;
    if comparison.compared == 0 {
        let what = "no batch could be compared, because none is on two nodes";
        state.add(Violation::ReplicasDiffer, what.to_owned());
    }
    for difference in comparison.differences {
        state.add(Violation::ReplicasDiffer, difference);
    }
    Ok(comparison.compared)
}
