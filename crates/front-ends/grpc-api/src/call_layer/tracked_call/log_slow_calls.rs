//! Ends calls and logs those that were slow or failed. Slow calls and internal errors are logged as warnings,
//! other errors at debug level.

use highwater_proto::v1::ErrorDetail;
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::field::display;

use super::{TARGET, TrackedCall};
use crate::call_layer::call_stats::CODES;

impl TrackedCall {
    /// Ends the call and counts it. Logs slow calls and internal errors as warnings, and other errors at
    /// debug level.
    pub(in crate::call_layer) fn end(mut self, status: &Status) {
        self.has_ended = true;
        self.count(status.code());
        let _entered = self.span.enter();
        let elapsed = self.began.elapsed();
        let is_slow = !self.method.may_wait() && !self.stats.slow.is_zero() && elapsed >= self.stats.slow;
        let is_node_failure = matches!(status.code(), Code::Internal | Code::Unknown);
        let is_ok = status.code() == Code::Ok;
        if is_ok && !is_slow {
            return;
        }
        let is_warning = is_slow || is_node_failure;
        let suppressed = if is_warning { self.stats.warnings.try_log(Instant::now()) } else { None };
        if suppressed.is_none()
            && self.span.is_disabled()
            && !tracing::enabled!(target: TARGET, tracing::Level::DEBUG)
        {
            return;
        }
        let detail = ErrorDetail::from_status(status).unwrap_or_default();
        let code = if detail.code.is_empty() { CODES[status.code() as usize] } else { &detail.code };
        let topic = Some(&detail.topic).filter(|topic| !topic.is_empty()).or(self.topic.as_ref());
        self.span.record("code", code);
        self.span.record("otel.status_code", (!is_ok).then_some("ERROR"));
        let (request_id, peer, method) = (&self.id, self.peer.map(display), &self.method.name);
        let (reason, partition) = (status.message(), detail.partition);
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        match suppressed {
            Some(suppressed) => tracing::warn!(
                target: TARGET,
                %request_id, peer, method, topic, partition, code, reason, elapsed_ms, left_out = suppressed,
                "{}", if is_node_failure { "a call failed" } else { "a call was slow" }
            ),
            None => tracing::debug!(
                target: TARGET,
                topic, partition, code, reason, elapsed_ms,
                "a call was refused or failed"
            ),
        }
    }
}
