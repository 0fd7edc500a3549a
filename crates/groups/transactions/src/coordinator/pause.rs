//! Holds commits back for the moment in which a restore point reads the partitions and the groups (B8).
//!
//! A pause is not replicated, and ends by itself. Whoever has begun it learns at its end whether it has held.

use std::time::Duration;

use highwater_types::PauseToken;

use super::{Coordinator, Now};
use crate::TransactionError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Pause {
    token: PauseToken,
    until: Duration,
}

impl Coordinator {
    /// Refuses commits for at most this time. Replaces an earlier pause. `token` must be new.
    pub fn pause_commits(&mut self, now: Now, token: PauseToken, time: Duration) {
        self.pause = Some(Pause { token, until: now.uptime + time });
    }

    /// Returns whether it is certain that the shard has decided no commit since the pause with this token began.
    pub fn resume_commits(&mut self, token: PauseToken) -> bool {
        self.pause.take_if(|pause| pause.token == token).is_some()
    }

    /// A pause that has run out still counts until the first commit.
    pub(super) fn allow_commit(&mut self, now: Now) -> Result<(), TransactionError> {
        self.pause.take_if(|pause| pause.until <= now.uptime);
        if self.pause.is_some() { Err(TransactionError::Paused) } else { Ok(()) }
    }
}
