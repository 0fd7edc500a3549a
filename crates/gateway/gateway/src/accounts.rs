//! Reads and changes RabbitMQ's accounts for an administrator. The controller decides which names it may use.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_access::{
    AccountChange, AccountPassword, Authority, HashAlgorithm, Mechanism, PasswordHash, ScramCredential,
};
use highwater_broker::{AccessRecords, BrokerError};
use highwater_types::ErrorCode;
use tokio::task::spawn_blocking;

use crate::Session;
use crate::access::RANDOM_BYTES;

impl Session {
    /// Returns the records with the accounts, and the right by which the sender manages them.
    pub fn accounts(&self) -> Result<(Arc<AccessRecords>, Authority), BrokerError> {
        Ok((self.broker.cluster().access(), self.rights.authority()?))
    }

    /// See [`highwater_broker::Cluster::change_accounts`].
    pub fn change_accounts(&self, changes: Vec<AccountChange>) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(async move {
            let by = self.rights.authority()?;
            changes.iter().for_each(|change| self.rights.log_change(change));
            self.broker.cluster().change_accounts(&changes, by).await
        })
    }

    /// Hashes a password for an account. If the account has the same password already, its logins stay valid.
    pub fn account_password(
        &self,
        user: &str,
        password: String,
        algorithm: HashAlgorithm,
    ) -> BoxFuture<'static, Result<AccountPassword, BrokerError>> {
        // Without the right to see the current hash, the sender must not learn whether a guess matches it.
        let current = self.accounts().map(|(records, by)| {
            let may_see = by == Authority::Cluster || records.shown_password(user, by).is_some();
            records.accounts.get(user).filter(|_| may_see)?.password.clone()
        });
        let random = Arc::clone(self.broker.random());
        Box::pin(async move {
            let same = current?.filter(|current| current.hash.matches(&password));
            let (mut short_salt, mut salt) = ([0; 4], [0; RANDOM_BYTES]);
            random.fill(&mut short_salt);
            random.fill(&mut salt);
            let fresh = PasswordHash::new(algorithm, &password, short_salt);
            let mut hashed = match same {
                Some(same) if same.hash.algorithm() == algorithm => same,
                Some(same) => AccountPassword { hash: fresh, ..same },
                None => fresh.into(),
            };
            if hashed.scram.is_empty() && !password.is_empty() {
                let hash =
                    move || Mechanism::ALL.map(|mechanism| ScramCredential::new(mechanism, &password, salt));
                let scram = spawn_blocking(hash).await;
                hashed.scram =
                    scram.map_err(|error| BrokerError::new(ErrorCode::Internal, error.to_string()))?.to_vec();
            }
            Ok(hashed)
        })
    }

    /// Returns a session only for checks: the audit log gets its denials, but no changes.
    #[must_use]
    pub fn for_dry_run(&self) -> Self {
        Self { rights: self.rights.for_dry_run(), ..self.clone() }
    }

    /// Returns a session in which the tag `administrator` counts as all permissions in every host.
    #[must_use]
    pub fn for_import(&self) -> Self {
        Self { rights: self.rights.for_import(), ..self.clone() }
    }
}
