//! Sends the calls about the bucket to other nodes, and answers theirs.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_archive::{Answer, Call};
use highwater_node_runtime::error::BrokerError;
use highwater_types::NodeId;
use tokio::time::sleep;

use super::{Backups, unavailable};

/// A call has no deadline, because an upload may take minutes. The caller checks this often whether the node is alive.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);

impl Backups {
    /// Answers another node.
    ///
    /// # Errors
    /// Returns an error if the call is invalid or fails.
    pub fn serve_call(&self, call: Bytes) -> BoxFuture<'_, Result<Bytes, BrokerError>> {
        Box::pin(async move {
            let call = Call::decode(call)
                .map_err(|_| BrokerError::invalid_request("this version does not know the call"))?;
            self.stopping.run_until_cancelled(self.serve(call)).await.ok_or_else(BrokerError::stopping)?
        })
    }

    /// Waits for as long as the node is alive. [`Call`] names the type of each answer.
    pub(crate) async fn call<A: Answer>(&self, node: NodeId, call: Call) -> Result<A, BrokerError> {
        let answer =
            if node == self.cluster.node() { self.serve(call).await? } else { self.send(node, call).await? };
        A::decode(answer).map_err(|_| gone(node))
    }

    pub(crate) async fn call_metadata_leader<A: Answer>(&self, call: Call) -> Result<A, BrokerError> {
        let leader = self.cluster.metadata_group().status().leader;
        self.call(leader.ok_or_else(|| unavailable("nobody leads the cluster's metadata now"))?, call).await
    }

    async fn send(&self, node: NodeId, call: Call) -> Result<Bytes, BrokerError> {
        let other = self.cluster.reachable_node(node).ok_or_else(|| gone(node))?;
        let process = self.cluster.process_epoch(node);
        let has_ended = async {
            while self.cluster.is_reachable(node) && self.cluster.process_epoch(node) == process {
                sleep(LIVENESS_INTERVAL).await;
            }
        };
        tokio::select! {
            answer = self.remote.call_backups(&other.address, call.encode()) => answer,
            () = has_ended => Err(gone(node)),
        }
    }

    fn serve(&self, call: Call) -> BoxFuture<'_, Result<Bytes, BrokerError>> {
        Box::pin(async move {
            Ok(match call {
                Call::Step(call) => self.serve_step(call).await?.encode(),
                Call::Report => self.report().encode(),
                Call::WantPoint(request) => self.want_point(request).encode(),
                Call::RestoreCluster { point, has_old_access } => {
                    self.commit_cluster_restore(point, has_old_access).await?.encode()
                }
                Call::ConfirmReturn(call) => self.confirm_return(call).await.encode(),
            })
        })
    }
}

fn gone(node: NodeId) -> BrokerError {
    unavailable(format!("node {node} cannot be reached"))
}
