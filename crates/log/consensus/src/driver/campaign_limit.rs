//! Limits the number of groups in which a node campaigns at the same time.
//!
//! After a restart of the cluster, thousands of groups need a leader. If all of them campaigned at once, most votes would
//! arrive after their timeout, and the repeated elections would keep the nodes overloaded. Groups above the limit wait, and
//! the driver visits them in the order of their [`Priority`].
//!
//! Invariant: at most [`CAMPAIGNS_MAX`] campaigns are in progress.

use std::time::Duration;

use tokio::time::Instant;

use super::ActiveGroup;

/// Maximum number of campaigns in progress. A campaign ends when the group has a leader that serves it.
const CAMPAIGNS_MAX: usize = 64;
/// Time after which a campaign that has not produced a leader no longer counts. About the timeout of a vote request.
pub(super) const CAMPAIGN_TIME_MAX: Duration = Duration::from_millis(400);

/// Priority of a replica that waits to campaign. The fields are compared in order, and the lowest value campaigns first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Priority {
    /// Groups that cannot elect a leader must not delay those that can.
    pub(super) lacks_majority: bool,
    /// Number of failed elections. A replica that cannot win must not keep others from their first attempt.
    pub(super) elections: u32,
    /// Rank in the group's election order. The nodes then begin with different groups, which avoids split votes.
    pub(super) rank: u32,
    /// Time of the last attempt. The replica that has waited longest comes first.
    pub(super) stood_at: Option<Instant>,
}

/// The campaigns that can still begin in a round of the driver.
pub(super) struct CampaignLimit {
    free: usize,
}

impl CampaignLimit {
    /// Counts the campaigns that are in progress at the start of a round.
    pub(super) fn new<'a>(groups: impl Iterator<Item = &'a ActiveGroup>) -> Self {
        let now = Instant::now();
        let in_progress = groups.filter(|group| group.campaign_until.is_some_and(|until| until > now)).count();
        assert!(in_progress <= CAMPAIGNS_MAX, "{in_progress} campaigns are in progress");
        Self { free: CAMPAIGNS_MAX - in_progress }
    }

    /// Returns whether no further campaign can begin.
    pub(super) fn is_reached(&self) -> bool {
        self.free == 0
    }

    /// Counts a new campaign. Returns false if it has to wait.
    pub(super) fn admit(&mut self) -> bool {
        let is_admitted = !self.is_reached();
        self.free -= usize::from(is_admitted);
        is_admitted
    }
}
