//! Handles events from a sender's streams.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{ProduceStreamResponse, produce_stream_response};
use highwater_types::{ErrorCode, Offset};
use tokio::time::Instant;

use super::Sender;
use crate::connections::no_answer;
use crate::error::ClientError;
use crate::producer::partition_queue::{CorrelationId, Finished};
use crate::producer::produce_stream::StreamEvent;
use crate::producer::produce_streams::FromStream;

/// Time allowed for a response, on top of the request timeout. After that, the stream counts as broken.
const ANSWER_GRACE: Duration = Duration::from_secs(5);
/// How long a server must refuse the client's login until all records fail.
const LOGIN_REFUSED_MAX: Duration = Duration::from_secs(3);

impl Sender {
    pub(super) fn on_events(&mut self, events: &mut Vec<FromStream>, now: Instant) {
        for (address, event) in events.drain(..) {
            // An earlier event may have ended the stream.
            if !self.streams.contains(&address) {
                continue;
            }
            match event {
                StreamEvent::Opened => self.streams.on_opened(&address),
                StreamEvent::Answer(response) => {
                    let finished = self.on_answer(&address, response, now);
                    self.finish(finished);
                }
                StreamEvent::Lost(error) => {
                    self.on_stream_lost(&address, &error);
                    if self.is_final(&address, &error) {
                        self.fail_everything(&error);
                    }
                }
            }
        }
    }

    /// Returns whether all records fail because of the error with which a stream was lost. Other servers might accept a
    /// stream, and so might this one a moment later: a node may learn of a new password later than the others.
    fn is_final(&self, address: &str, error: &ClientError) -> bool {
        let failing_for = self.streams.failing_for(address, Instant::now()).unwrap_or_default();
        let is_login_refused = error.code() == Some(ErrorCode::Unauthenticated);
        let is_only_server = self.cluster.connections.count() == 1;
        !error.is_retriable() && (is_only_server || (is_login_refused && failing_for >= LOGIN_REFUSED_MAX))
    }

    fn on_answer(
        &mut self,
        address: &Arc<str>,
        response: ProduceStreamResponse,
        now: Instant,
    ) -> Option<Finished> {
        let correlation = CorrelationId(response.correlation_id);
        self.streams.on_answered(address);
        let key = self.streams.answered(address, correlation)?;
        // Ignore the response if the route has since switched to another node.
        let route = self.routes.get_mut(&key).map(|(route, _)| route);
        let route = route.filter(|route| route.address() == Some(address))?;
        let is_ack = matches!(response.result, Some(produce_stream_response::Result::Ack(_)));
        let finished = match response.result {
            Some(produce_stream_response::Result::Ack(ack)) => {
                if let Some(leader) = &ack.leader {
                    self.cluster.on_forwarded(&key, leader);
                }
                route.queue.on_ack(correlation, Offset(ack.base_offset))
            }
            Some(produce_stream_response::Result::Error(detail)) => {
                if detail.retriable {
                    self.status.note_error(&ClientError::from(detail.clone()));
                }
                self.cluster.on_refusal(&key, address, &detail);
                let is_too_large = detail.error_code() == Some(ErrorCode::MessageTooLarge);
                let finished = route.queue.on_error(correlation, detail, now);
                if is_too_large && finished.is_none() {
                    // The batch will be split. Refresh the topic's metadata, so that new batches respect the
                    // topic's current size limit.
                    self.status.forget_topics();
                }
                finished
            }
            None => {
                let what = "a response with neither an ack nor an error";
                self.on_stream_lost(address, &ClientError::Protocol { server: address.to_string(), what });
                return None;
            }
        };
        route.on_answer(is_ack, now);
        let is_gone = |(_, outcome): &Finished| outcome.as_ref().is_err_and(ClientError::is_unknown_topic);
        if finished.as_ref().is_some_and(is_gone) {
            // Keep the routes of other topics even if they have nothing to send, because they know the next sequence numbers.
            self.routes.retain(|other, (route, _)| other.topic_id != key.topic_id || !route.queue.is_empty());
            // The topic's partitions may still take batches: on a node that is behind, or after an undeletion. A new
            // route starts at sequence 0, which they would take for a duplicate under the same producer id.
            self.identities.discard();
        }
        finished
    }

    pub(super) fn on_stream_lost(&mut self, address: &Arc<str>, error: &ClientError) {
        if !self.streams.remove_lost(address, Instant::now()) {
            return;
        }
        tracing::debug!(%address, %error, "produce stream lost");
        let mut topics = BTreeSet::new();
        for (key, (route, _)) in &mut self.routes {
            if route.address() == Some(address) {
                route.on_stream_lost(error);
                route.queue.note_error(error);
                if !route.queue.is_empty() {
                    topics.insert(Arc::clone(&key.topic));
                }
            }
        }
        for topic in topics {
            self.cluster.refresh_leaders(&topic);
        }
        self.status.note_error(error);
    }

    /// Closes the streams that have an overdue response.
    pub(super) fn drop_silent_streams(&mut self, now: Instant) {
        let silence_max = self.silence_max();
        for address in self.streams.silent(silence_max, now) {
            let error = no_answer(&address, silence_max);
            self.on_stream_lost(&address, &error);
        }
    }

    pub(super) fn silence_max(&self) -> Duration {
        self.cluster.config.request_timeout + ANSWER_GRACE
    }
}
