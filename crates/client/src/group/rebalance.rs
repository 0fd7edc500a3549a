//! Handles rebalance events one at a time: fetches the start offsets of new partitions, commits the processed
//! offsets of revoked partitions, and calls the listener.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_types::{Backoff, PartitionId};
use tokio::time::Instant;

use crate::group::member::{Member, MemberState, Phase};
use crate::group::pending_rebalance::Step;
use crate::group::rebalance_listener::Listed;
use crate::group::start_offsets::Committed;
use crate::group::{OffsetCommitter, RebalanceListener, Revocation};

/// Part of the rebalance timeout that is reserved for reporting released partitions to the coordinator. It is
/// 1/`MARGIN_PART` of the timeout, but at most [`MARGIN_MAX`].
const MARGIN_PART: u32 = 5;
const MARGIN_MAX: Duration = Duration::from_secs(2);

/// Rebalance task of one member.
pub(crate) struct RebalanceTask<L> {
    member: Arc<Member>,
    committer: OffsetCommitter,
    listener: L,
    backoff: Backoff,
}

impl<L: RebalanceListener> RebalanceTask<L> {
    pub(crate) fn new(member: Arc<Member>, listener: L) -> Self {
        let backoff = member.cluster.config.backoff();
        Self { committer: OffsetCommitter::new(Arc::clone(&member)), member, listener, backoff }
    }

    /// Runs until the consumer closes and all partitions have been released.
    pub(crate) async fn run(mut self) {
        loop {
            let member = Arc::clone(&self.member);
            let changed = member.changed.notified();
            let step = {
                let mut state = member.state();
                let processing = state.offsets.processing();
                state.rebalance.next(processing)
            };
            let phase = member.phase();
            match (step, phase) {
                (Some(Step::Lost(partitions)), _) => self.lose(partitions).await,
                (_, Phase::Closing { for_a_while }) => {
                    self.give_all_up().await;
                    // If the membership has ended in the meantime, there is no group to leave.
                    member.phase.send_if_modified(|phase| {
                        let is_closing = *phase == Phase::Closing { for_a_while };
                        if is_closing {
                            *phase = Phase::Drained { for_a_while };
                        }
                        is_closing
                    });
                    member.changed.notify_waiters();
                    return;
                }
                (_, Phase::Drained { .. } | Phase::Left) => return,
                (Some(Step::Revoked(partitions)), _) => self.give_up(partitions).await,
                (Some(Step::Assigned(partitions)), _) => self.begin(partitions).await,
                (None, _) => changed.await,
            }
        }
    }

    async fn lose(&mut self, partitions: BTreeSet<PartitionId>) {
        let named = self.member.state().named(&partitions);
        tracing::warn!(group = self.member.config.group, partitions = %Listed(&named), "lost partitions");
        self.listener.on_lost(&named).await;
        self.member.state().rebalance.confirm_lost(&partitions);
    }

    async fn give_up(&mut self, partitions: BTreeSet<PartitionId>) {
        let revoke_deadline = self.member.state().revoke_deadline;
        let timeout = self.member.config.rebalance_timeout;
        let end = revoke_deadline.unwrap_or_else(|| Instant::now() + timeout);
        let deadline = end - (timeout / MARGIN_PART).min(MARGIN_MAX);
        let is_lost = self.hand_over(&partitions, deadline).await.is_none();
        let mut state = self.member.state();
        for partition in &partitions {
            if !is_lost {
                let cursor = state.offsets.remove(*partition);
                self.member.unread(cursor);
            }
        }
        state.rebalance.confirm_released(&partitions);
        drop(state);
        self.member.changed.notify_waiters();
    }

