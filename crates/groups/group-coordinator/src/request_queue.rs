//! Queue of requests that the leader has not processed yet.

use highwater_consumer_groups::{Coordinator, Decision, GroupRecord, Now, TopicCatalog, Wake};
use tokio::sync::oneshot;

use crate::error::CoordinatorError;

/// Maximum number of queued requests.
pub(crate) const QUEUE_MAX: usize = 16 * 1024;

/// Closure that decides a queued request. If the request cannot be processed, the closure is called with an
/// error instead.
pub(crate) type Job =
    Box<dyn FnOnce(Result<DecisionContext<'_>, CoordinatorError>) -> Option<PendingDecision> + Send>;

/// Everything needed to decide the outcome of a request.
pub(crate) struct DecisionContext<'a> {
    pub(crate) coordinator: &'a mut Coordinator,
    pub(crate) transactions: &'a mut highwater_transactions::Coordinator,
    pub(crate) now: Now,
    pub(crate) topics: &'a dyn TopicCatalog,
}

/// A decision whose response has not been sent yet.
pub(crate) struct PendingDecision {
    /// The records to log before the response is sent.
    pub(crate) records: Vec<GroupRecord>,
    /// Members to wake once the records are proposed.
    pub(crate) wakes: Vec<Wake>,
    /// Sends the response to the client. If called with an error, sends the error instead.
    pub(crate) deliver: Box<dyn FnOnce(Result<(), CoordinatorError>) + Send>,
}

impl PendingDecision {
    /// Creates a decision that was not requested by a client.
    pub(crate) fn internal(decision: Decision<()>) -> Self {
        Self { records: decision.records, wakes: decision.wakes, deliver: Box::new(drop) }
    }
}

/// Creates a request whose response is sent to `answers`.
pub(crate) fn job<T: Send + 'static>(
    decide: impl FnOnce(DecisionContext<'_>) -> Decision<T> + Send + 'static,
    answers: oneshot::Sender<Result<T, CoordinatorError>>,
) -> Job {
    Box::new(move |context| match context {
        Err(reason) => {
            // Ignore errors, because the client may have stopped waiting.
            let _ = answers.send(Err(reason));
            None
        }
        Ok(context) => {
            let Decision { records, answer, wakes } = decide(context);
            let deliver = move |outcome: Result<(), CoordinatorError>| {
                let answer = outcome.and_then(|()| answer.map_err(CoordinatorError::from));
                let _ = answers.send(answer);
            };
            Some(PendingDecision { records, wakes, deliver: Box::new(deliver) })
        }
    })
}
