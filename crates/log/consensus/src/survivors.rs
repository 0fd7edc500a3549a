//! Chooses the replica from which a partition continues after it has lost so many voters that the rest are no majority
//! (R30).
//!
//! The **survivor** is the replica with the most up-to-date log, or of several the one with the lowest node id. Every
//! replica that is left must answer, because a silent one may have a better log. The survivor becomes the only voter, and
//! then adds the others like any leader.
//!
//! It has every acknowledged entry if each majority includes a voter that is left and has forgotten nothing. With two
//! voters, that is one; with three, it takes two.
//!
//! Invariant: at most one replica continues. It stops before it asks for the last time, and a stopped replica does not
//! answer. The others get an answer again only after its log has become the best by far.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_storage::LogId;
use highwater_types::{Gather as _, Incarnation, NodeId, Offset};
use openraft::Membership;
use openraft::async_runtime::watch::WatchReceiver as _;

use crate::error::ConsensusError;
use crate::membership::MemberInfo;
use crate::message::{LogStatus, Member, PeerReply, PeerRequest};
use crate::raft_group::RaftGroup;
use crate::raft_host::RaftHost;
use crate::rejoin_as_new_member::ANY_INCARNATION;
use crate::unsafe_recovery::{make_sole_voter, read_log};

type Members = Membership<u64, MemberInfo>;

/// What the cluster knows of a partition's replicas.
#[derive(Debug, Clone, Default)]
pub struct Losses {
    /// The data directories that can never return.
    pub retired: Arc<BTreeSet<Member>>,
    /// The nodes whose replicas are damaged or empty. They are not asked, but may vote again one day.
    pub unusable: BTreeSet<NodeId>,
    /// The nodes that may have a replica, even if this one's membership does not list them.
    pub holders: BTreeSet<NodeId>,
}

/// Describes this replica as the survivor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
    /// The voters that are given up.
    pub lost: Vec<NodeId>,
    /// The first offset that this replica lacks.
    pub log_end: Offset,
    /// Whether a majority may have acknowledged entries that no replica has any more.
    pub may_lack_acked_entries: bool,
}

/// Why a partition cannot continue from this replica.
#[derive(Debug, thiserror::Error)]
pub enum NoSurvivor {
    /// The voters that are not lost are a majority.
    #[error(
        "a majority of its replicas is not lost, and elects a leader once their nodes run. If a node's disk is gone for \
         good, run `highwater node replace`, and start that node with an empty one"
    )]
    MajorityLeft,
    /// The other voters could elect a second leader after a repair.
    #[error(
        "a majority of its replicas is damaged, and could elect a second leader after a repair: stop their nodes, and \
         replace their disks with `highwater node replace`"
    )]
    MayReturn,
    /// A replica that may have a better log does not answer.
    #[error(
        "the replica on node {0} does not answer, and may have more records: start that node, or replace its disk with \
         `highwater node replace {0}`"
    )]
    Silent(NodeId),
    /// Another replica is the survivor.
    #[error("the replica on node {0} is the most up to date")]
    Other(NodeId),
    /// The log is not the one that the caller has accepted.
    #[error("the surviving replica has changed since it was looked at: look again")]
    Changed,
    /// The log could not be read or written.
    #[error(transparent)]
    Failed(#[from] ConsensusError),
}

impl Losses {
    fn is_retired(&self, members: &Members, node: u64) -> bool {
        let member = |info: &MemberInfo| Member { node: NodeId(node), incarnation: info.node_incarnation };
        members.get_node(&node).is_some_and(|info| self.retired.contains(&member(info)))
    }

    fn is_lost(&self, members: &Members, node: u64) -> bool {
        self.is_retired(members, node) || self.unusable.contains(&NodeId(node))
    }

    fn leave_majority(&self, members: &Members) -> bool {
        has_majority(members, |voter| !self.is_lost(members, voter))
    }
}

impl RaftGroup {
    /// Returns whether the voters that are not lost are no majority, by the newest membership in this replica's log.
    pub fn has_lost_majority(&self, losses: &Losses) -> bool {
        !losses.leave_majority(&self.members())
    }

    /// Asks the other replicas whether this one is the survivor. Changes nothing. Cancel-safe.
    ///
    /// # Errors
    /// Returns why it is not.
    pub async fn survey(&self, losses: &Losses) -> Result<Survivor, NoSurvivor> {
        self.survey_among(&self.members(), losses).await
    }

    fn members(&self) -> Members {
        let Some(raft) = self.raft() else { return Members::default() };
        raft.server_metrics().borrow_watched().membership_config.membership().clone()
    }

