//! Commits offsets in the background, on revocation, and at the application's request.
//!
//! Commits are sent one at a time, so that they are applied in order. Each commit contains the member id and
//! epoch from the time of the request. If the member has lost its partitions since then, the coordinator
//! rejects the commit.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{self, CommitOffsetsRequest, TransactionHandle};
use highwater_types::PartitionId;
use tokio::time::Instant;

use crate::connections::Server;
use crate::error::ClientError;
use crate::group::member::{Identity, Member, Phase};
use crate::group::processed_offsets::DueCommit;
use crate::group::{CommitMode, OffsetCommit, outcomes};

/// Commits offsets on behalf of a [`crate::GroupConsumer`]. Can be used from any task and is cheap to clone.
#[derive(Debug, Clone)]
pub struct OffsetCommitter {
    member: Arc<Member>,
}

impl OffsetCommitter {
    pub(crate) fn new(member: Arc<Member>) -> Self {
        Self { member }
    }

    /// Commits the given offsets. They are durable on a majority of replicas when this method returns. If the
    /// group's coordinator changes, the commit is retried for up to the client's `request_timeout`.
    ///
    /// Not cancel-safe: if the future is dropped, the offsets might be committed anyway.
    ///
    /// # Errors
    /// Returns the error for the first rejected offset. The other offsets might have been committed.
    /// [`ClientError::NotAssigned`] and `STALE_MEMBER` mean that another member now owns the partition and will
    /// process its records again. After a retriable error, the offsets may or may not have been committed, and
    /// you can safely retry.
    pub async fn commit(&self, offsets: &[OffsetCommit]) -> Result<(), ClientError> {
        let deadline = Instant::now() + self.member.cluster.config.request_timeout;
        let member = &self.member;
        let Some(first) = offsets.first() else { return Ok(()) };
        // Resolve the partitions now, before waiting for earlier commits. During the wait, a topic could be
        // recreated, or a partition could be lost and then reassigned to this member. The commit must not apply
        // to the new topic or assignment.
        let (identity, due) = {
            let mut state = member.state();
            let identity = state.identity.clone().ok_or_else(|| not_assigned(first))?;
            let due = |commit: &OffsetCommit| {
                let partition = state.offsets.find(&commit.partition).ok_or_else(|| not_assigned(commit))?;
                let topic_id = partition.topic.to_string().into();
                Ok(DueCommit { partition, topic_id, commit: commit.clone() })
            };
            let mut due = offsets.iter().map(due).collect::<Result<Vec<_>, ClientError>>()?;
            for DueCommit { partition, commit, .. } in &mut due {
                commit.may_rewind |= state.offsets.mark_processed(*partition, commit.offset);
            }
            (identity, due)
        };
        let _turn = member.commit_lock.lock().await;
        member.send_commit(identity, due, None, deadline).await
    }

    /// Makes the offset after the last returned records part of a transaction.
    pub(crate) async fn stage_last(&self, transaction: TransactionHandle) -> Result<(), ClientError> {
        let (member, invalid) = (&self.member, |reason| ClientError::InvalidTransaction { reason });
        if !matches!(member.config.commit, CommitMode::ByHand) {
            return Err(invalid(
                "the consumer would commit its offsets without the transaction; set CommitMode::ByHand",
            ));
        }
        let last = {
            let mut state = member.state();
            state.identity.clone().zip(state.offsets.hand_over_last())
        };
        let (identity, due) =
            last.ok_or(invalid("the consumer has returned no record, or has lost its partition since"))?;
        member
            .send_commit(
                identity,
                vec![due],
                Some(transaction),
                Instant::now() + member.cluster.config.request_timeout,
            )
            .await
    }
}

fn not_assigned(commit: &OffsetCommit) -> ClientError {
    commit.partition.not_assigned()
}

impl Member {
    /// Commits the processed offsets of the partitions in `only`, or of all partitions if `only` is `None`.
    pub(crate) async fn commit_processed(
        &self,
        only: Option<&BTreeSet<PartitionId>>,
        deadline: Instant,
    ) -> Result<(), ClientError> {
        let _turn = self.commit_lock.lock().await;
        let (identity, due) = {
            let mut state = self.state();
            (state.identity.clone(), state.offsets.due(only))
        };
        match (identity, due.first()) {
            (_, None) => Ok(()),
            (None, Some(first)) => Err(not_assigned(&first.commit)),
            (Some(identity), Some(_)) => self.send_commit(identity, due, None, deadline).await,
        }
    }

    async fn send_commit(
        &self,
        identity: Identity,
        due: Vec<DueCommit>,
        transaction: Option<TransactionHandle>,
        deadline: Instant,
    ) -> Result<(), ClientError> {
        let with_epoch = |due: &DueCommit| v1::OffsetCommit {
            leader_epoch: self.state().offsets.leader_epoch_of(due.partition, due.commit.offset),
            ..due.commit.to_proto(&due.topic_id)
        };
        let request = CommitOffsetsRequest {
            group: self.config.group.clone(),
            member_id: identity.member_id,
            member_epoch: identity.epoch,
            transaction,
            offsets: due.iter().map(with_epoch).collect(),
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.commit_offsets(request).await }
        };
        let results = outcomes(self.calls.call_until(deadline, call).await?.results);
        if results.len() != due.len() {
            return Err(self.cluster.protocol("not one result for each offset"));
        }
        let mut state = self.state();
        for (due, result) in due.iter().zip(&results) {
            if result.is_ok() && request.transaction.is_none() {
                state.offsets.committed(due.partition, due.commit.offset);
            }
        }
        results.into_iter().collect()
    }

    /// Commits offsets in the background until the consumer closes.
    pub(crate) async fn commit_in_background(self: Arc<Self>) {
        let mut phase = self.phase.subscribe();
        let interval = match self.config.commit {
            CommitMode::OnNext { interval } => Some(interval),
            CommitMode::ByHand => None,
        };
        loop {
            tokio::select! {
                () = tokio::time::sleep(interval.unwrap_or(Duration::MAX)), if interval.is_some() => {}
                () = self.commit_now.notified() => {}
                // `self` holds the sender, so the channel never closes.
                _ = phase.wait_for(|phase| *phase != Phase::Running) => return,
            }
            let deadline = Instant::now() + self.cluster.config.request_timeout;
            tokio::select! {
                outcome = self.commit_processed(None, deadline) => if let Err(error) = outcome {
                    tracing::warn!(group = self.config.group, %error, "cannot commit offsets; the next commit includes them");
                },
                _ = phase.wait_for(|phase| *phase != Phase::Running) => return,
            }
        }
    }
}
