//! Keeps a node from delivering messages that the coordinator may have given to another consumer by now, for example
//! after the node was cut off or paused.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::Broker;
use parking_lot::Mutex;
use tokio::time::Instant;

/// An unbroken period in which a consumer's session certainly lives. Each of its messages has a clone.
#[derive(Debug, Clone)]
pub(crate) struct Tenure {
    end: Arc<Mutex<Instant>>,
    /// Two thirds of the session timeout. The rest is for the way to the client.
    length: Duration,
}

impl Tenure {
    /// Returns a tenure that is over.
    pub(crate) fn new(broker: &Broker) -> Self {
        Self {
            end: Arc::new(Mutex::new(Instant::now())),
            length: broker.groups().config().session_timeout * 2 / 3,
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        *self.end.lock() <= Instant::now()
    }

    /// Returns how often a busy consumer must renew its tenure.
    pub(crate) fn renewal_interval(&self) -> Duration {
        self.length / 3
    }

    /// Notes that the coordinator has accepted a request which was sent at this time. If the tenure was over, a new one
    /// begins, and the result is false: the consumer may have lost its earlier messages.
    pub(crate) fn renew(&mut self, asked_at: Instant) -> bool {
        let goes_on = !self.is_over();
        match goes_on {
            true => *self.end.lock() = asked_at + self.length,
            false => self.end = Arc::new(Mutex::new(asked_at + self.length)),
        }
        goes_on
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn neither_a_late_answer_nor_a_new_session_revives_a_prefetched_message() {
        let length = Duration::from_secs(10);
        let mut session = Tenure { end: Arc::new(Mutex::new(Instant::now() + length)), length };
        let message = session.clone();
        advance(length / 2).await;
        let asked_at = Instant::now();
        assert!(session.renew(asked_at));
        advance(length / 2).await;
        assert!(!message.is_over());
        advance(length).await;
        assert!(!session.renew(asked_at) && session.is_over());
        assert!(!session.renew(Instant::now()));
        assert!(!session.is_over() && message.is_over());
    }
}
