//! Advances the simulated time, injects faults into the machines and the network, and restarts exited nodes.

mod damage_batches;
mod impair;
mod impose_hardship;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_storage::disk::SimDisk;
use turmoil::Sim;

use crate::console::{Console, Order};
use crate::faults::{FaultKind, Schedule};
use crate::links::Links;
use crate::machine::{Machine, NodeState};
use crate::process::Process;
use crate::rehearsal::Rehearsal;
use crate::run::TICK;
use crate::seeded_random::SeededRandom;
use crate::trace::Trace;

/// Delay before an exited node is restarted.
const RESTART_DELAY_MS: u64 = 500;
/// Maximum network latency without faults.
pub(crate) const LATENCY_MAX: Duration = Duration::from_millis(8);

/// A planned action.
#[derive(Debug, Clone)]
enum Action {
    /// Injects the next fault.
    Fault,
    /// Crashes the machine of a random consumer group member.
    CrashMember,
    /// Restarts the machine of a crashed member.
    StartMember(String),
    Start(usize),
    Cut(String, String),
    Restore(String, String),
    Hold(String, String),
    Release(String, String),
    Latency(String, String, Duration),
    FailRate(String, String, f64),
    SyncDelay(usize, u64),
    Capacity(usize, Option<u64>),
    /// Cuts power to a machine whose scheduled power cut is still waiting for a disk operation.
    CutPower(usize),
    /// Gives a node its disk back, unless it has joined without it.
    Mount(usize),
}

/// Machines that do not run nodes.
pub(crate) struct Clients {
    /// Machines that never crash.
    pub(crate) names: Vec<String>,
    /// Machines that run consumer group members, and crash during the load phase.
    pub(crate) members: Vec<String>,
    /// Called with the name of a member's machine after it crashes.
    pub(crate) crashed: Box<dyn Fn(&str)>,
    /// Called with the end of each fault that affects connections or the speed of nodes.
    pub(crate) disturbed: Box<dyn Fn(Duration)>,
    pub(crate) console: Arc<Console>,
}

/// The simulated machines, their network, and the planned faults.
pub(crate) struct Simulator<'a> {
    pub(crate) sim: Sim<'a>,
    pub(crate) machines: Vec<Arc<Machine>>,
    /// The running processes that can be paused, by the index of their machine.
    processes: BTreeMap<usize, Process>,
    clients: Clients,
    links: Links,
    chance: SeededRandom,
    /// Random source for the crashes of group members. Separate from `chance`, so that these crashes do not
    /// change which faults are injected into the nodes.
    member_chance: SeededRandom,
    schedule: Schedule,
    /// Planned actions, ordered by time. The second part of the key preserves the order of simultaneous
    /// actions.
    planned: BTreeMap<(Duration, u64), Action>,
    planned_count: u64,
    has_faults: bool,
    /// Machine whose disk was emptied or corrupted. There is at most one, because a cluster of three nodes can
    /// survive the loss of at most one disk.
    data_loss: Option<usize>,
    /// True if the disk of the machine in `data_loss` was corrupted rather than emptied.
    is_damaged: bool,
    /// The directory and the offset of each batch that [`FaultKind::DamagedBatches`] has hit.
    damaged_batches: BTreeSet<(String, i64)>,
    /// Target of [`Order::CopyDisk`].
    snapshot: SimDisk,
    /// For the machines whose disks are intact, by their index.
    rehearsals: BTreeMap<usize, Rehearsal>,
    /// What a crash has cost a node whose disk is intact. A repair would hide this from the clients.
    pub(crate) loss: Option<String>,
    trace: Arc<Trace>,
}

impl<'a> Simulator<'a> {
    pub(crate) fn new(
        sim: Sim<'a>,
        machines: Vec<Arc<Machine>>,
        clients: Clients,
        (seed, schedule): (u64, Schedule),
        trace: Arc<Trace>,
    ) -> Self {
        let mut simulator = Self {
            sim,
            machines,
            processes: BTreeMap::new(),
            clients,
            links: Links::default(),
            chance: SeededRandom::new(seed, "faults"),
            member_chance: SeededRandom::new(seed, "crashes"),
            schedule,
            planned: BTreeMap::new(),
            planned_count: 0,
            has_faults: false,
            data_loss: None,
            is_damaged: false,
            damaged_batches: BTreeSet::new(),
            snapshot: SimDisk::new(seed),
            rehearsals: BTreeMap::new(),
            loss: None,
            trace,
        };
        (0..simulator.machines.len()).for_each(|index| simulator.start_process(index));
        simulator
    }

