//! `Extend` and `Settle`: act on the leases that receipts name, and report those that had ended.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{Death, LeaseAction, LeaseId, Outcome};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset};

use super::receipt::Receipt;
use super::{MESSAGES_MAX, WorkQueue, lease_time};
use crate::{QueueSession, return_delay};

/// Outlasts the storing of dead letters and an election, so that nobody gets a message that already has one.
const REJECTION_LEASE: Duration = Duration::from_secs(15);

type Leases = Vec<(Offset, LeaseId)>;

impl QueueSession {
    /// Renews leases.
    pub fn extend_leases(
        &self,
        request: v1::ExtendRequest,
    ) -> BoxFuture<'_, Result<v1::ExtendResponse, BrokerError>> {
        Box::pin(async move {
            let queue = WorkQueue::find(self.clone(), &request.queue).await?;
            let leases = queue.leases_of(&request.receipts)?;
            let ended = queue.extend(&leases, lease_time(request.lease_ms)?).await?;
            Ok(v1::ExtendResponse { ended_receipts: receipts_of(ended, request.receipts, &leases) })
        })
    }

    /// Ends leases with an outcome, which is durable on return. After an error, some of them may have ended.
    pub fn settle_leases(
        &self,
        request: v1::SettleRequest,
    ) -> BoxFuture<'_, Result<v1::SettleResponse, BrokerError>> {
        Box::pin(async move {
            let v1::SettleRequest { queue, receipts, outcome, delay_ms, error, .. } = request;
            let queue = WorkQueue::find(self.clone(), &queue).await?;
            let (leases, delay) = (queue.leases_of(&receipts)?, return_delay::requested(delay_ms));
            let ended = match v1::Outcome::try_from(outcome) {
                Ok(v1::Outcome::Requeue) => queue.end(&leases, Outcome::Returned { delay }).await?,
                Ok(v1::Outcome::Release) => queue.end(&leases, Outcome::Unseen).await?,
                Ok(v1::Outcome::Reject) => {
                    let messages = leases.iter().map(|(offset, _)| (queue.topic.id, *offset)).collect();
                    let rejection = self.engine.0.rejections.begin(messages).await;
                    // A message whose dead letter is stored must leave its queue.
                    let (bytes, leases) = (error.len() + size_of_val(leases.as_slice()), leases.clone());
                    let reject = async move {
                        let _rejection = rejection;
                        queue.reject(&leases, error).await
                    };
                    self.engine.detached().run_to_end(bytes, Box::pin(reject)).await?
                }
                // A worker that has only forgotten the outcome must not lose its message.
                Ok(v1::Outcome::Unspecified) if delay_ms > 0 || !error.is_empty() => {
                    return Err(BrokerError::invalid_request(
                        "set 'outcome' together with 'delay_ms' or 'error'",
                    ));
                }
                Ok(v1::Outcome::Unspecified | v1::Outcome::Finish) => {
                    let ended = queue.end(&leases, Outcome::Finished).await?;
                    let finished = leases.len().saturating_sub(ended.len());
                    self.engine.counters_of(queue.grant.queue()).count_acknowledged(finished);
                    ended
                }
                Err(_) => {
                    return Err(BrokerError::invalid_request(format!("this version has no outcome {outcome}")));
                }
            };
            Ok(v1::SettleResponse { ended_receipts: receipts_of(ended, receipts, &leases) })
        })
    }
}

impl WorkQueue {
    fn leases_of(&self, receipts: &[String]) -> Result<Leases, BrokerError> {
        if receipts.is_empty() || receipts.len() > MESSAGES_MAX as usize {
            let message =
                format!("the request has {} receipts, but must have 1 to {MESSAGES_MAX}", receipts.len());
            return Err(BrokerError::invalid_request(message));
        }
        let receipts = receipts.iter().map(|text| Receipt::read(text, self.topic.id));
        let receipts = receipts.collect::<Result<Vec<_>, _>>()?;
        let mut leases = Leases::with_capacity(receipts.len());
        // An id costs a keyed hash, and the messages of one response have the same.
        for same in receipts.chunk_by(|first, second| first.secret == second.secret) {
            let id = same[0].secret.lease_id(self.queues.rights().user());
            leases.extend(same.iter().map(|receipt| (receipt.offset, id)));
        }
        Ok(leases)
    }

    /// Returns the leases that had ended before, like the two functions below.
    async fn extend(&self, leases: &Leases, duration: Duration) -> Result<Leases, BrokerError> {
        let update = &self.lease_update(leases.clone(), LeaseAction::Extend(duration));
        self.calls().patiently(move || self.calls().update_leases(update)).await
    }

    async fn end(&self, leases: &Leases, outcome: Outcome) -> Result<Leases, BrokerError> {
        let update = &self.lease_update(leases.clone(), LeaseAction::End(outcome));
        let is_unknown = &AtomicBool::new(false);
        let attempt = move || async move {
            let ended = self.calls().update_leases(update).await;
            is_unknown.fetch_or(ended.as_ref().is_err_and(|error| error.code == ErrorCode::Timeout), Relaxed);
            ended
        };
        let ended = self.calls().patiently(attempt).await?;
        // The attempt without an answer may have ended them, so the client must not hear that nothing was changed.
        if is_unknown.load(Relaxed) && !ended.is_empty() {
            let message = "the leases have ended, but it is unknown whether all of them have got this outcome";
            return Err(BrokerError::new(ErrorCode::Timeout, message));
        }
        Ok(ended)
    }

    /// Ends the leases of the messages whose dead letters are stored or stranded. The others stay for the client's retry.
    async fn reject(&self, leases: &Leases, error: String) -> Result<Leases, BrokerError> {
        let rules = self.rules()?.with_error(error);
        if !rules.keeps_dead_letters() {
            return self.end(leases, Outcome::Finished).await;
        }
        // This ends the leases of messages that the log has lost. Others may have their offsets.
        let report = move || async move {
            self.calls().log_of_group_grew(&self.group, self.find_extent().await?.log).await
        };
        self.calls().patiently(report).await?;
        let mut ended = self.extend(leases, REJECTION_LEASE).await?;
        let mut valid: Leases = leases.iter().copied().filter(|lease| !ended.contains(lease)).collect();
        valid.sort_unstable();
        valid.dedup();
        let deaths: Vec<_> = valid.iter().map(|(offset, _)| (*offset, Death::Rejected)).collect();
        let outcomes = rules.store_dead_letters(&deaths).await;
        let final_outcomes = [Outcome::Finished, Outcome::Stranded(Death::Rejected)];
        for outcome in final_outcomes.into_iter().filter(|outcome| outcomes.contains(outcome)) {
            let same = valid.iter().zip(&outcomes).filter(|(_, own)| **own == outcome);
            let same: Leases = same.map(|(lease, _)| *lease).collect();
            ended.extend(self.end(&same, outcome).await?);
        }
        match outcomes.iter().all(|outcome| final_outcomes.contains(outcome)) {
            true => Ok(ended),
            false => {
                Err(BrokerError::new(ErrorCode::Unavailable, "a dead letter is not stored yet; try again"))
            }
        }
    }
}

/// Returns the receipts of the `ended` leases. `leases` has one entry for each receipt.
fn receipts_of(mut ended: Leases, receipts: Vec<String>, leases: &Leases) -> Vec<String> {
    ended.sort_unstable();
    let all = receipts.into_iter().zip(leases);
    all.filter(|(_, lease)| ended.binary_search(lease).is_ok()).map(|(receipt, _)| receipt).collect()
}
