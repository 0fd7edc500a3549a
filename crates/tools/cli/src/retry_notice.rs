//! Tells the user when a command keeps retrying because of an error, and when it has recovered.

use std::time::Duration;

use highwater_client::ClientError;
use highwater_types::ErrorCode;
use tokio::time::{Instant, timeout};

use crate::output::say;

/// How long an error must last before it is reported.
const NOTICE_DELAY: Duration = Duration::from_secs(2);
/// Interval at which [`RetryNotice::poll`] checks for errors while it waits.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Tells the user why a command is waiting for the cluster.
#[derive(Debug, Default)]
pub struct RetryNotice {
    failing_since: Option<Instant>,
    is_shown: bool,
}

impl RetryNotice {
    /// Awaits `next` while reporting persistent errors. Cancel-safe if `next` is cancel-safe.
    pub async fn poll<R, T, E>(
        &mut self,
        reader: &mut R,
        mut next: impl AsyncFnMut(&mut R) -> Result<T, E>,
        last_error: impl Fn(&R) -> Option<ClientError>,
    ) -> Result<T, E> {
        loop {
            let given = timeout(POLL_INTERVAL, next(reader)).await;
            // A final failure speaks for itself, and is not "working again".
            if !matches!(given, Ok(Err(_))) {
                self.report(last_error(reader));
            }
            if let Ok(given) = given {
                return given;
            }
        }
    }

    /// Like [`RetryNotice::update`], but prints the message.
    pub fn report(&mut self, error: Option<ClientError>) {
        if let Some(message) = self.update(error) {
            say(&message);
        }
    }

    /// Updates the state with the current error, or with `None` if there is none. Returns a message once an
    /// error has lasted for `NOTICE_DELAY`, and another one once it is resolved.
    pub fn update(&mut self, error: Option<ClientError>) -> Option<String> {
        let Some(error) = error else {
            self.failing_since = None;
            return std::mem::take(&mut self.is_shown).then(|| "working again".to_owned());
        };
        let failing_since = *self.failing_since.get_or_insert_with(Instant::now);
        // Unlike an election, a full disk does not pass by itself.
        let may_pass = error.code() != Some(ErrorCode::NoSpace) && failing_since.elapsed() < NOTICE_DELAY;
        if self.is_shown || may_pass {
            return None;
        }
        self.is_shown = true;
        Some(format!("{error}; trying again"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lasting_error_and_its_end_are_each_reported_once() {
        let error = || Some(ClientError::Connection { server: "a:1".to_owned(), reason: "refused".to_owned() });
        let mut notice = RetryNotice::default();
        assert_eq!((notice.update(error()), notice.update(None)), (None, None), "it was over at once");
        assert_eq!(notice.update(error()), None);
        tokio::time::advance(NOTICE_DELAY).await;
        assert!(notice.update(error()).is_some_and(|message| message.ends_with("trying again")));
        assert_eq!(notice.update(error()), None);
        assert!(notice.update(None).is_some());
        assert_eq!(notice.update(None), None);
        let full = ClientError::Api(
            highwater_client::v1::ErrorDetail::new(ErrorCode::NoSpace, "the disk is full").into(),
        );
        assert!(notice.update(Some(full)).is_some_and(|message| message.contains("the disk is full")));
    }
}
