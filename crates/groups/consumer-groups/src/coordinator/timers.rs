//! Dispatches expired deadlines to the modules that handle them.

use highwater_types::limits::SHARE_REPORTED_OUTCOMES_MAX;

use super::decision_builder::DecisionBuilder;
use crate::deadlines::Due;

impl DecisionBuilder<'_> {
    pub(super) fn run_due_timers(&mut self) {
        // The records of many expired sessions would not fit into one Raft entry. The next tick follows at once.
        while self.returned_records < SHARE_REPORTED_OUTCOMES_MAX
            && let Some(due) = self.coordinator.deadlines.pop(self.now.uptime)
        {
            match due {
                Due::Session(group, member) => self.fence(&group, &member),
                Due::Join(group) => self.check_join_phase(&group),
                Due::Sync(group) => self.fence_unsynced(&group),
                Due::Revocation(group, member) => self.fence_if_unrevoked(&group, &member),
                Due::Assignment(group) => self.topics_may_have_changed(&group),
                Due::ShareSession(group, consumer) => self.expire_share_consumer(&group, &consumer),
                Due::ShareClaims(group) => self.end_share_claims(&group),
                Due::ShareDelay(group) => self.hand_out(&group),
                Due::ShareLeases(group) => self.expire_leases(&group),
                Due::OffsetsCheck => self.check_offsets(),
            }
        }
    }
}
