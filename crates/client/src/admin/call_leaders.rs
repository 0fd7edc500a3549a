//! Sends requests for partitions to their leaders, with one call per leader. If a partition's leader has
//! changed, its request is resent to the new leader.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::ErrorDetail;
use highwater_types::{ErrorCode, PartitionIndex};
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::cluster::Cluster;
use crate::connections::Server;
use crate::error::ClientError;
use crate::topic::TopicMetadata;

/// Maximum time to wait for a partition to elect a leader. Elections are usually faster.
const LEADER_WAIT: Duration = Duration::from_secs(10);

/// One outcome per partition, in request order.
pub(crate) type Outcomes<R> = Vec<Result<R, ClientError>>;

/// Sends the requests in `asked` to the partition leaders, with one `call` per leader. While a partition has no
/// leader, its request is retried for up to 10 s or the request timeout, whichever is shorter. After a
/// connection failure, a call is retried only if `is_repeatable` is true, because the leader may already have
/// executed it.
///
/// # Errors
/// Returns an error if a leader rejects a whole call or remains unreachable. Errors that concern a single
/// partition are reported in its outcome.
pub(crate) async fn call_leaders<Q: Copy, R, F>(
    cluster: &Arc<Cluster>,
    topic: &TopicMetadata,
    asked: Vec<(PartitionIndex, Q)>,
    is_repeatable: bool,
    call: impl Fn(Server, Vec<Q>) -> F,
) -> Result<Outcomes<R>, ClientError>
where
    F: Future<Output = Result<Response<Outcomes<R>>, Status>>,
{
    let timeout = cluster.config.request_timeout;
    let deadline = Instant::now() + LEADER_WAIT.min(timeout);
    let mut backoff = cluster.config.leader_backoff();
    let mut answered: BTreeMap<usize, Result<R, ClientError>> = BTreeMap::new();
    loop {
        let mut groups: BTreeMap<Arc<str>, Vec<usize>> = BTreeMap::new();
        for (index, (partition, _)) in asked.iter().enumerate() {
            if answered
                .get(&index)
                .is_none_or(|outcome| outcome.as_ref().is_err_and(ClientError::waits_for_leader))
            {
                groups.entry(cluster.best_address(&topic.key(*partition))).or_default().push(index);
            }
        }
        let mut missing = None;
        for (address, indexes) in groups {
            let queries = || indexes.iter().map(|index| asked[*index].1).collect();
            let first = topic.key(asked[indexes[0]].0);
            let outcome = tokio::select! {
                biased;
                outcome = cluster.connections.call_at(&address, timeout, |server| call(server, queries())) => outcome,
                () = cluster.until_replaced(&first, &address, Duration::ZERO), if is_repeatable => {
                    let replaced = ErrorDetail::new(ErrorCode::LeaderNotAvailable, "the partition has a new leader");
                    Ok(indexes.iter().map(|_| Err(replaced.clone().into())).collect())
                }
            };
            match outcome {
                Ok(results) if results.len() != indexes.len() => {
                    return Err(cluster.protocol("not one result for each partition"));
                }
                Ok(results) => {
                    for (index, result) in indexes.into_iter().zip(results) {
                        if let Err(ClientError::Api(detail)) = &result {
                            cluster.on_refusal(&topic.key(asked[index].0), &address, detail);
                        }
                        answered.insert(index, result);
                    }
                }
                Err(error @ ClientError::Connection { .. }) if is_repeatable => {
                    cluster.refresh_leaders(&topic.name);
                    missing = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        let is_passing =
            answered.values().any(|outcome| outcome.as_ref().is_err_and(ClientError::waits_for_leader));
        let retry_at = Instant::now() + backoff.next_wait();
        if (missing.is_none() && !is_passing) || retry_at >= deadline {
            return missing.map_or_else(|| Ok(answered.into_values().collect()), Err);
        }
        tokio::time::sleep_until(retry_at).await;
    }
}
