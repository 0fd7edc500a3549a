//! The join phase of a classic group: the members of the next generation, and which of them have joined.
//!
//! Invariant: `joined` is the number of members that have joined.
//!
//! A member joins only if it [is compatible](JoinPhase::is_compatible), so the members keep a protocol in common.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::classic::{CONSUMER_PROTOCOL_TYPE, ClassicMember};
use crate::group::Group;
use crate::ids::{InstanceId, MemberId};
use crate::record::MemberDescription;
use crate::time::Uptime;

/// A member of the next generation.
#[derive(Debug, Clone)]
struct Candidate {
    description: MemberDescription,
    has_joined: bool,
    /// Whether the member knows that it has to rejoin.
    is_told: bool,
}

/// Join phase of a classic group.
#[derive(Debug, Clone)]
pub(super) struct JoinPhase {
    /// Protocol type of all members.
    pub(super) protocol_type: String,
    /// Earliest time at which the phase can end. Gives more members time to join.
    pub(super) open_until: Uptime,
    /// Latest time at which the phase ends. Dynamic members that have not joined by then are removed from the
    /// group.
    pub(super) ends_at: Uptime,
    members: BTreeMap<MemberId, Candidate>,
    joined: usize,
    /// Derived: members by instance id.
    instances: BTreeMap<InstanceId, MemberId>,
    /// Derived: number of members that support each protocol.
    supporters: BTreeMap<String, usize>,
    /// Derived: total size of the protocols of all members.
    bytes: usize,
}

impl JoinPhase {
    /// Creates the join phase for the current classic members of a group, none of which has joined yet.
    ///
    /// The phase waits for missing members at least as long as the longest session timeout. This is enough even
    /// for a member that was never told to rejoin, because it finds out when its session expires.
    pub(super) fn new(group: Option<&Group>, now: Uptime) -> Self {
        let generation = group.and_then(|group| group.generation());
        let mut phase = Self {
            protocol_type: generation.map_or(CONSUMER_PROTOCOL_TYPE, |found| &found.protocol_type).to_owned(),
            open_until: now,
            ends_at: now,
            members: BTreeMap::new(),
            joined: 0,
            instances: BTreeMap::new(),
            supporters: BTreeMap::new(),
            bytes: 0,
        };
        let members = group.into_iter().flat_map(Group::members);
        let members = members.filter(|member| member.description.classic.is_some());
        members.for_each(|member| phase.put(member.description.clone(), false));
        let sessions = phase.members.values().filter_map(|member| member.description.classic.as_ref());
        let session = sessions.map(|classic| classic.session_timeout).max().unwrap_or_default();
        phase.ends_at = now.plus(phase.rebalance_timeout().max(session));
        phase
    }

    /// Notes that a member has joined, with its current description.
    pub(super) fn join(&mut self, description: MemberDescription) {
        self.put(description, true);
    }

    fn put(&mut self, description: MemberDescription, has_joined: bool) {
        self.remove(&description.member);
        if let Some(instance) = &description.instance {
            self.instances.insert(instance.clone(), description.member.clone());
        }
        if let Some(classic) = &description.classic {
            self.bytes += classic.bytes();
            for protocol in &*classic.protocols {
                *self.supporters.entry(protocol.name.clone()).or_default() += 1;
            }
        }
        self.joined += usize::from(has_joined);
        self.members
            .insert(description.member.clone(), Candidate { description, has_joined, is_told: has_joined });
    }

    /// Notes that the coordinator is telling a member to rejoin. The member's full rebalance timeout starts
    /// now, because it may still be processing records that it has fetched since the phase started.
    pub(super) fn tell(&mut self, member: &MemberId, now: Uptime) {
        if let Some(candidate) = self.members.get_mut(member).filter(|candidate| !candidate.is_told) {
            candidate.is_told = true;
            self.ends_at = self.ends_at.max(now.plus(candidate.description.rebalance_timeout));
        }
    }

