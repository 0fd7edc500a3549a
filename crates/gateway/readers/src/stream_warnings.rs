//! Warnings that tell a client, and the node's log, why an open stream delivers no records.

use std::collections::BTreeSet;

use highwater_proto::v1;

/// A stream can have thousands of partitions with the same problem.
const LOGGED_MAX: usize = 16;

/// Logs each warning of a stream once, although the client gets it repeatedly.
#[derive(Debug, Default)]
pub(crate) struct WarningLog(BTreeSet<String>);

impl WarningLog {
    /// Logs a warning of the stream that reads for `reader`: a group or a topic.
    pub(crate) fn note(&mut self, reader: &str, warning: &v1::StreamWarning) {
        if self.0.len() < LOGGED_MAX && self.0.insert(warning.message.clone()) {
            tracing::warn!(reader, code = warning.code, "a stream holds back records: {}", warning.message);
        }
    }
}

/// Returns the warning for a client without credit.
pub(crate) fn no_credit() -> v1::StreamWarning {
    let message = "the client has no credit: set credit_bytes, and grant each push's charged_bytes again";
    v1::StreamWarning { code: "NO_CREDIT".to_owned(), message: message.to_owned(), ..Default::default() }
}
