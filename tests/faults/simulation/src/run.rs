//! Runs one seed: starts a cluster under load, injects faults and ends them. Then waits until the cluster has
//! healed and the clients have checked everything.

use std::panic;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use highwater_checker::{RecordStats, Violation};
use highwater_histories::QueueStats;
use highwater_types::NodeId;
use tokio::sync::watch;
use turmoil::{Builder, Sim};

use crate::aging;
use crate::certificates::Certificates;
use crate::clients::mix::stubs::StubLoad;
use crate::clients::{Load, Phase, Shared, classic_member, group_member, mix, operator, queue_worker};
use crate::faults::{FaultKind, Schedule};
use crate::features::Feature;
use crate::hardship::{self, Hardship};
use crate::impairment::{Impairment, LASTS_MS, LEAD_IN};
use crate::kernel::Kernel;
use crate::machine::{Machine, NodeState, START_TIMEOUT};
use crate::network::Identity;
use crate::replicas;
use crate::simulator::{Clients, LATENCY_MAX, SYNC_MS_MAX, Simulator};
use crate::trace::Trace;

/// Simulated time per step.
pub(crate) const TICK: Duration = Duration::from_millis(2);
/// Timeout for the cluster to start and create its topics.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the cluster to heal after the last fault, including the final check.
const HEAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of trace lines printed after a failure.
pub(crate) const TRACE_LINES: usize = 40;

/// Parameters of a run.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) seed: u64,
    /// Number of nodes, or `None` to let the seed decide.
    pub(crate) nodes: Option<u64>,
    /// Length of a run that only ages the cluster.
    pub(crate) days: Option<usize>,
    /// True if there is a group whose members use Kafka's classic protocol.
    pub(crate) has_classic_group: bool,
    /// True if workers of a queue are almost the only load.
    pub(crate) has_only_queue: bool,
    /// True if an operator causes all faults.
    pub(crate) has_operator: bool,
    /// The only fault of the run, if a machine half works.
    pub(crate) impairment: Option<Impairment>,
    pub(crate) hardship: Option<Hardship>,
    /// True if the only fault is that records fill the disks.
    pub(crate) has_small_disks: bool,
    /// Whether a tiered partition is recovered from its survivor, instead of random faults.
    pub(crate) loses_majority: bool,
    /// True if all connections use TLS, and nodes and clients log in with certificates.
    pub(crate) has_tls: bool,
    pub(crate) has_compaction: bool,
    pub(crate) has_transactions: bool,
    pub(crate) has_bucket: bool,
    /// True if features meet on the same topics.
    pub(crate) has_mix: bool,
    pub(crate) stubs: StubLoad,
    /// Kinds of faults, or empty to let the seed decide.
    pub(crate) faults: Vec<FaultKind>,
    /// Name of the bug to inject, if any.
    pub(crate) mutant: Option<String>,
    /// True if the trace is printed during the run.
    pub(crate) prints_trace: bool,
}