    async fn survey_among(&self, members: &Members, losses: &Losses) -> Result<Survivor, NoSurvivor> {
        if losses.leave_majority(members) {
            return Err(NoSurvivor::MajorityLeft);
        }
        let own = self.node();
        let discarded = self.discarded_voters(members, losses).await;
        let may_vote = |voter| !losses.is_retired(members, voter) && !discarded.contains(&voter);
        if has_majority(members, |voter| voter != own.0 && may_vote(voter)) {
            return Err(NoSurvivor::MayReturn);
        }
        let listed = |node: NodeId| members.get_node(&node.0).filter(|_| !losses.is_retired(members, node.0));
        let left = members.nodes().map(|(node, _)| NodeId(*node)).filter(|node| listed(*node).is_some());
        let asked: BTreeSet<NodeId> = left.chain(losses.holders.iter().copied()).chain([own]).gather();
        let asked = asked.into_iter().filter(|node| *node == own || !losses.unusable.contains(node));
        let logs = join_all(asked.map(|node| self.log_of(node, listed(node).map(MemberInfo::incarnation))));
        let logs: Vec<SurveyedLog> = logs.await.into_iter().collect::<Result<_, _>>()?;

        let best = logs.iter().max_by_key(|log| (log.last, Reverse(log.node))).expect("this replica is asked");
        if best.node != own {
            return Err(NoSurvivor::Other(best.node));
        }
        assert!(best.last.is_some(), "group {} has voters, but no entry that lists them", self.id());
        let has_forgotten = |voter: u64| !logs.iter().any(|log| log.node.0 == voter && log.is_whole);
        let lost: Vec<NodeId> =
            members.voter_ids().filter(|voter| losses.is_lost(members, *voter)).map(NodeId).collect();
        assert!(!lost.is_empty(), "group {} has all its voters, and yet no majority", self.id());
        Ok(Survivor {
            lost,
            log_end: self.log().watermarks().log_end(),
            // After a joint membership, either set may have gone on alone.
            may_lack_acked_entries: members
                .get_joint_config()
                .iter()
                .any(|set| is_majority(set, has_forgotten)),
        })
    }

    /// Returns the unusable voters that have discarded their data. They have a new incarnation, and never vote under the
    /// listed one again (R16).
    async fn discarded_voters(&self, members: &Members, losses: &Losses) -> BTreeSet<u64> {
        let mut discarded = BTreeSet::new();
        for node in &losses.unusable {
            let Some(listed) = members.get_node(&node.0).map(MemberInfo::incarnation) else { continue };
            let answer = self.query(Member { node: *node, incarnation: listed }, PeerRequest::Identify).await;
            if matches!(answer, Ok(PeerReply::Identity(present)) if present.incarnation() != listed) {
                discarded.insert(node.0);
            }
        }
        discarded
    }

    /// `listed` is the incarnation under which the node's replica has acknowledged entries.
    async fn log_of(&self, node: NodeId, listed: Option<Incarnation>) -> Result<SurveyedLog, NoSurvivor> {
        let surveyed = |status: LogStatus, incarnation| SurveyedLog {
            node,
            last: status.last,
            is_whole: Some(incarnation) == listed && !status.may_lack_acked_entries,
        };
        if node == self.node() {
            return Ok(surveyed(self.log_status(), self.shared.identity.incarnation()));
        }
        for incarnation in listed.into_iter().chain([ANY_INCARNATION]) {
            let answer = self.query(Member { node, incarnation }, PeerRequest::GetLogStatus).await;
            if let Ok(PeerReply::LogStatus(status)) = answer {
                return Ok(surveyed(status, incarnation));
            }
        }
        Err(NoSurvivor::Silent(node))
    }
}

impl RaftHost {
    /// Stops a replica, and makes it the only voter if it is still the survivor that the caller has `accepted`. The caller
    /// starts it again, also after an error. The `commands` tell the state machine of the recovery. Not cancel-safe.
    ///
    /// # Errors
    /// Returns why the group does not continue from this replica.
    pub async fn continue_from(
        &self,
        group: &RaftGroup,
        losses: &Losses,
        accepted: &Survivor,
        commands: Vec<Bytes>,
    ) -> Result<(), NoSurvivor> {
        self.stop_group(group.id()).await;
        let (log, reader) = (group.log(), Arc::clone(group.log()));
        // A request that was let in before the stop may still be writing.
        let _no_request = group.shared.inbound.lock().await;
        let (summary, members) = log.reading(move || read_log(&reader)).await?;
        if group.survey_among(&members, losses).await? != *accepted {
            return Err(NoSurvivor::Changed);
        }
        assert_eq!(log.bounds().1, summary.last, "the stopped group {} has got entries", group.id());
        make_sole_voter(log, self.member(), commands).await?;
        Ok(())
    }
}

struct SurveyedLog {
    node: NodeId,
    last: Option<LogId>,
    /// Whether it has all that the listed member has acknowledged.
    is_whole: bool,
}

fn has_majority(members: &Members, agrees: impl Fn(u64) -> bool) -> bool {
    members.get_joint_config().iter().all(|set| set.is_empty() || is_majority(set, &agrees))
}

fn is_majority(voters: &BTreeSet<u64>, agrees: impl Fn(u64) -> bool) -> bool {
    voters.iter().filter(|voter| agrees(**voter)).count() * 2 > voters.len()
}
