//! Identity of a client, and the lifetime of its login.

use std::sync::Arc;

use highwater_access::{ADMIN, Affiliation, ScramCredential, ScramExchange, TokenUser};
use highwater_broker::{AccessRecords, Broker};
use highwater_tls::Subject;
use highwater_types::TimestampMs;

use super::proven_password::ProvenPassword;

/// Identity of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// The client has not logged in, although it has to.
    Nobody,
    /// Any client of a node that requires no login.
    Anonymous {
        /// The user that the client says it is. The node may not have checked this, so only deny rules apply.
        claimed: Option<String>,
    },
    /// The administrator of this machine, who uses the socket in the data directory.
    LocalAdministrator,
    /// A user with a certificate.
    CertifiedUser(CertificateLogin),
    /// A user who has logged in with a password.
    PasswordUser(PasswordLogin),
    /// A user who has logged in with a token of the identity provider.
    TokenUser(TokenUser, Affiliation),
    /// A user whose login another node has checked.
    Forwarded(String, Affiliation),
}

/// A login by certificate. It ends when the certificate is revoked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateLogin {
    /// Name of the user.
    pub user: String,
    pub(super) subject: Arc<Subject>,
    pub(super) issued_at: TimestampMs,
}

/// A login with a password. It ends when the user is deleted or the password changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PasswordLogin {
    /// Name of the user.
    pub user: String,
    /// Whether the client has sent another name; see [`highwater_access::Account::stored_name`].
    pub(super) is_renamed: bool,
    pub(super) credential: Credential,
}

/// What a password was checked against.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Credential {
    Scram(ScramCredential),
    Hash(ProvenPassword),
}

impl Principal {
    /// Returns the name of the user.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::CertifiedUser(CertificateLogin { user, .. })
            | Self::PasswordUser(PasswordLogin { user, .. })
            | Self::TokenUser(TokenUser { user, .. }, _)
            | Self::Forwarded(user, _) => Some(user),
            Self::LocalAdministrator => Some(ADMIN),
            Self::Nobody | Self::Anonymous { .. } => None,
        }
    }

    /// Returns the client's subject or groups.
    pub(crate) fn affiliation(&self) -> Affiliation {
        match self {
            Self::CertifiedUser(login) => {
                Affiliation { subject: Some(login.subject.name.clone()), groups: Vec::new() }
            }
            Self::TokenUser(_, affiliation) | Self::Forwarded(_, affiliation) => affiliation.clone(),
            _ => Affiliation::default(),
        }
    }

    /// Returns the user that the client says it is, whether or not it has proved this.
    pub(super) fn claimed_user(&self) -> Option<&str> {
        match self {
            Self::Anonymous { claimed } => claimed.as_deref(),
            proven => proven.user(),
        }
    }

    /// Returns the name under which the client knows its user. No right may depend on it.
    pub fn login_name(&self) -> Option<&str> {
        match self {
            Self::PasswordUser(login) if login.is_renamed => Some(ADMIN),
            other => other.claimed_user(),
        }
    }

    /// Returns the time at which the login expires, if it is known in advance.
    pub(crate) fn valid_until(&self) -> Option<TimestampMs> {
        match self {
            Self::TokenUser(token, _) => Some(token.valid_until),
            _ => None,
        }
    }

    /// Returns whether the client has logged in with a password that belongs to none of the cluster's own users.
    pub(super) fn is_account(&self, broker: &Broker) -> bool {
        matches!(self, Self::PasswordUser(login) if !login.is_of_user(&broker.cluster().access()))
    }

    /// Returns whether the client needs no login, or has one that is still valid.
    pub(super) fn is_valid(&self, records: &AccessRecords, now: impl FnOnce() -> TimestampMs) -> bool {
        match self {
            Self::Nobody => false,
            Self::Anonymous { .. } | Self::LocalAdministrator | Self::Forwarded(..) => true,
            Self::CertifiedUser(login) => {
                let mut revocations = login.names().filter_map(|name| records.revocations.get(name));
                revocations.all(|revoked_before| login.issued_at >= *revoked_before)
            }
            Self::PasswordUser(login) => login.is_of_user(records) || login.is_of_account(records),
            Self::TokenUser(token, _) => now() < token.valid_until,
        }
    }
}

impl CertificateLogin {
    /// Returns the names under which it can be revoked. The user alone would not do, because a new mapping changes it.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        [&self.user, &self.subject.name].into_iter().chain(&self.subject.common_names)
    }
}

impl PasswordLogin {
    /// Returns the login that a SCRAM exchange establishes.
    pub fn of(exchange: &ScramExchange) -> Self {
        Self {
            user: exchange.user().to_owned(),
            is_renamed: false,
            credential: Credential::Scram(exchange.credential().clone()),
        }
    }

    fn is_of_user(&self, records: &AccessRecords) -> bool {
        let Credential::Scram(credential) = &self.credential else { return false };
        records.users.get(&self.user).is_some_and(|credentials| credentials.contains(credential))
    }

    fn is_of_account(&self, records: &AccessRecords) -> bool {
        records.account_password(&self.user).is_some_and(|password| match &self.credential {
            Credential::Scram(credential) => password.scram.contains(credential),
            Credential::Hash(proven) => proven.matches(&password.hash),
        })
    }
}
