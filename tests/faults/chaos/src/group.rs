//! A consumer group that reads throughout the run. Its members are separate processes that read all topics, and
//! join and leave at random. They also run the workers of the [`queue`](crate::queue). During half of the faults, a member
//! is also killed, paused or isolated.

mod checker;
mod committed_offset_probe;
pub(crate) mod events;
pub mod member;
mod member_process;
mod member_state;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::Client;
use highwater_crash::TestError;
use highwater_histories::GroupStats;
use highwater_types::Offset;
use parking_lot::MutexGuard;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, NODES};
use crate::network::{Cuts, Network, Party};
use crate::queue::QueueState;
use crate::queue::events::QueueEvent;
use crate::run_state::RunState;
use crate::schedule::{Fault, FaultKind};
use crate::secrets::User;
use crate::test_partition::TestPartition;
use crate::unavailability::Unavailability;

use checker::Checker;
pub use checker::GroupState;
use committed_offset_probe::{CommittedOffsetProbe, check_all_committed};
use events::{Event, EventPipe};
use member_process::MemberProcess;

/// Name of the group.
pub const GROUP: &str = "workers";
/// Member numbers. Each number belongs to one process at a time.
pub const MEMBERS: [u8; 3] = [1, 2, 3];
/// Time without a heartbeat after which the coordinator removes a member.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

/// A fault affecting a group member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MemberFault {
    /// Kills the member with `kill -9`. A new process replaces it after the fault.
    Kill,
    /// Pauses the member with SIGSTOP, and resumes it with SIGCONT after the fault.
    Pause,
    /// Cuts the member off from all nodes except the one that the current fault affects. If the fault affects
    /// no node, cuts the member off from all nodes.
    Isolate,
}

impl MemberFault {
    /// Returns the member fault that accompanies `fault`, and the number of the affected member. Returns
    /// `None` if there is no member fault.
    fn of(fault: &Fault) -> Option<(Self, u8)> {
        let mut random = SmallRng::seed_from_u64(!fault.seed);
        let member_fault = [Self::Kill, Self::Pause, Self::Isolate][random.random_range(0..3)];
        let member = MEMBERS[random.random_range(0..MEMBERS.len())];
        (fault.kind == FaultKind::Member || random.random_bool(0.5)).then_some((member_fault, member))
    }
}

/// The consumer group and its member processes.
pub struct Group {
    processes: Vec<MemberProcess>,
    checker: Checker,
    pipe: EventPipe,
    probe: CommittedOffsetProbe,
}

impl Group {
    /// Starts all members.
    ///
    /// # Errors
    /// Returns an error if the pipe, a thread or a process cannot be created.
    pub fn start(cluster: &Cluster, directory: &Path, state: &Arc<RunState>) -> Result<Self, TestError> {
        let (pipe, events) = EventPipe::open()?;
        let checker = Checker::start(Arc::clone(state), events)?;
        let profile = cluster.secrets.as_ref().map(|secrets| secrets.login(User::Member));
        let start = |number| MemberProcess::start(number, state.seed, profile.clone(), directory, &pipe);
        let processes = MEMBERS.into_iter().map(start).collect::<Result<_, _>>()?;
        let probe = CommittedOffsetProbe::start(&cluster.clients, &checker, &pipe)?;
        Ok(Self { processes, checker, pipe, probe })
    }