/// Result of a run.
pub(crate) struct Outcome {
    pub(crate) records: RecordStats,
    pub(crate) queue: QueueStats,
    pub(crate) simulated: Duration,
    pub(crate) trace_hash: u64,
    /// Broken promises.
    pub(crate) violations: Vec<String>,
    /// Last lines of the trace.
    pub(crate) trace_tail: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Outcome {
    let trace = Arc::new(Trace::new(options.prints_trace));
    exit_on_panic(Arc::clone(&trace));
    let seed = options.seed;
    if let Some(days) = options.days {
        return aging::run(seed, days, &trace);
    }
    let (phase, phases) = watch::channel(Phase::Prepare);
    let schedule = schedule(options);
    let load = Load::draw(seed, options, &schedule.kinds);
    let has_right_clocks = !schedule.kinds.contains(&FaultKind::ClockJump);
    let certificates = options.has_tls.then(Certificates::new);
    let identity = certificates.as_ref().map_or(Identity::None, |known| Identity::Client(known.of_clients()));
    let shared = Arc::new(Shared::new(seed, load, has_right_clocks, identity, phases, Arc::clone(&trace)));
    trace.note_at(Duration::ZERO, format_args!("seed {seed}: {:?} {schedule:?}", shared.load));
    let length = schedule.length;
    let mut simulator = build(options, &shared, certificates.as_ref(), schedule, &trace);
    if let Err((violation, what)) = run_phases(&mut simulator, &shared, &phase, length) {
        shared.history.lock().add(violation, what);
    }
    let simulated = simulator.now();
    trace.note_at(simulated, summarize_disks(&simulator.machines));
    drop(simulator);
    let history = shared.history.lock();
    let examples = history.report().examples();
    let violations = examples.map(|(violation, what)| format!("{violation}: {what}")).collect();

    Outcome {
        records: history.stats(),
        queue: shared.queue.stats(),
        simulated,
        trace_hash: trace.hash(),
        violations,
        trace_tail: trace.tail(TRACE_LINES),
    }
}

fn schedule(options: &Options) -> Schedule {
    let seed = options.seed;
    let mut schedule = Schedule::draw(seed, &options.faults);
    if options.has_operator {
        (schedule.kinds, schedule.length) = (Vec::new(), operator::SHIFT);
    }
    if options.impairment.is_some() {
        (schedule.kinds, schedule.length) = (Vec::new(), LEAD_IN + Duration::from_millis(LASTS_MS));
    }
    if options.has_mix {
        (schedule.length, schedule.has_one_wrong_clock) = (mix::LENGTH, true);
        let keeps_disks = !schedule.kinds.iter().any(|kind| kind.may_cost_a_disk());
        if options.faults.is_empty() && keeps_disks && Feature::DamagedBatches.is_in(seed) {
            schedule.kinds.push(FaultKind::DamagedBatches);
        }
        if options.faults.is_empty() && Feature::Pauses.is_in(seed) {
            schedule.kinds.push(FaultKind::Pause);
        }
    }
    if options.hardship.is_some() || options.has_small_disks || options.loses_majority {
        (schedule.kinds, schedule.length) = (Vec::new(), hardship::LASTS_MAX);
    }
    if options.has_compaction && seed.is_multiple_of(2) {
        // A replica must be able to miss the whole life of a tombstone while the others work.
        (schedule.lasts_ms_max, schedule.gap_ms_max, schedule.length) =
            (10_000, 12_000, Duration::from_secs(20));
    }
    // Leaves time for several restore points, their expiry and a sweep.
    if options.has_bucket {
        schedule.length = schedule.length.max(Duration::from_secs(20));
    }
    schedule
}

/// Creates a simulation without machines.
pub(crate) fn empty_world<'a>(seed: u64) -> Sim<'a> {
    Builder::new()
        .rng_seed(seed)
        .epoch(SystemTime::UNIX_EPOCH)
        .tick_duration(TICK)
        .simulation_duration(Duration::from_secs(3600))
        .min_message_latency(TICK)
        .max_message_latency(LATENCY_MAX)
        .tcp_capacity(4096)
        .enable_random_order()
        .build()
}

/// Creates the simulated machines of all nodes and clients.
fn build<'a>(
    options: &Options,
    shared: &Arc<Shared>,
    certificates: Option<&Certificates>,
    schedule: Schedule,
    trace: &Arc<Trace>,
) -> Simulator<'a> {
    let mut sim = empty_world(options.seed);
    let machine = |node| {
        let certificate = certificates.map(|certificates| certificates.of_node(NodeId(node)));
        let mut machine =
            Machine::new(options.seed, node, certificate, shared.bucket.clone(), Arc::clone(trace));
        // Relaying all bytes takes time, so the other runs go without.
        machine.network.kernel = schedule.kinds.contains(&FaultKind::Pause).then(|| Arc::new(Kernel::new()));
        machine
    };
    let machines: Vec<_> = (1..=shared.load.nodes).map(machine).map(Arc::new).collect();
    let twin = options.has_operator.then(|| {
        let mut twin = machine(1 + options.seed % shared.load.nodes);
        twin.become_twin(options.seed);
        Arc::new(twin)
    });
    if let Some(twin) = twin.clone() {
        sim.host(twin.name.clone().as_str(), move || {
            let twin = Arc::clone(&twin);
            async move {
                if twin.state() == NodeState::Starting {
                    twin.run().await;
                }
                Ok(())
            }
        });
    }
    shared.console.connect(machines.clone(), twin);
    for machine in &machines {
        machine.disk.set_sync_delay(0..SYNC_MS_MAX);
        let software = Arc::clone(machine);
        sim.host(machine.name.as_str(), move || {
            let machine = Arc::clone(&software);
            async move {
                match &machine.network.kernel {
                    Some(kernel) => kernel.run().await,
                    None => machine.run().await,
                }
                Ok(())
            }
        });
    }
    let clients: Vec<String> = (0..2).map(|number| format!("clients{number}")).collect();
    for (number, name) in (0..).zip(&clients) {
        let software = Arc::clone(shared);
        sim.host(name.as_str(), move || {
            let shared = Arc::clone(&software);
            async move {
                shared.run(number).await;
                Ok(())
            }
        });
    }
    let members: Vec<String> =
        (0..shared.load.members.max(shared.load.workers)).map(group_member::name_of).collect();
    for (number, name) in (0..).zip(&members) {
        let software = Arc::clone(shared);
        let starts = Arc::new(AtomicU32::new(0));
        sim.host(name.as_str(), move || {
            let (shared, restarts) = (Arc::clone(&software), starts.fetch_add(1, Ordering::Relaxed));
            async move {
                let member = async {
                    if number < shared.load.members {
                        group_member::run(Arc::clone(&shared), number, restarts).await;
                    }
                };
                let classic = async {
                    if shared.load.has_classic_group && number < shared.load.members {
                        classic_member::run(Arc::clone(&shared), number, restarts).await;
                    }
                };
                let worker = async {
                    if number < shared.load.workers {
                        queue_worker::run(Arc::clone(&shared), number, restarts).await;
                    }
                };
                tokio::join!(member, classic, worker);
                Ok(())
            }
        });
    }
    let crashed = Arc::clone(shared);
    let crashed = Box::new(move |member: &str| {
        crashed.group.crashed(member);
        crashed.classic_group.crashed(member);
        crashed.queue.crashed(member);
    });
    let disturbed = Arc::clone(shared);
    let disturbed = Box::new(move |until| disturbed.queue.disturbed(until));
    let others = Clients { names: clients, members, crashed, disturbed, console: Arc::clone(&shared.console) };
    Simulator::new(sim, machines, others, (options.seed, schedule), Arc::clone(trace))
}

