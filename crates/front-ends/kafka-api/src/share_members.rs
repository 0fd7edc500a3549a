//! The members of the share groups that this node coordinates (KIP-932). They are not replicated: after a change
//! of the coordinator, each member introduces itself to the new one with its next heartbeat.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_consumer_groups::{GroupName, MemberId, Subscription};
use highwater_types::limits::GROUP_MEMBERS_MAX;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A member of a share group.
#[derive(Debug, Clone)]
pub(crate) struct ShareMember {
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) subscription: Subscription,
}

/// A member and the end of its session.
#[derive(Debug)]
struct Session {
    member: ShareMember,
    ends_at: Instant,
}

type Sessions = BTreeMap<MemberId, Session>;

/// All members, by group.
#[derive(Debug, Default)]
pub(crate) struct ShareMembers(Mutex<BTreeMap<GroupName, Sessions>>);

impl ShareMembers {
    /// Adds a member, or changes its subscription. Returns false if the node has too many members.
    pub(crate) fn add(
        &self,
        group: &GroupName,
        id: &MemberId,
        member: ShareMember,
        session_timeout: Duration,
    ) -> bool {
        let (mut groups, now) = (self.0.lock(), Instant::now());
        if groups.get(group).is_none_or(|sessions| !sessions.contains_key(id)) {
            groups.retain(|_, sessions| {
                sessions.retain(|_, session| session.ends_at > now);
                !sessions.is_empty()
            });
            if groups.values().map(BTreeMap::len).sum::<usize>() >= GROUP_MEMBERS_MAX {
                return false;
            }
        }
        let session = Session { member, ends_at: now + session_timeout };
        groups.entry(group.clone()).or_default().insert(id.clone(), session);
        true
    }

    /// Extends the session of a member. Returns its subscription, or `None` if the member is unknown.
    pub(crate) fn renew(
        &self,
        group: &GroupName,
        id: &MemberId,
        session_timeout: Duration,
    ) -> Option<Subscription> {
        let mut groups = self.0.lock();
        let session = groups.get_mut(group)?.get_mut(id)?;
        session.ends_at = Instant::now() + session_timeout;
        Some(session.member.subscription.clone())
    }

    pub(crate) fn remove(&self, group: &GroupName, id: &MemberId) {
        if let Some(sessions) = self.0.lock().get_mut(group) {
            sessions.remove(id);
        }
    }

    /// Returns the number of members of a group. Can include some whose sessions have ended.
    pub(crate) fn count(&self, group: &GroupName) -> usize {
        self.0.lock().get(group).map_or(0, BTreeMap::len)
    }

    /// Returns the members of a group.
    pub(crate) fn of_group(&self, group: &GroupName) -> Vec<(MemberId, ShareMember)> {
        let (groups, now) = (self.0.lock(), Instant::now());
        let sessions = groups.get(group).into_iter().flatten().filter(|(_, session)| session.ends_at > now);
        sessions.map(|(id, session)| (id.clone(), session.member.clone())).collect()
    }
}
