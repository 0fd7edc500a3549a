//! Runs the shard's transactions beside its groups. A marker and the offsets that it commits share one log entry.

use std::sync::Arc;

use highwater_consumer_groups::{CommitRequest, Decision, GroupName, GroupsError, Now, OffsetCommit};
use highwater_transactions::{
    Call, Connection, Coordinator, Markers, OffsetKey, Request, StagedOffset, TransactionError, TransactionKey,
};
use highwater_types::{Marker, Term};
use tokio::time::Instant;

use crate::request_queue::DecisionContext;
use crate::{CoordinatorError, Replica, Shard};

/// Gets the markers of each decision once it is durable, and again after each takeover. Must not block.
pub type MarkerSink = Arc<dyn Fn(Term, Markers) + Send + Sync>;

/// The connection on which a Kafka client has sent a call.
#[derive(Debug, Clone, Copy)]
pub struct ClientConnection {
    /// Tells it from the other connections of this node.
    pub serial: u64,
    /// When the node accepted it.
    pub opened_at: Instant,
}

pub(crate) fn time(now: Now) -> highwater_transactions::Now {
    highwater_transactions::Now { uptime: now.uptime.0, wall: now.wall, latest: now.latest }
}

impl<R: Replica> Shard<R> {
    /// Lets the coordinator of transactions decide a call.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn call<Q: Request>(
        &self,
        call: Call<Q>,
        connection: Option<ClientConnection>,
    ) -> Result<Q::Answer, CoordinatorError> {
        let answer = self.with_transactions(move |coordinator, now| {
            let connection = connection.map(|ClientConnection { serial, opened_at }| Connection {
                serial,
                opened_at: now.uptime.saturating_sub(opened_at.elapsed()),
            });
            coordinator.decide(now, &call, connection)
        });
        Ok(answer.await??)
    }

    /// Runs a function on the coordinator of transactions. Returns its result once all that it has seen is durable.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn with_transactions<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Coordinator, highwater_transactions::Now) -> T + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        self.decide(|context| Decision::without_records(Ok(decide(context.transactions, time(context.now)))))
            .await
    }

    /// Checks offsets like [`Shard::commit`], and keeps them until the marker of a transaction in which the shard is enlisted.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn stage_offsets(
        &self,
        transaction: TransactionKey,
        request: CommitRequest,
    ) -> Result<Vec<Result<(), GroupsError>>, CoordinatorError> {
        let staged = self.decide(move |DecisionContext { coordinator, transactions, now, topics }| {
            let Decision { records, answer, wakes } =
                coordinator.check_transactional_commit(now, topics, &request);
            let answer = answer.map(|results| {
                for (commit, result) in request.offsets.into_iter().zip(&results) {
                    if result.is_ok() {
                        transactions.stage_offset(to_staged(transaction, &request.group, commit))?;
                    }
                }
                Ok::<_, TransactionError>(results)
            });
            Decision { records, answer, wakes }
        });
        Ok(staged.await??)
    }

    /// Commits or drops the staged offsets of a transaction. May be repeated.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn write_marker(&self, marker: Marker) -> Result<(), CoordinatorError> {
        self.decide(move |DecisionContext { coordinator, transactions, now, topics }| {
            let committed = transactions.end_offsets(time(now), marker);
            let offsets: Vec<_> = committed.into_iter().filter_map(to_commit).collect();
            coordinator.store_transactional_offsets(now, topics, &offsets)
        })
        .await
    }
}

fn to_staged(transaction: TransactionKey, group: &GroupName, commit: OffsetCommit) -> StagedOffset {
    let OffsetCommit { partition, offset, leader_epoch, metadata, may_rewind } = commit;
    let key = OffsetKey { group: group.as_str().to_owned(), partition };
    StagedOffset { transaction, key, offset, leader_epoch, metadata, may_rewind }
}

fn to_commit(staged: StagedOffset) -> Option<(GroupName, OffsetCommit)> {
    let StagedOffset { key, offset, leader_epoch, metadata, may_rewind, .. } = staged;
    let group = GroupName::new(&key.group).ok()?;
    Some((group, OffsetCommit { partition: key.partition, offset, leader_epoch, metadata, may_rewind }))
}