    /// Returns the simulated time since the start of the run.
    pub(crate) fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Starts injecting faults.
    pub(crate) fn begin_faults(&mut self) {
        self.has_faults = true;
        if !self.schedule.kinds.is_empty() {
            self.after(0, Action::Fault);
            self.rehearsals = (0..self.machines.len()).map(|index| (index, Rehearsal::default())).collect();
        }
        if !self.clients.members.is_empty() {
            self.after(self.member_chance.within(500..4000), Action::CrashMember);
        }
    }

    /// Returns the index of the machine whose disk was corrupted, if any.
    pub(crate) fn damaged(&self) -> Option<usize> {
        self.data_loss.filter(|_| self.is_damaged)
    }

    /// Returns the index of the machine whose disk was emptied, if any.
    pub(crate) fn emptied(&self) -> Option<usize> {
        self.data_loss.filter(|_| !self.is_damaged)
    }

    /// Ends all faults: restores the network, disks and clocks, and starts all nodes.
    pub(crate) fn heal(&mut self) {
        self.trace.note_at(self.now(), "all faults are over");
        self.has_faults = false;
        self.processes.values_mut().for_each(|process| process.paused_until = Duration::ZERO);
        for action in std::mem::take(&mut self.planned).into_values() {
            match action {
                Action::Start(_)
                | Action::Mount(_)
                | Action::Restore(..)
                | Action::Release(..)
                | Action::Capacity(..)
                | Action::StartMember(_) => self.act(action),
                Action::Latency(a, b, _) => self.act(Action::Latency(a, b, LATENCY_MAX)),
                Action::FailRate(a, b, _) => self.act(Action::FailRate(a, b, 0.0)),
                Action::CrashMember
                | Action::Fault
                | Action::Cut(..)
                | Action::Hold(..)
                | Action::SyncDelay(..)
                | Action::CutPower(_) => {}
            }
        }
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            machine.clock.reset();
            machine.network.firewall.clear();
            machine.disk.clear_faults();
            machine.disk.set_capacity(None);
            machine.disk.set_sync_delay(0..SYNC_MS_MAX);
            if machine.disk.is_cut_ordered() {
                self.cut_power(index);
                self.start(index);
            } else if machine.state() == NodeState::Down {
                self.start(index);
            }
        }
    }

    /// Executes the planned actions that are due, then advances the time by one tick.
    ///
    /// # Errors
    /// Returns an error if the simulation itself fails.
    pub(crate) fn step(&mut self) -> turmoil::Result {
        while let Some(entry) = self.planned.first_entry()
            && entry.key().0 <= self.sim.elapsed()
        {
            let action = entry.remove();
            self.act(action);
        }
        let order = self.clients.console.orders.lock().pop_front();
        if let Some(order) = order.filter(|_| self.has_faults) {
            self.obey(order);
        }
        self.processes.values_mut().for_each(|process| process.step(self.sim.elapsed(), TICK));
        self.sim.step()?;
        self.supervise();
        self.rehearse_power_cuts();
        Ok(())
    }

    fn rehearse_power_cuts(&mut self) {
        for (index, rehearsal) in &mut self.rehearsals {
            let machine = &self.machines[*index];
            if machine.state() == NodeState::Running
                && let Some(damage) = rehearsal.damage(&machine.disk)
            {
                self.loss.get_or_insert(format!("a power cut would damage {} now: {damage}", machine.name));
            }
        }
    }

    /// Restarts exited nodes after a delay, as a service manager would.
    fn supervise(&mut self) {
        let is_down = |machine: &&Arc<Machine>| machine.state() != NodeState::Running;
        if self.has_faults && self.machines.iter().filter(is_down).count() > 1 {
            // The cluster may have no majority.
            (self.clients.disturbed)(self.now());
        }
        for index in 0..self.machines.len() {
            let machine = Arc::clone(&self.machines[index]);
            if machine.disk.is_power_cut() && machine.state() != NodeState::Down {
                self.note(format_args!("{} has lost its power", machine.name));
                self.cut_power(index);
                self.after(RESTART_DELAY_MS, Action::Start(index));
            } else if matches!(
                machine.state(),
                NodeState::Failed(_) | NodeState::Stopped | NodeState::ShutOut(_)
            ) {
                let is_shut_out = matches!(machine.state(), NodeState::ShutOut(_));
                self.kill(index);
                if is_shut_out {
                    // Follow the node's error message, which tells the operator to start the node with an empty
                    // disk.
                    self.note(format_args!("{} gets an empty disk", machine.name));
                    machine.empty_disk();
                }
                self.after(RESTART_DELAY_MS, Action::Start(index));
            }
        }
    }

    /// Schedules an action to run in `wait_ms` milliseconds.
    fn after(&mut self, wait_ms: u64, action: Action) {
        self.planned_count += 1;
        self.planned.insert((self.now() + Duration::from_millis(wait_ms), self.planned_count), action);
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        self.trace.note_at(self.now(), what);
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Fault => self.next_fault(),
            Action::CrashMember => self.crash_member(),
            Action::StartMember(name) => {
                self.note(format_args!("{name} is started"));
                self.sim.bounce(name.as_str());
            }
            Action::Start(index) => self.start(index),
            Action::Mount(index) if self.machines[index].state() == NodeState::Running => {
                self.machines[index].discard_unmounted()
            }
            Action::Mount(index) => {
                self.note(format_args!("{} gets its disk back", self.machines[index].name));
                self.kill(index);
                self.machines[index].mount();
                self.start(index);
            }
            Action::Cut(from, to) => self.links.cut(&self.sim, &from, &to),
            Action::Restore(from, to) => self.links.restore(&self.sim, &from, &to),
            Action::Hold(a, b) => self.sim.hold(a.as_str(), b.as_str()),
            Action::Release(a, b) => {
                self.sim.release(a.as_str(), b.as_str());
                self.links.apply(&self.sim, &a, &b);
            }
            Action::Latency(a, b, latency) => {
                self.sim.set_link_max_message_latency(a.as_str(), b.as_str(), latency);
            }
            Action::FailRate(a, b, rate) => self.sim.set_link_fail_rate(a.as_str(), b.as_str(), rate),
            Action::SyncDelay(index, max_ms) => self.machines[index].disk.set_sync_delay(0..max_ms),
            Action::Capacity(index, bytes) => self.machines[index].disk.set_capacity(bytes),
            Action::CutPower(index) => {
                if self.machines[index].disk.is_cut_ordered() {
                    self.note(format_args!("{} loses its power after all", self.machines[index].name));
                    self.cut_power(index);
                    self.after(RESTART_DELAY_MS, Action::Start(index));
                }
            }
        }
    }

    fn obey(&mut self, order: Order) {
        self.note(format_args!("the operator: {order:?}"));
        match order {
            Order::Stop { index, for_ms } => {
                self.kill(index);
                self.after(for_ms, Action::Start(index));
            }
            Order::CutOff { index, for_ms } => {
                let name = self.machines[index].name.clone();
                let mut clients = self.others(&name);
                clients.retain(|other| self.machines.iter().all(|machine| machine.name != *other));
                (self.clients.disturbed)(self.now() + Duration::from_millis(for_ms));
                self.isolate(&name, &clients, 0, for_ms);
            }
            Order::BootUnmounted { index, for_ms } => {
                self.kill(index);
                self.machines[index].unmount();
                self.start(index);
                self.after(for_ms, Action::Mount(index));
            }
            Order::LoseDisk { index, for_ms } => {
                self.kill(index);
                self.machines[index].empty_disk();
                self.after(for_ms, Action::Start(index));
            }
            Order::CopyDisk { index } => self.snapshot.copy_from(&self.machines[index].disk),
            Order::Impair { index, impairment } => self.impair(index, impairment),
            Order::Impose(hardship) => self.impose(hardship),
            Order::EndOutage(hardship) => self.end_outage(hardship),
            Order::StartTwin => {
                let twin = self.clients.console.twin.lock().clone().expect("a run with an operator has a twin");
                twin.empty_disk();
                twin.set_state(NodeState::Starting);
                self.sim.bounce(twin.name.as_str());
            }
        }
    }

    fn crash_member(&mut self) {
        let name = self.member_chance.pick(&self.clients.members).clone();
        if self.has_faults && self.sim.is_host_running(name.as_str()) {
            self.note(format_args!("{name} crashes"));
            self.sim.crash(name.as_str());
            (self.clients.crashed)(&name);
            self.after(self.member_chance.within(10..2000), Action::StartMember(name));
        }
        self.after(self.member_chance.within(500..6000), Action::CrashMember);
    }

    fn start(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        if machine.state() == NodeState::Down {
            if self.loss.is_none() && self.damaged() != Some(index) {
                self.loss = machine.lost_history();
            }
            self.note(format_args!("{} is started", machine.name));
            machine.clock.set_down(false);
            machine.set_state(NodeState::Starting);
            self.sim.bounce(machine.name.as_str());
            self.start_process(index);
        }
    }

    /// Does nothing if the machine's host runs the node itself.
    fn start_process(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        if machine.network.kernel.is_some() {
            self.processes.insert(index, Process::start(self.now(), machine.run()));
        }
    }

    fn end_process(&mut self, index: usize) {
        self.processes.remove(&index);
        self.sim.crash(self.machines[index].name.as_str());
        self.machines[index].set_state(NodeState::Down);
    }

    /// Kills a node's process. The operating system closes its connections, so the other machines notice
    /// immediately.
    fn kill(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        machine.clock.set_down(true);
        machine.disk.kill();
        self.end_process(index);
    }

    /// Cuts power to a machine. Its connections are not closed, so the other machines do not notice
    /// immediately.
    fn cut_power(&mut self, index: usize) {
        let machine = Arc::clone(&self.machines[index]);
        machine.clock.set_down(true);
        machine.disk.crash();
        let others = self.others(&machine.name);
        for other in &others {
            self.links.cut(&self.sim, &machine.name, other);
            self.links.cut(&self.sim, other, &machine.name);
        }
        self.end_process(index);
        for other in &others {
            self.links.restore(&self.sim, &machine.name, other);
            self.links.restore(&self.sim, other, &machine.name);
        }
    }

    /// Returns the names of all other machines.
    fn others(&self, name: &str) -> Vec<String> {
        let nodes = self.machines.iter().map(|machine| machine.name.clone());
        nodes
            .chain(self.clients.names.iter().chain(&self.clients.members).cloned())
            .filter(|other| other != name)
            .collect()
    }

    fn next_fault(&mut self) {
        if !self.has_faults {
            return;
        }
        let kind = *self.chance.pick(&self.schedule.kinds);
        // The run tests little while a majority of the nodes is down, because the cluster then accepts no
        // records. Postpone most faults that would cause this.
        let down = self.machines.iter().filter(|machine| machine.state() != NodeState::Running).count();
        if kind.stops_node() && 2 * (down + 1) > self.machines.len() && !self.chance.one_in(4) {
            return self.after(100, Action::Fault);
        }
        let index = usize::try_from(self.chance.below(self.machines.len() as u64)).unwrap_or(0);
        let lasts_ms = self.chance.within(10..self.schedule.lasts_ms_max);
        if kind.disturbs_connections() {
            // A node that flaps is cut off several times.
            (self.clients.disturbed)(self.now() + Duration::from_millis(2 * lasts_ms + 500));
        }
        self.note(format_args!("fault: {kind:?} of {} for {lasts_ms} ms", self.machines[index].name));
        self.begin(kind, index, lasts_ms);
        let gap_ms = self.chance.within(50..self.schedule.gap_ms_max);
        self.after(gap_ms, Action::Fault);
    }

    fn begin(&mut self, kind: FaultKind, index: usize, lasts_ms: u64) {
        let name = self.machines[index].name.clone();
        let is_up = self.machines[index].state() != NodeState::Down;
        let others = self.others(&name);
        let other = self.chance.pick(&others).clone();
        if matches!(kind, FaultKind::BitFlip | FaultKind::DamagedBatches | FaultKind::FailedSync) {
            self.rehearsals.remove(&index);
        }
        match kind {
            FaultKind::Kill if is_up => {
                self.kill(index);
                self.after(lasts_ms, Action::Start(index));
            }
            FaultKind::PowerCut if is_up => {
                self.cut_power(index);
                self.after(lasts_ms, Action::Start(index));
            }
            FaultKind::CutInWrite if is_up => {
                self.machines[index].disk.crash_after_ops(self.chance.below(60));
                self.after(lasts_ms, Action::CutPower(index));
            }
            FaultKind::EmptyDisk if is_up && self.data_loss.is_none() => {
                self.data_loss = Some(index);
                self.kill(index);
                self.machines[index].empty_disk();
                self.after(lasts_ms, Action::Start(index));
            }
            FaultKind::BitFlip if is_up && self.data_loss.is_none_or(|lost| lost == index) => {
                self.data_loss = Some(index);
                self.is_damaged = true;
                self.kill(index);
                let damaged = self.machines[index].flip_bit(&self.chance);
                self.note(format_args!("damaged: {damaged:?}"));
                self.after(lasts_ms, Action::Start(index));
            }
            FaultKind::DamagedBatches if is_up => {
                self.kill(index);
                self.damage_batches(index);
                self.after(lasts_ms, Action::Start(index));
            }
            FaultKind::Pause => {
                let until = self.now() + Duration::from_millis(lasts_ms);
                self.processes.entry(index).and_modify(|it| it.paused_until = it.paused_until.max(until));
            }
            FaultKind::Blackout => {
                for index in 0..self.machines.len() {
                    if self.machines[index].state() != NodeState::Down {
                        self.cut_power(index);
                        let wait_ms = self.chance.below(lasts_ms + 1);
                        self.after(wait_ms, Action::Start(index));
                    }
                }
            }
            FaultKind::ClockJump if self.schedule.has_one_wrong_clock => self.begin_on_disk(kind, 0, lasts_ms),
            FaultKind::Restart => self.machines[index].ask_to_stop(),
            FaultKind::SlowDisk | FaultKind::FailedSync | FaultKind::FullDisk | FaultKind::ClockJump => {
                self.begin_on_disk(kind, index, lasts_ms);
            }
            _ => self.begin_on_network(kind, (name, other), lasts_ms),
        }
    }

    fn begin_on_network(&mut self, kind: FaultKind, (name, other): (String, String), lasts_ms: u64) {
        let cut = |from: &str, to: &str| Action::Cut(from.to_owned(), to.to_owned());
        match kind {
            FaultKind::Isolate => self.isolate(&name, &[], 0, lasts_ms),
            FaultKind::Minority => {
                let reaching = usize::try_from(self.chance.within(1..3)).unwrap_or(1);
                let first = usize::try_from(self.chance.below(2)).unwrap_or(0);
                let clients: Vec<String> =
                    self.clients.names.iter().skip(first).take(reaching).cloned().collect();
                self.isolate(&name, &clients, 0, lasts_ms);
            }
            FaultKind::Flap => {
                for time in 0..self.chance.within(2..8) {
                    self.isolate(&name, &[], time * 2 * (lasts_ms / 8 + 20), lasts_ms / 8 + 20);
                }
            }
            FaultKind::CutPair => {
                self.act(cut(&name, &other));
                self.act(cut(&other, &name));
                self.after(lasts_ms, Action::Restore(name.clone(), other.clone()));
                self.after(lasts_ms, Action::Restore(other, name));
            }
            FaultKind::OneWay => {
                let (from, to) = if self.chance.one_in(2) { (name, other) } else { (other, name) };
                self.act(cut(&from, &to));
                self.after(lasts_ms, Action::Restore(from, to));
            }
            FaultKind::Hold => {
                self.act(Action::Hold(name.clone(), other.clone()));
                self.after(lasts_ms, Action::Release(name, other));
            }
            FaultKind::SlowLink => {
                let slow = Duration::from_millis(self.chance.within(20..400));
                self.act(Action::Latency(name.clone(), other.clone(), slow));
                self.after(lasts_ms, Action::Latency(name, other, LATENCY_MAX));
            }
            FaultKind::Drop => {
                self.act(Action::FailRate(name.clone(), other.clone(), 0.05));
                self.after(lasts_ms, Action::FailRate(name, other, 0.0));
            }
            // The node is already down.
            _ => {}
        }
    }

    fn begin_on_disk(&mut self, kind: FaultKind, index: usize, lasts_ms: u64) {
        let machine = Arc::clone(&self.machines[index]);
        match kind {
            FaultKind::SlowDisk => {
                machine.disk.set_sync_delay(0..self.chance.within(20..1000));
                self.after(lasts_ms, Action::SyncDelay(index, SYNC_MS_MAX));
            }
            FaultKind::FailedSync => machine.disk.fail_sync(self.chance.within(1..10)),
            FaultKind::FullDisk => {
                machine.disk.set_capacity(Some(machine.disk.owned_bytes() + self.chance.below(64 << 10)));
                self.after(lasts_ms, Action::Capacity(index, None));
            }
            FaultKind::ClockJump => {
                let hours = 1 + self.chance.below(48);
                let by_ms = i64::try_from(hours * 3_600_000).unwrap_or(0);
                machine.clock.jump(if self.chance.one_in(2) { by_ms } else { -by_ms });
            }
            _ => {}
        }
    }

    /// Cuts a machine off from all other machines except those in `reaching`.
    fn isolate(&mut self, name: &str, reaching: &[String], from_ms: u64, lasts_ms: u64) {
        for other in self.others(name).into_iter().filter(|other| !reaching.contains(other)) {
            for (from, to) in [(name.to_owned(), other.clone()), (other, name.to_owned())] {
                self.after(from_ms, Action::Cut(from.clone(), to.clone()));
                self.after(from_ms + lasts_ms, Action::Restore(from, to));
            }
        }
    }
}

/// Maximum duration of a sync without faults, in milliseconds.
pub(crate) const SYNC_MS_MAX: u64 = 6;
