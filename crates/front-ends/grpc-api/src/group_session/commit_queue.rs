//! The client's commits and releases, executed in the order in which they were received. A commit therefore
//! takes effect before a later release of the same partition.
//!
//! Consecutive commits are sent to the coordinator in one request. The request is retried if the coordinator is
//! unavailable. This is safe because committing an offset twice is harmless.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use highwater_consumer_groups::{Epoch, PartitionSet};
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::forward::{merge, missing_result};
use highwater_gateway::{BrokerError, Session};
use highwater_proto::v1;
use highwater_types::{Backoff, ErrorCode, PartitionIndex, Random, limits};
use tokio::time::{Instant, sleep};

use super::COORDINATOR_RETRY;

/// Maximum time for which a failed commit is retried. After that, the client receives an error.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A commit or a release.
pub(super) enum QueuedRequest {
    Commit(Commit),
    /// Partitions released by the client.
    Release(PartitionSet),
}

/// Id and epoch of the member that commits offsets.
pub(super) type Committer = (String, Epoch);

/// A commit from the client.
pub(super) struct Commit {
    pub(super) correlation_id: u64,
    /// The committing member. `None` if the session has lost its membership.
    pub(super) committer: Option<Committer>,
    pub(super) offsets: Vec<NewOffset>,
}

/// Offset to commit for one partition.
pub(super) struct NewOffset {
    pub(super) commit: v1::OffsetCommit,
    /// Whether the partition belongs to the client. If not, the commit is rejected.
    pub(super) is_assigned: bool,
}

/// Outcome of a completed request.
pub(super) enum Completed {
    Committed(Vec<v1::GroupSessionCommitted>),
    /// Partitions that the client has released. All of the client's earlier commits are complete, so the
    /// partitions can be returned to the group.
    Released(PartitionSet),
}

/// Executes the client's commits and releases.
pub(super) struct CommitQueue {
    caller: Session,
    group: String,
    random: Arc<dyn Random>,
    waiting: VecDeque<QueuedRequest>,
    in_flight: Option<Pin<Box<dyn Future<Output = Vec<v1::GroupSessionCommitted>> + Send>>>,
}

impl CommitQueue {
    pub(super) fn new(caller: Session, group: String, random: Arc<dyn Random>) -> Self {
        Self { caller, group, random, waiting: VecDeque::new(), in_flight: None }
    }

    /// Returns the number of pending requests.
    pub(super) fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.in_flight.is_some())
    }

    pub(super) fn push(&mut self, order: QueuedRequest) {
        self.waiting.push_back(order);
    }

    /// Waits until the next request is complete and returns its outcome. Waits forever if there is no request.
    /// Cancel-safe.
    pub(super) async fn next(&mut self) -> Completed {
        if self.in_flight.is_none() {
            let commits = self.next_commits();
            if commits.is_empty() {
                return match self.waiting.pop_front() {
                    Some(QueuedRequest::Release(partitions)) => Completed::Released(partitions),
                    _ => pending().await,
                };
            }
            let backoff = Backoff::new(COORDINATOR_RETRY.0, COORDINATOR_RETRY.1, Arc::clone(&self.random));
            let (caller, group) = (self.caller.clone(), self.group.clone());
            self.in_flight = Some(Box::pin(commit_all(caller, group, commits, backoff)));
        }
        match &mut self.in_flight {
            Some(in_flight) => {
                let committed = in_flight.await;
                self.in_flight = None;
                Completed::Committed(committed)
            }
            None => pending().await,
        }
    }

    /// Removes and returns as many of the next commits as fit into one request. Stops before a release, and
    /// before a commit with a different member id or epoch.
    fn next_commits(&mut self) -> Vec<Commit> {
        let mut commits: Vec<Commit> = Vec::new();
        let mut offsets = 0;
        while let Some(QueuedRequest::Commit(commit)) = self.waiting.front() {
            let is_other = commits.first().is_some_and(|first| first.committer != commit.committer);
            offsets += commit.offsets.len();
            if !commits.is_empty() && (is_other || offsets > limits::PARTITIONS_PER_REQUEST_MAX) {
                break;
            }
            let Some(QueuedRequest::Commit(commit)) = self.waiting.pop_front() else { break };
            commits.push(commit);
        }
        commits
    }
}

async fn commit_all(
    caller: Session,
    group: String,
    commits: Vec<Commit>,
    backoff: Backoff,
) -> Vec<v1::GroupSessionCommitted> {
    let committer = commits.first().and_then(|first| first.committer.clone());
    let all = commits.iter().flat_map(|commit| &commit.offsets);
    let offsets = all.filter(|offset| offset.is_assigned).map(|offset| offset.commit.clone()).collect();
    let mut results = send(&caller, group, committer, offsets, backoff).await.into_iter();
    let mut result = |NewOffset { commit, is_assigned }| match is_assigned {
        true => results.next().unwrap_or_else(|| failed(&commit, missing_result())),
        false => failed(&commit, not_assigned()),
    };
    let answer = |commit: Commit| v1::GroupSessionCommitted {
        correlation_id: commit.correlation_id,
        results: commit.offsets.into_iter().map(&mut result).collect(),
    };
    commits.into_iter().map(answer).collect()
}

/// Sends the offsets to the coordinator. Returns one result per offset.
async fn send(
    caller: &Session,
    group: String,
    committer: Option<Committer>,
    offsets: Vec<v1::OffsetCommit>,
    mut backoff: Backoff,
) -> Vec<v1::GroupOffsetResult> {
    let Some((member_id, epoch)) = committer.filter(|_| !offsets.is_empty()) else { return Vec::new() };
    let request = v1::CommitOffsetsRequest {
        transaction: None,
        group,
        member_id,
        member_epoch: epoch.0,
        offsets: offsets.clone(),
    };
    let give_up_at = Instant::now() + COMMIT_TIMEOUT;
    let outcome = loop {
        match caller.commit_offsets(request.clone()).await {
            Err(error) if error.code.is_retriable() && Instant::now() < give_up_at => {
                sleep(backoff.next_wait()).await;
            }
            outcome => break outcome,
        }
    };
    let all_failed = |error: &BrokerError| offsets.iter().map(|offset| failed(offset, error.clone())).collect();
    match outcome {
        Ok(answer) => {
            let places = (0..offsets.len()).collect();
            merge(offsets.len(), [(places, answer.results)], |place| failed(&offsets[place], missing_result()))
        }
        Err(error) => all_failed(&error),
    }
}

fn not_assigned() -> BrokerError {
    let message = "the partition is not assigned to the session, or was released";
    BrokerError::new(ErrorCode::StaleMember, message)
}

/// Returns the result for an offset that was not committed.
fn failed(offset: &v1::OffsetCommit, error: BrokerError) -> v1::GroupOffsetResult {
    let error = error.with_topic(&offset.topic);
    v1::GroupOffsetResult {
        topic: offset.topic.clone(),
        partition: offset.partition,
        error: Some(detail(error.with_partition(PartitionIndex(offset.partition)))),
    }
}