    /// Injects the member fault that accompanies `fault`, if any, and returns its description. `node` is the
    /// node affected by `fault`.
    ///
    /// # Errors
    /// Returns an error if the member fault cannot be injected.
    pub fn inject(&mut self, network: &Network, node: u8, fault: &Fault) -> Result<Option<String>, TestError> {
        if fault.kind.changes_clock() {
            self.pipe.send("the clocks", Event::of_queue(QueueEvent::ClockChanged { is_wrong: true }))?;
        }
        let Some((member_fault, number)) = MemberFault::of(fault) else { return Ok(None) };
        let process = &mut self.processes[usize::from(number - 1)];
        let what = match member_fault {
            MemberFault::Kill => {
                process.kill(&self.pipe)?;
                "was killed".to_owned()
            }
            MemberFault::Pause => {
                // Report the pause first, because a paused member cannot report the partitions it loses.
                self.pipe.send(&process.name(), Event::Paused)?;
                process.signal("STOP")?;
                "was paused".to_owned()
            }
            MemberFault::Isolate => {
                let reachable = (fault.kind != FaultKind::Member).then_some(node);
                let others = NODES.into_iter().filter(|other| Some(*other) != reachable);
                network.cut(Party::Member(number), &Cuts::between(others.map(Party::Node)))?;
                reachable.map_or("reached no node".to_owned(), |node| format!("reached only node {node}"))
            }
        };
        Ok(Some(format!("member {number} {what}")))
    }

    /// Ends the member fault started by [`Group::inject`].
    ///
    /// # Errors
    /// Returns an error if the member fault cannot be ended.
    pub fn heal(&mut self, network: &Network, fault: &Fault) -> Result<(), TestError> {
        if fault.kind.changes_clock() {
            self.pipe.send("the clocks", Event::of_queue(QueueEvent::ClockChanged { is_wrong: false }))?;
        }
        let Some((member_fault, number)) = MemberFault::of(fault) else { return Ok(()) };
        let process = &mut self.processes[usize::from(number - 1)];
        match member_fault {
            MemberFault::Kill => process.restart(&self.pipe),
            MemberFault::Pause => process.signal("CONT"),
            MemberFault::Isolate => network.cut(Party::Member(number), &Cuts::default()),
        }
    }

    /// Describes each partition in which the group has not yet processed all records before the offset in
    /// `wanted`.
    pub fn behind(&self, wanted: &[(TestPartition, Offset)]) -> Vec<String> {
        self.checker.behind(wanted)
    }

    /// Restarts member processes that exited unexpectedly, and describes each exit.
    ///
    /// # Errors
    /// Returns an error if a process cannot be monitored or started.
    pub fn supervise(&mut self) -> Result<Vec<String>, TestError> {
        let mut ended = Vec::new();
        for process in &mut self.processes {
            if let Some(how) = process.ended()? {
                self.pipe.send(&process.name(), Event::Ended)?;
                process.restart(&self.pipe)?;
                ended.push(how);
            }
        }
        Ok(ended)
    }

    /// Returns the state of the group, derived from its members' events.
    pub fn state(&self) -> Arc<GroupState> {
        Arc::clone(&self.checker.group)
    }

    /// Returns the state of the queue, derived from the events of its workers.
    pub fn queue(&self) -> Arc<QueueState> {
        Arc::clone(&self.checker.queue)
    }

    /// Returns another write end of the pipe for events. It must be closed before [`Group::finish`] is called.
    pub(crate) fn pipe(&self) -> Result<EventPipe, TestError> {
        self.pipe.try_clone()
    }

    /// Returns the tracker for periods in which the group processed no records from a partition.
    pub fn unavailability(&self) -> MutexGuard<'_, Unavailability> {
        self.checker.group.unavailability.lock()
    }

    /// Waits until everything is committed, makes all members leave, and checks that they processed every
    /// record. `within` is the time limit for the commits, and also for each member to leave.
    ///
    /// # Errors
    /// Returns an error if the members' events cannot be read.
    pub async fn finish(
        self,
        client: &Client,
        state: &RunState,
        within: Duration,
    ) -> Result<GroupStats, TestError> {
        let deadline = Instant::now() + within;
        while let Err(lag) = check_all_committed(client).await {
            if Instant::now() >= deadline {
                state.add(Violation::Unprocessed, format!("at the end of the run the group has a lag: {lag}"));
                break;
            }
            sleep(Duration::from_millis(100)).await;
        }
        self.probe.stop().await;
        for process in self.processes {
            if let Err(what) = process.leave(within).await {
                state.add(Violation::ErrorSurfaced, what);
            }
        }
        // Close the last write end, so that the checker reaches the end of the pipe once it has read all
        // events.
        drop(self.pipe);
        self.checker.finish()
    }
}
