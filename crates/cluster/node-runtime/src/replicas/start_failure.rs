//! Decides whether to retry a failed replica start, and which error clients get in the meantime.

use highwater_consensus::ConsensusError;
use highwater_types::ErrorCode;

/// Reason why a replica failed to start.
#[derive(Clone)]
pub(super) struct StartFailure {
    pub(super) code: ErrorCode,
    pub(super) reason: String,
}

impl StartFailure {
    pub(super) fn new(error: &ConsensusError) -> Self {
        let code = if error.is_damage() {
            ErrorCode::Quarantined
        } else if error.is_no_space() {
            ErrorCode::NoSpace
        } else {
            ErrorCode::Unavailable
        };
        Self { code, reason: error.to_string() }
    }

    /// Returns true if a retry may succeed without operator intervention. Only corrupt data requires an
    /// operator.
    pub(super) fn is_temporary(&self) -> bool {
        self.code != ErrorCode::Quarantined
    }
}
