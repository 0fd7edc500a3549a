//! Applies the sender's quota to one call, or to a connection of a RabbitMQ client: counts the records, and decides
//! when the client can continue.

use highwater_access::Transfer;
use highwater_broker::BrokerError;
use highwater_types::ErrorCode;
use tokio::time::Instant;

use super::Quotas;
use crate::access::Rights;

/// Applies the sender's quota to one call or connection.
#[derive(Clone)]
pub struct Meter {
    /// `None` for a forwarded call, because the forwarding node counts its records.
    payer: Option<(Quotas, Rights)>,
    transfer: Transfer,
    resume_at: Option<Instant>,
}

/// Shows that records were counted toward their sender's quota. Functions that write them ask for it.
#[derive(Debug, Clone, Copy)]
pub struct Counted(pub(crate) ());

impl Meter {
    /// Creates a meter that counts nothing, because another node has counted these records.
    pub(crate) fn of_node(transfer: Transfer) -> Self {
        Self { payer: None, transfer, resume_at: None }
    }

    /// Creates the meter of a client with these rights.
    pub(crate) fn of_client(quotas: Quotas, rights: Rights, transfer: Transfer) -> Self {
        let pause = quotas.pause(transfer, &rights, None);
        let resume_at = (!pause.is_zero()).then(|| Instant::now() + pause);
        Self { payer: Some((quotas, rights)), transfer, resume_at }
    }

    /// Counts records. [`Meter::ready`] then waits as long as the quota requires.
    pub fn count(&mut self, bytes: usize) -> Counted {
        if let Some((quotas, rights)) = &self.payer {
            let pause = quotas.count(self.transfer, rights, None, bytes);
            self.resume_at = (!pause.is_zero()).then(|| Instant::now() + pause);
        }
        Counted(())
    }

    /// Checks that the quota allows the call to continue immediately.
    ///
    /// # Errors
    /// Returns `THROTTLED` if the call has to wait.
    pub(crate) fn check_ready(&self) -> Result<(), BrokerError> {
        match self.resume_at.map(|resume_at| resume_at.saturating_duration_since(Instant::now())) {
            Some(pause) if !pause.is_zero() => {
                let message = format!(
                    "the user's quota is used up, and nothing was written: send the records again in {} ms, or use a stream, which \
                     waits by itself",
                    pause.as_millis() + 1
                );
                Err(BrokerError::new(ErrorCode::Throttled, message))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether [`Meter::ready`] would return at once.
    pub fn is_ready(&self) -> bool {
        self.resume_at.is_none_or(|resume_at| resume_at <= Instant::now())
    }

    /// Waits until the quota allows the call to continue. Cancel-safe.
    pub async fn ready(&self) {
        if let (Some((quotas, _)), Some(resume_at)) = (&self.payer, self.resume_at) {
            quotas.wait_until(resume_at).await;
        }
    }
}
