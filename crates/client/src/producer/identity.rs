//! Obtains producer ids and epochs from the cluster. Requests an id when a partition needs one, and retries
//! with backoff after a failure.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use highwater_proto::v1::TransactionHandle;
use highwater_types::{Backoff, ProducerEpoch, ProducerId};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::producer::requests;

/// Producer id and epoch used to write to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

impl Identity {
    /// Identity of a non-idempotent producer.
    pub(crate) const NONE: Self = Self { id: ProducerId::NONE, epoch: ProducerEpoch(-1) };

    /// Returns the identity with the next epoch. Returns `None` if the producer id has no epochs left, in which
    /// case the producer needs a new id. Once a partition has seen the next epoch, it rejects delayed batches
    /// with the current one.
    pub(crate) fn next_epoch(self) -> Option<Self> {
        let epoch = ProducerEpoch(self.epoch.0.checked_add(1)?);
        Some(Self { epoch, ..self })
    }
}

impl From<&TransactionHandle> for Identity {
    fn from(handle: &TransactionHandle) -> Self {
        Self {
            id: ProducerId(handle.producer_id),
            epoch: ProducerEpoch(handle.producer_epoch.try_into().unwrap_or(-1)),
        }
    }
}

/// Obtains the initial producer id and epoch for a producer's partitions.
pub(crate) struct Identities {
    cluster: Arc<Cluster>,
    current: Option<Identity>,
    asking: Option<BoxFuture<'static, Result<Identity, ClientError>>>,
    /// Whether there is a request that has never been polled.
    has_new: bool,
    /// Earliest time for the next request after a failure.
    ask_at: Option<Instant>,
    backoff: Backoff,
}

impl Identities {
    pub(crate) fn new(cluster: Arc<Cluster>, idempotent: bool) -> Self {
        let backoff = cluster.config.backoff();
        let current = (!idempotent).then_some(Identity::NONE);
        Self { cluster, current, asking: None, has_new: false, ask_at: None, backoff }
    }

    /// Returns the current identity, or `None` if the cluster has not assigned a producer id yet.
    pub(crate) fn current(&self) -> Option<Identity> {
        self.current
    }

    /// Discards the producer id, because a partition can no longer start at sequence 0 with it. All partitions that
    /// need a new id will share the next one.
    pub(crate) fn discard(&mut self) {
        self.current.take_if(|current| *current != Identity::NONE);
    }

    /// Requests an identity if no request is in progress and the retry delay has elapsed.
    pub(crate) fn want(&mut self, now: Instant) {
        if self.asking.is_none() && self.ask_at.is_none_or(|ask_at| ask_at <= now) {
            let cluster = Arc::clone(&self.cluster);
            // The responses of a busy node can use up the task's budget each time, but must not delay this one.
            self.asking = Some(Box::pin(unconstrained(async move { requests::init_producer(&cluster).await })));
            self.has_new = true;
        }
    }

    /// Returns the time of the next retry, or `None` if no retry is pending.
    pub(crate) fn next_wake(&self) -> Option<Instant> {
        self.ask_at.filter(|_| self.asking.is_none())
    }

    /// Returns the cluster's response. Pending while there is none, or no request. The response must be stored with
    /// [`Self::take`] before the next call.
    pub(crate) fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Result<Identity, ClientError>> {
        self.has_new = false;
        self.asking.as_mut().map_or(Poll::Pending, |asking| asking.as_mut().poll(context))
    }

    /// Returns whether [`Self::poll_answer`] must be called because of a new request.
    pub(crate) fn has_new(&self) -> bool {
        self.has_new
    }

    /// Stores the response.
    ///
    /// # Errors
    /// Returns an error if the request failed. If the error is retriable, another request will follow.
    pub(crate) fn take(&mut self, answer: Result<Identity, ClientError>) -> Result<(), ClientError> {
        self.asking = None;
        match answer {
            Ok(identity) => {
                self.ask_at = None;
                self.backoff.reset();
                self.current = Some(identity);
                Ok(())
            }
            Err(error) => {
                if error.is_retriable() {
                    self.ask_at = Some(Instant::now() + self.backoff.next_wait());
                }
                Err(error)
            }
        }
    }
}
