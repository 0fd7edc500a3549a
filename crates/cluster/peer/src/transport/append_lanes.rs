//! Keeps the appends of a Raft group on one lane while any of them is in flight. A leader sends several at a time to a
//! distant follower, and they must not overtake each other.

use std::collections::BTreeMap;

use highwater_types::RaftGroupId;
use parking_lot::Mutex;

use crate::lane::Lane;

/// For each group with appends in flight to one node, their lane and their number.
#[derive(Default)]
pub(super) struct AppendLanes(Mutex<BTreeMap<RaftGroupId, (Lane, usize)>>);

/// An append in flight.
pub(super) struct Append<'a> {
    lanes: &'a AppendLanes,
    group: RaftGroupId,
    pub(super) lane: Lane,
}

impl AppendLanes {
    pub(super) fn begin(&self, group: RaftGroupId, preferred: Lane) -> Append<'_> {
        let mut in_flight = self.0.lock();
        let (lane, count) = in_flight.entry(group).or_insert((preferred, 0));
        *count += 1;
        Append { lanes: self, group, lane: *lane }
    }
}

impl Drop for Append<'_> {
    fn drop(&mut self) {
        let mut in_flight = self.lanes.0.lock();
        if let Some((lane, count @ 2..)) = in_flight.remove(&self.group) {
            in_flight.insert(self.group, (lane, count - 1));
        }
    }
}
