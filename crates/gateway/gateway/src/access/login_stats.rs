//! Counts the logins with a password or token.

use std::sync::atomic::AtomicU64;

/// Number of logins with a password or token since the node started.
#[derive(Debug, Default)]
pub struct LoginStats {
    /// Logins that succeeded.
    pub accepted: AtomicU64,
    /// Excludes logins with expired tokens, because they are no attempts to guess credentials.
    pub rejected: AtomicU64,
}
