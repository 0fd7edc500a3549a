//! Lets a coordinator on this node decide a call, and decides how long the call waits for markers.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_consensus::RaftGroup;
use highwater_group_coordinator::{ClientConnection, CoordinatorError, Shard};
use highwater_transactions::{Action, Answer, Call, Request, TransactionError};
use highwater_types::PartitionId;
use tokio::time::{Instant, timeout_at};

use super::{Transactions, no_coordinator, undecodable};
use crate::coordinator_error::explain;
use crate::error::BrokerError;

/// How long a call waits for markers. They take milliseconds, and a client that gets an error instead backs off for up
/// to a second.
const MARKERS_WAIT: Duration = Duration::from_secs(1);

impl Transactions {
    /// Decides another node's encoded [`Call`], and returns the encoded [`Answer`].
    ///
    /// # Errors
    /// See [`Transactions::call`].
    pub fn serve_call(&self, call: Bytes) -> BoxFuture<'_, Result<Bytes, BrokerError>> {
        Box::pin(async move {
            let Call { shard, id, request } = Call::<Action>::from_bytes(&call).map_err(undecodable)?;
            match request {
                Action::Init(request) => self.serve(Call { shard, id, request }).await,
                Action::Enlist(request) => self.serve(Call { shard, id, request }).await,
                Action::End(request) => self.serve(Call { shard, id, request }).await,
                Action::Abort(request) => self.serve(Call { shard, id, request }).await,
                Action::Describe(request) => self.serve(Call { shard, id, request }).await,
                Action::List(request) => self.serve(Call { shard, id, request }).await,
            }
        })
    }

    async fn serve<R: Request>(&self, call: Call<R>) -> Result<Bytes, BrokerError> {
        let shard = self.shard(call.shard)?;
        let answer = self.decide(shard, call, None).await?;
        Ok(Answer::to_bytes(&answer).into())
    }

    /// Repeats the call for up to [`MARKERS_WAIT`] while the previous transaction is ending or commits are paused.
    pub(super) async fn decide<R: Request>(
        &self,
        shard: PartitionId,
        call: Call<R>,
        connection: Option<ClientConnection>,
    ) -> Result<R::Answer, BrokerError> {
        let shard = self.replicas.shard(shard).map_err(|_| no_coordinator())?;
        let deadline = Instant::now() + MARKERS_WAIT;
        let answer = loop {
            // The signal is armed first, so that a completion right after the refusal is not missed.
            let completed = self.completion(&call.id).notified();
            let refusal = match shard.call(call.clone(), connection).await {
                Ok(answer) => break answer,
                Err(refusal) => refusal,
            };
            if !passes_soon(&refusal) || timeout_at(deadline, completed).await.is_err() {
                return Err(self.explain_refusal(&call.id, refusal));
            }
        };
        let awaits_markers = match call.request.action() {
            Action::End(end) => end.awaits_markers,
            Action::Abort(_) => {
                tracing::warn!(
                    id = ?call.id,
                    "an operator aborted a transaction; if a Flink checkpoint includes its records, they are lost"
                );
                true
            }
            _ => false,
        };
        if awaits_markers {
            // The outcome holds even if the markers take longer.
            let _ = timeout_at(deadline, self.until_complete(&shard, &call.id)).await;
        }
        Ok(answer)
    }

    /// Also returns if this node stops coordinating the id.
    async fn until_complete(&self, shard: &Shard<RaftGroup>, id: &str) {
        loop {
            let completed = self.completion(id).notified();
            let id = id.to_owned();
            let is_ending = shard.with_transactions(move |coordinator, _| coordinator.is_ending(&id)).await;
            if is_ending != Ok(true) {
                return;
            }
            completed.await;
        }
    }

    fn explain_refusal(&self, id: &str, refusal: CoordinatorError) -> BrokerError {
        match refusal {
            CoordinatorError::Transaction(error) => {
                BrokerError::new(error.code(), format!("transactional id '{id}': {error}"))
            }
            other => explain(&self.cluster, other),
        }
    }
}

fn passes_soon(refusal: &CoordinatorError) -> bool {
    matches!(refusal, CoordinatorError::Transaction(TransactionError::Ending | TransactionError::Paused))
}
