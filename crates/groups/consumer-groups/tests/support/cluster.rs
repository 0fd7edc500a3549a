//! A coordinator, and a replica that is updated only through the log.

use std::time::Duration;

use highwater_consumer_groups::codec::encode_records;
use highwater_consumer_groups::{
    Coordinator, Decision, GroupChange, GroupRecord, GroupsConfig, GroupsState, Now, Uptime,
};
use highwater_types::TimestampMs;

/// Wall-clock time at uptime 0, in milliseconds.
const EPOCH_MS: i64 = 1_000_000_000;

/// A coordinator, its replica and the clock.
#[derive(Debug, Clone)]
pub(crate) struct Cluster {
    pub(crate) coordinator: Coordinator,
    pub(crate) replica: GroupsState,
    pub(crate) config: GroupsConfig,
    pub(crate) uptime: Duration,
    /// Difference between the coordinator's wall clock and the right time.
    pub(crate) skew_ms: i64,
}

impl Cluster {
    pub(crate) fn new(config: GroupsConfig) -> Self {
        let state = GroupsState::default();
        let coordinator = Coordinator::take_over(state.clone(), config.clone(), Uptime::default());
        Self { coordinator, replica: state, config, uptime: Duration::ZERO, skew_ms: 0 }
    }

    pub(crate) fn now(&self) -> Now {
        let wall = TimestampMs(EPOCH_MS + self.uptime.as_millis() as i64 + self.skew_ms);
        Now { uptime: Uptime(self.uptime), wall, latest: wall, trusted: wall }
    }

    /// Applies the decision's records to the replica.
    pub(crate) fn replicate<T>(&mut self, decision: &Decision<T>) {
        self.replica.apply_encoded(&encode_records(&decision.records)).unwrap();
    }

    /// Replaces the coordinator with a new one, whose state is restored from a snapshot of the replica.
    pub(crate) fn fail_over(&mut self) {
        assert_eq!(self.replica, *self.coordinator.state(), "the replica differs from the coordinator");
        let pieces: Vec<_> = self.replica.snapshot().collect();
        let restored = GroupsState::restore(pieces.iter().map(|piece| piece.as_ref())).unwrap();
        assert_eq!(restored, self.replica, "the snapshot differs from what it was taken of");
        self.coordinator = Coordinator::take_over(restored, self.config.clone(), Uptime(self.uptime));
    }

    /// Fails over to a coordinator that finds another state.
    pub(crate) fn take_over(&mut self, state: GroupsState) {
        self.replica = state;
        self.coordinator =
            Coordinator::take_over(self.replica.clone(), self.config.clone(), Uptime(self.uptime));
    }
}

/// Leaves out the records that version 1 of the format lacks. Also returns the state that the others build.
pub(crate) fn in_version_1(mut records: Vec<GroupRecord>) -> (GroupsState, Vec<GroupRecord>) {
    records.retain(|record| !matches!(record.change, GroupChange::TopicBegun(_)));
    let mut state = GroupsState::default();
    state.apply_encoded(&encode_records(&records)).unwrap();
    (state, records)
}
