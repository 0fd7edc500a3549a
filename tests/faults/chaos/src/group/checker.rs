//! Checks the events of all members against the guarantees for consumer groups. Events are checked in the
//! order in which they were written to the pipe.

use std::io::PipeReader;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use highwater_checker::Violation;
use highwater_crash::TestError;
use highwater_histories::{GroupHistory, GroupStats, GroupViolation};
use highwater_types::Offset;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::events::{Event, MemberEvent, read_events};
use crate::queue::QueueState;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::unavailability::Unavailability;

/// State of the group, derived from its members' events.
#[derive(Default)]
pub struct GroupState {
    pub(super) history: Mutex<GroupHistory<TestPartition>>,
    pub(super) unavailability: Mutex<Unavailability>,
}

impl GroupState {
    /// Returns the highest offset known to be committed.
    pub fn committed_offset(&self, partition: TestPartition) -> Offset {
        self.history.lock().committed_offset(&partition)
    }

    /// Checks that the group processed every record known to be in the partition.
    pub fn check_processed(&self, partition: TestPartition, state: &RunState) {
        let group = self.history.lock();
        let mut records = state.history.lock();
        let stored = records.log_start(&partition).0..records.committed_end(&partition).0;
        if let Err(violation) = group.check_processed(&partition, stored.map(Offset)) {
            records.add(violation.kind(), violation.to_string());
        }
    }
}

/// Checks the events of the group and of the queue on a separate thread.
pub(super) struct Checker {
    pub(super) group: Arc<GroupState>,
    pub(super) queue: Arc<QueueState>,
    pub(super) state: Arc<RunState>,
    thread: JoinHandle<Result<(), TestError>>,
}

impl Checker {
    /// Starts the checker thread.
    pub(super) fn start(state: Arc<RunState>, events: PipeReader) -> Result<Self, TestError> {
        let (group, queue) = (Arc::new(GroupState::default()), Arc::new(QueueState::new()));
        let (own, own_queue, run) = (Arc::clone(&group), Arc::clone(&queue), Arc::clone(&state));
        let check = move || {
            read_events(events).try_for_each(|event| event.map(|event| check(&own, &own_queue, &run, event)))
        };
        let thread = Builder::new().name("group".to_owned()).spawn(check);
        Ok(Self { group, queue, state, thread: thread.map_err(TestError::io("starting a thread"))? })
    }

    /// Describes each partition in which the group has not yet processed all records before the offset in
    /// `wanted`.
    pub(super) fn behind(&self, wanted: &[(TestPartition, Offset)]) -> Vec<String> {
        let history = self.group.history.lock();
        let behind = wanted.iter().filter(|(partition, offset)| history.processed_end(partition) < *offset);
        let describe = |(partition, offset): &(TestPartition, Offset)| {
            let (end, owner) = (history.processed_end(partition), history.owner(partition).unwrap_or("none"));
            format!(
                "the group has processed {partition} up to offset {end} instead of {offset}; its owner is {owner}"
            )
        };
        behind.map(describe).collect()
    }

    /// Waits for the last event, then checks that the group processed every record in the permanent topics.
    pub(super) fn finish(self) -> Result<GroupStats, TestError> {
        let ended = self.thread.join();
        ended.map_err(|_| TestError::Broken("the thread that checks the group panicked".to_owned()))??;
        TestPartition::all().for_each(|partition| self.group.check_processed(partition, &self.state));
        let stats = self.group.history.lock().stats();
        Ok(stats)
    }
}

fn check(group: &GroupState, queue: &QueueState, state: &RunState, MemberEvent { member, event }: MemberEvent) {
    let mut history = group.history.lock();
    let outcome: Result<(), GroupViolation<TestPartition>> = match event {
        Event::Assigned(partition) => {
            // Ignore the error. The previous owner may have lost the partition without having reported this
            // yet. If it receives another record, the history reports a violation.
            let _ = history.assigned(&member, &partition);
            Ok(())
        }
        Event::Revoked(partition) => history.revoked(&member, &partition),
        Event::Lost(partition) => {
            history.lost(&member, &partition);
            Ok(())
        }
        Event::Received(partition, first) => history.received(&member, &partition, Offset(first)),
        Event::Processed(partition, first, next) => {
            history.processed(&partition, Offset(first), Offset(next));
            let now = Instant::now();
            group.unavailability.lock().acknowledged(partition, now, now);
            Ok(())
        }
        Event::Committed(partition, offset) => {
            history.committed(&partition, Offset(offset));
            Ok(())
        }
        Event::CommitReported(partition, reported, floor) => {
            history.commit_reported(&partition, Offset(reported), Offset(floor))
        }
        Event::Paused => {
            history.paused(|other| is_of_process(other, &member));
            Ok(())
        }
        Event::Ended => {
            history.ended(|other| is_of_process(other, &member));
            queue.ended(|worker| is_of_process(worker, &member));
            Ok(())
        }
        Event::Queue(at, event) => {
            if let Err(violation) = queue.check(&member, at, event) {
                state.add(violation.kind(), format!("the queue: {violation}"));
            }
            Ok(())
        }
        Event::Failed(error) => {
            state.add(Violation::ErrorSurfaced, format!("member {member} got an error: {error}"));
            Ok(())
        }
    };
    if let Err(violation) = outcome {
        state.add(violation.kind(), violation.to_string());
    }
}

/// Returns whether `process` is this member's name, or the name of the process in which the member ran.
fn is_of_process(member: &str, process: &str) -> bool {
    member.strip_prefix(process).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
