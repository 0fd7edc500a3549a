//! A member that uses the consumer protocol in a group of classic members. Its requests are answered
//! immediately.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use highwater_consumer_groups::membership::{MemberRequest, Sent, Verdict};
use highwater_consumer_groups::{GroupsError, MemberAnswer, MemberId, Membership, PartitionSet, Uptime};

use super::client::REBALANCE;

/// A member that uses the consumer protocol.
#[derive(Debug, Clone, Default)]
pub(crate) struct Modern {
    /// Current member id.
    pub(crate) id: u32,
    /// Member state machine. `None` before the member joins and after it leaves.
    pub(crate) membership: Option<Membership>,
}

impl Modern {
    pub(crate) fn is_inside(&self) -> bool {
        self.membership.is_some()
    }

    pub(crate) fn member(&self) -> MemberId {
        MemberId::new(&format!("modern.{}", self.id)).unwrap()
    }

    /// Returns all partitions that the member owns, from its own point of view.
    pub(crate) fn owned(&self) -> PartitionSet {
        self.membership.as_ref().map(Membership::owned).unwrap_or_default()
    }

    pub(crate) fn giving_up(&self) -> PartitionSet {
        self.membership.as_ref().map(Membership::giving_up).unwrap_or_default()
    }

    pub(crate) fn release(&mut self) {
        let giving_up = self.giving_up();
        if let Some(membership) = &mut self.membership {
            let _ = membership.released(&giving_up);
        }
    }

    pub(crate) fn request(&mut self, now: Uptime) -> MemberRequest {
        let new = || Membership::new(Duration::from_secs(REBALANCE));
        self.membership.get_or_insert_with(new).request(now)
    }

    pub(crate) fn hear(&mut self, sent: Sent, now: Uptime, answer: &Result<MemberAnswer, GroupsError>) {
        let Some(membership) = &mut self.membership else { return };
        match answer {
            Ok(answer) => drop(membership.answered(sent, now, answer)),
            Err(refusal) => {
                if let Verdict::JoinAs { is_new_id, .. } = membership.refused(sent, refusal.code()) {
                    self.id += u32::from(is_new_id);
                }
            }
        }
    }

    /// Hashes the member's state, except for the number of requests that it has sent.
    pub(crate) fn hash(&self, now: Uptime, hasher: &mut impl Hasher) {
        self.id.hash(hasher);
        if let Some(known) = &self.membership {
            (known.clone().request(now).ask, known.is_due(), known.owned(), known.giving_up()).hash(hasher);
        }
    }
}