    /// Removes a member.
    pub(super) fn remove(&mut self, member: &MemberId) {
        let Some(Candidate { description, has_joined, .. }) = self.members.remove(member) else { return };
        if let Some(instance) = &description.instance {
            self.instances.remove(instance);
        }
        if let Some(classic) = &description.classic {
            self.bytes -= classic.bytes();
            for protocol in &*classic.protocols {
                if let Some(count) = self.supporters.get_mut(&protocol.name) {
                    *count -= 1;
                }
            }
        }
        self.supporters.retain(|_, count| *count > 0);
        self.joined -= usize::from(has_joined);
    }

    /// Returns the member's description.
    pub(super) fn member(&self, member: &MemberId) -> Option<&MemberDescription> {
        self.members.get(member).map(|candidate| &candidate.description)
    }

    /// Returns whether the member has joined.
    pub(super) fn has_joined(&self, member: &MemberId) -> bool {
        self.members.get(member).is_some_and(|candidate| candidate.has_joined)
    }

    /// Returns the static member with this instance id.
    pub(super) fn instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// Returns the number of members, whether or not they have joined.
    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether all members have joined.
    pub(super) fn is_complete(&self) -> bool {
        self.joined == self.members.len()
    }

    /// Returns the members that have joined, ordered by id.
    pub(super) fn joined(&self) -> impl Iterator<Item = &MemberDescription> {
        self.members.values().filter(|candidate| candidate.has_joined).map(|candidate| &candidate.description)
    }

    /// Returns the members that have not joined, ordered by id.
    pub(super) fn missing(&self) -> impl Iterator<Item = &MemberDescription> {
        self.members.values().filter(|candidate| !candidate.has_joined).map(|candidate| &candidate.description)
    }

    /// Returns the longest rebalance timeout among all members.
    pub(super) fn rebalance_timeout(&self) -> Duration {
        let timeouts = self.members.values().map(|candidate| candidate.description.rebalance_timeout);
        timeouts.max().unwrap_or_default()
    }

    /// Returns true if the member is compatible with all others. It must have the same protocol type as they
    /// do, and at least one of its protocols must be supported by all of them.
    pub(super) fn is_compatible(
        &self,
        member: &MemberId,
        protocol_type: &str,
        classic: &ClassicMember,
    ) -> bool {
        let before = self.member(member).and_then(|description| description.classic.as_ref());
        let others = self.members.len() - usize::from(before.is_some());
        if others == 0 {
            return true;
        }
        let is_common = |name: &str| {
            let all = self.supporters.get(name).copied().unwrap_or_default();
            let own = before.is_some_and(|before| before.protocols.iter().any(|known| known.name == name));
            all - usize::from(own) == others
        };
        self.protocol_type == protocol_type
            && classic.protocols.iter().any(|protocol| is_common(&protocol.name))
    }

    /// Returns the total size of all members' protocols, assuming that `member` joins with `classic`.
    pub(super) fn bytes_with(&self, member: &MemberId, classic: &ClassicMember) -> usize {
        let before = self.member(member).and_then(|description| description.classic.as_ref());
        self.bytes - before.map_or(0, ClassicMember::bytes) + classic.bytes()
    }

    /// Returns the protocol preferred by the largest number of members, among those that all members support.
    /// In a tie, the first name in alphabetical order wins.
    pub(super) fn protocol(&self) -> String {
        // This runs once for each generation, so counting the members here costs little.
        assert_eq!(
            self.joined().count(),
            self.joined,
            "the joined ones of {} members are miscounted",
            self.len()
        );
        let is_common = |name: &str| self.supporters.get(name) == Some(&self.members.len());
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for candidate in self.members.values() {
            let protocols = candidate.description.classic.iter().flat_map(|classic| classic.protocols.iter());
            let preferred = protocols.map(|protocol| protocol.name.as_str()).find(|name| is_common(name));
            preferred.into_iter().for_each(|name| *votes.entry(name).or_default() += 1);
        }
        let most = votes.values().max().copied();
        let winner = votes.into_iter().find(|(_, count)| Some(*count) == most);
        winner.map(|(name, _)| name.to_owned()).unwrap_or_default()
    }
}