    /// Commits the processed offsets of these partitions and calls the listener. Returns `None` if the
    /// partitions were lost in the meantime.
    async fn hand_over(&mut self, partitions: &BTreeSet<PartitionId>, deadline: Instant) -> Option<()> {
        let named = self.member.state().named(partitions);
        tracing::debug!(group = self.member.config.group, partitions = %Listed(&named), "releasing revoked partitions");
        let (member, committer, listener) = (&self.member, &self.committer, &mut self.listener);
        // Spend at most half of the remaining time on the commit. If the coordinator does not respond, there is
        // still time left for the listener.
        let commit_by = Instant::now() + (deadline - Instant::now()) / 2;
        let outcome = tokio::select! {
            outcome = member.commit_processed(Some(partitions), commit_by) => outcome,
            () = until_lost(member, partitions) => {
                member.state().last_commit = named.first().map_or(Ok(()), |lost| Err(lost.not_assigned()));
                return None;
            }
        };
        if let Err(error) = &outcome {
            tracing::warn!(group = member.config.group, %error, "cannot commit all processed offsets; their records will be processed again");
        }
        member.state().last_commit = outcome;
        tokio::select! {
            // `biased` polls the listener first, so that it runs even if the deadline has passed.
            biased;
            () = listener.on_revoked(Revocation { partitions: &named, deadline, committer }) => Some(()),
            () = tokio::time::sleep_until(deadline) => Some(()),
            () = until_lost(member, partitions) => None,
        }
    }

    async fn give_all_up(&mut self) {
        let (told, named) = {
            let mut state = self.member.state();
            // `close` must not return the result of a commit for an earlier revocation.
            state.last_commit = Ok(());
            let told = state.rebalance.announced().clone();
            let named = state.named(&told);
            (told, named)
        };
        if !told.is_empty() {
            let deadline = Instant::now() + self.member.config.rebalance_timeout;
            if self.hand_over(&told, deadline).await.is_none() {
                self.listener.on_lost(&named).await;
            }
        }
    }

    async fn begin(&mut self, partitions: BTreeSet<PartitionId>) {
        let member = Arc::clone(&self.member);
        let starts = tokio::select! {
            starts = self.start_offsets(&partitions) => starts,
            () = until_urgent(&member) => BTreeMap::new(),
        };
        let (told, named) = {
            let mut state = self.member.state();
            let told = state.rebalance.announce_assigned(|partition| starts.contains_key(&partition));
            let named = state.named(&told);
            (told, named)
        };
        if told.is_empty() {
            return;
        }
        tracing::debug!(group = self.member.config.group, partitions = %Listed(&named), "partitions assigned");
        tokio::select! {
            () = self.listener.on_assigned(&named) => {}
            () = until_lost(&self.member, &told) => {}
        }
        let mut state = self.member.state();
        for partition in told {
            if state.rebalance.should_start(partition) {
                self.begin_one(&mut state, partition, starts.get(&partition).copied().flatten());
            }
        }
    }

    fn begin_one(&self, state: &mut MemberState, partition: PartitionId, committed: Option<Committed>) {
        let (committed, leader_epoch) = committed.unzip();
        let start = self.member.start_position(committed);
        let key = state.key(partition);
        state.offsets.begin(partition, key, start, committed);
        state.offsets.on_start_epoch(partition, leader_epoch.flatten());
        if self.member.phase() == Phase::Running {
            self.member.read(state, partition);
        }
    }

    /// Returns the committed offsets of these partitions, except for those that cannot be fetched. If none
    /// can be fetched, backs off before returning.
    async fn start_offsets(
        &mut self,
        partitions: &BTreeSet<PartitionId>,
    ) -> BTreeMap<PartitionId, Option<Committed>> {
        let (starts, error) = match self.member.fetch_start_offsets(partitions).await {
            Ok((starts, error)) => (starts, error),
            Err(error) => (BTreeMap::new(), Some(error)),
        };
        if !starts.is_empty() {
            self.backoff.reset();
        } else if let Some(error) = error {
            tracing::warn!(group = self.member.config.group, %error, "cannot fetch the start offsets of partitions; retrying");
            tokio::time::sleep(self.backoff.next_wait()).await;
        }
        starts
    }
}

/// Waits until one of these partitions is lost.
async fn until_lost(member: &Member, partitions: &BTreeSet<PartitionId>) {
    loop {
        let changed = member.changed.notified();
        if member.state().rebalance.has_lost(partitions) {
            return;
        }
        changed.await;
    }
}

/// Waits until a loss or revocation must be reported before any new partitions, or until the consumer closes.
async fn until_urgent(member: &Member) {
    loop {
        let changed = member.changed.notified();
        let is_urgent = {
            let state = member.state();
            state.rebalance.is_urgent(state.offsets.processing())
        };
        if is_urgent || member.phase() != Phase::Running {
            return;
        }
        changed.await;
    }
}