/// A violation found by the run itself rather than by a client, and its description.
type RunViolation = (Violation, String);

/// Runs the three phases.
///
/// # Errors
/// Returns an error if the cluster does not start or heal in time, or if two replicas differ.
fn run_phases(
    simulator: &mut Simulator<'_>,
    shared: &Shared,
    phase: &watch::Sender<Phase>,
    length: Duration,
) -> Result<(), RunViolation> {
    let is_prepared = || shared.progress.lock().is_prepared;
    run_until(simulator, "the start", PREPARE_TIMEOUT, |_| Ok(is_prepared()))?;
    phase.send_replace(Phase::Load);
    simulator.begin_faults();
    let end = simulator.now() + length;
    while simulator.now() < end
        && !shared.progress.lock().is_load_over
        && shared.history.lock().report().is_empty()
    {
        step(simulator)?;
    }
    simulator.heal();
    *shared.emptied.lock() = simulator.emptied().map(|index| simulator.machines[index].node.0);
    *shared.has_lost_data.lock() = simulator.emptied().or(simulator.damaged()).is_some();
    phase.send_replace(Phase::Settle);
    let is_settled = || shared.progress.lock().is_settled;
    run_until(simulator, "healing after the last fault", HEAL_TIMEOUT, |simulator| {
        let all_run = simulator.machines.iter().all(|machine| machine.state() == NodeState::Running);
        if !is_settled() || !all_run {
            return Ok(false);
        }
        replicas::compare(&simulator.machines, &shared.progress.lock().ends, simulator.damaged())
            .map_err(|difference| (Violation::ReplicasDiffer, difference))
    })
}

fn run_until(
    simulator: &mut Simulator<'_>,
    what: &str,
    timeout: Duration,
    is_done: impl Fn(&Simulator<'_>) -> Result<bool, RunViolation>,
) -> Result<(), RunViolation> {
    let deadline = simulator.now() + timeout.min(START_TIMEOUT);
    loop {
        for _ in 0..10 {
            step(simulator)?;
        }
        if is_done(simulator)? {
            return Ok(());
        }
        if simulator.now() > deadline {
            let states: Vec<_> = simulator.machines.iter().map(|machine| machine.state()).collect();
            let what = format!("{what} took longer than {timeout:?}; the nodes are {states:?}");
            return Err((Violation::NotHealed, what));
        }
    }
}

/// Number of steps that the simulation in this process has begun.
pub(crate) static STEPS: AtomicU64 = AtomicU64::new(0);

fn step(simulator: &mut Simulator<'_>) -> Result<(), RunViolation> {
    STEPS.fetch_add(1, Ordering::Relaxed);
    simulator.step().map_err(|error| (Violation::NotHealed, format!("the simulation ended: {error}")))?;
    simulator.loss.take().map_or(Ok(()), |what| Err((Violation::Lost, what)))
}

/// For each disk, returns the number of operations, the number of files, and a hash of the contents.
fn summarize_disks(machines: &[Arc<Machine>]) -> String {
    let one = |machine: &Arc<Machine>| {
        let files = machine.disk.files();
        let bytes = files.iter().flat_map(|path| machine.disk.read_cached(path).unwrap_or_default());
        let digest = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        format!(
            "{}: {} operations, {} files, {digest:016x}",
            machine.name,
            machine.disk.op_count(),
            files.len()
        )
    };
    machines.iter().map(one).collect::<Vec<_>>().join("; ")
}

/// Makes the first panic end the seed. The async runtime would either catch it, or abort without a report.
#[allow(clippy::print_stdout, reason = "a program for the terminal")]
fn exit_on_panic(trace: Arc<Trace>) {
    panic::set_hook(Box::new(move |info| {
        trace.tail(TRACE_LINES).iter().for_each(|line| println!("  {line}"));
        println!("  BROKEN panic: {}", info.to_string().replace('\n', " "));
        std::process::exit(1);
    }));
}
