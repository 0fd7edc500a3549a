//! Lets three nodes grow old under churn, and checks that what they use levels off.
//!
//! Clients work in two short shifts a day. In between, the wall clocks and the monotonic clocks of all nodes skip ahead
//! together, so each retention and expiry has its default length. Node 3 crashes every night, and the others never do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use turmoil::Sim;

use crate::ALLOCATOR;
use crate::clients::churn;
use crate::machine::{Machine, NodeState, START_TIMEOUT};
use crate::run::{Outcome, STEPS, TRACE_LINES, empty_world};
use crate::trace::Trace;

const SHIFTS_PER_DAY: u32 = 2;
const SHIFT_MS: u32 = 24 * 60 * 60 * 1000 / SHIFTS_PER_DAY;
/// Time for elections and a round of maintenance.
const SETTLE: Duration = Duration::from_secs(2);
/// Offsets and transactional ids last a week, so the nodes rightly grow in the first third of this time.
const CHECKED_DAYS_MIN: usize = 30;
/// How far the last third's mean may be above that of the second. What only grows with age has about 65.
const GROWTH_PERCENT_MAX: usize = 10;
/// The memory has a large fixed part, beside which a leak looks small.
const MEMORY_GROWTH_PERCENT_MAX: usize = 3;
const MEMORY: &str = "KiB of memory and disks";
const CLIENTS: &str = "clients";

/// What the nodes use at the end of a day, by its name.
type Usage = BTreeMap<&'static str, usize>;

struct AgingCluster<'a> {
    sim: Sim<'a>,
    machines: Vec<Arc<Machine>>,
    skip: Arc<Notify>,
    /// Each node adds its own when it skips ahead.
    tasks: Arc<AtomicUsize>,
    connections: Arc<AtomicUsize>,
    finished_shifts: Arc<AtomicUsize>,
}

pub(crate) fn run(seed: u64, days: usize, trace: &Arc<Trace>) -> Outcome {
    let mut cluster = AgingCluster::start(seed, trace);
    let usage = (1..=days).map(|day| {
        let usage = cluster.pass_day();
        trace.note_at(cluster.sim.elapsed(), format_args!("day {day}: {usage:?}"));
        usage
    });
    let usage: Vec<_> = usage.collect();
    cluster.machines.iter().for_each(|machine| machine.clock.set_down(true));
    Outcome {
        records: Default::default(),
        queue: Default::default(),
        simulated: cluster.sim.elapsed(),
        trace_hash: trace.hash(),
        violations: if days < CHECKED_DAYS_MIN { Vec::new() } else { growth(&usage) },
        trace_tail: trace.tail(TRACE_LINES),
    }
}

fn growth(days: &[Usage]) -> Vec<String> {
    let (middle, last) = days[days.len() / 3..].split_at(days.len() / 3);
    let grown = days[0].keys().filter_map(|name| {
        // Not the peak: a checkpoint's size swings by a third from day to day.
        let mean = |days: &[Usage]| days.iter().map(|day| day[name]).sum::<usize>() as f64 / days.len() as f64;
        let [before, after] = [middle, last].map(mean);
        let percent_max = if *name == MEMORY { MEMORY_GROWTH_PERCENT_MAX } else { GROWTH_PERCENT_MAX };
        (after * 100.0 > before * (100 + percent_max) as f64)
            .then(|| format!("growth with age: {name}, from {before:.0} to {after:.0}"))
    });
    grown.collect()
}

impl AgingCluster<'_> {
    fn start(seed: u64, trace: &Arc<Trace>) -> Self {
        let machines =
            (1..=churn::NODES).map(|node| Arc::new(Machine::new(seed, node, None, None, Arc::clone(trace))));
        let (skip, tasks, connections, finished_shifts) = Default::default();
        let mut this = Self {
            sim: empty_world(seed),
            machines: machines.collect(),
            skip,
            tasks,
            connections,
            finished_shifts,
        };
        for machine in &this.machines {
            let parts = (machine.clone(), this.skip.clone(), this.tasks.clone(), this.connections.clone());
            this.sim.host(machine.name.as_str(), move || {
                let (machine, skip, tasks, connections) = parts.clone();
                async move {
                    tokio::task::spawn_local(machine.run());
                    loop {
                        skip.notified().await;
                        tasks.fetch_add(Handle::current().metrics().num_alive_tasks(), Relaxed);
                        connections.fetch_add(turmoil::established_tcp_stream_count(), Relaxed);
                        tokio::time::advance(Duration::from_millis(SHIFT_MS.into())).await;
                    }
                }
            });
        }
        let parts = (Arc::clone(&this.finished_shifts), Arc::clone(trace));
        this.sim.host(CLIENTS, move || {
            let (finished, trace) = parts.clone();
            async move {
                tokio::time::sleep(SETTLE).await;
                churn::shift(seed, finished.load(Relaxed), &trace).await;
                tokio::time::sleep(SETTLE).await;
                finished.fetch_add(1, Relaxed);
                Ok(())
            }
        });
        this
    }

    fn pass_day(&mut self) -> Usage {
        (0..SHIFTS_PER_DAY).for_each(|_| self.pass_shift());
        let per_shift = |sum: &AtomicUsize| sum.swap(0, Relaxed) / SHIFTS_PER_DAY as usize;
        let (lasting, crashing) = (&self.machines[0], &self.machines[2]);
        let memory = ALLOCATOR.stats();
        Usage::from([
            (MEMORY, (memory.bytes_allocated - memory.bytes_deallocated) >> 10),
            ("tasks", per_shift(&self.tasks)),
            ("connections", per_shift(&self.connections)),
            ("files", lasting.disk.files().len()),
            ("checkpoint bytes", checkpoint_bytes(lasting)),
            ("checkpoint bytes of node 3", checkpoint_bytes(crashing)),
            ("disk operations of a start", self.restart(&Arc::clone(crashing))),
        ])
    }

    fn pass_shift(&mut self) {
        let before = self.finished_shifts.load(Relaxed);
        self.sim.bounce(CLIENTS);
        self.run_until("a shift", |this| this.finished_shifts.load(Relaxed) > before);
        self.skip.notify_waiters();
        self.step();
        // Within that step, turmoil's time has included the skip.
        self.machines.iter().for_each(|machine| machine.clock.jump(SHIFT_MS.into()));
    }

    /// Returns the number of disk operations until the node serves.
    fn restart(&mut self, machine: &Machine) -> usize {
        machine.clock.set_down(true);
        machine.disk.kill();
        self.sim.crash(machine.name.as_str());
        machine.set_state(NodeState::Starting);
        machine.clock.set_down(false);
        self.sim.bounce(machine.name.as_str());
        let before = machine.disk.op_count();
        self.run_until("a start", |_| machine.state() == NodeState::Running);
        (machine.disk.op_count() - before) as usize
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.sim.elapsed() + START_TIMEOUT;
        while !is_done(self) {
            assert!(self.sim.elapsed() < deadline, "{what} took longer than {START_TIMEOUT:?}");
            self.step();
        }
    }

    fn step(&mut self) {
        STEPS.fetch_add(1, Relaxed);
        self.sim.step().expect("no machine ends with an error");
    }
}

fn checkpoint_bytes(machine: &Machine) -> usize {
    let copies = machine.disk.files().into_iter().filter(|path| path.starts_with("checkpoint/"));
    copies.filter_map(|path| Some(machine.disk.read_cached(path).ok()?.len())).max().unwrap_or(0)
}
