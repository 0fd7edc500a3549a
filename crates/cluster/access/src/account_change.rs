//! Changes to accounts. Applying one twice has the same result as applying it once.

use highwater_routing::{HostName, RoutingError};
use highwater_types::limits::ACCESS_NAME_BYTES_MAX;

use crate::{
    ADMIN, ANONYMOUS, Account, AccountLimits, AccountPassword, HashAlgorithm, Permissions, TopicPermissions,
};

/// RabbitMQ knows five tags. The rest leaves room for an installation's own.
const TAGS_MAX: usize = 64;

/// A change to one account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountChange {
    /// Name of the account.
    pub user: String,
    /// What changes.
    pub edit: AccountEdit,
}

/// What changes in an account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccountEdit {
    /// Creates the account. One that exists keeps its permissions and limits.
    Put {
        /// What happens to the password.
        password: PasswordChange,
        /// Replaces all tags.
        tags: Vec<String>,
        /// Replaces [`Account::is_named_admin`].
        is_named_admin: bool,
    },
    /// Deletes the account with its permissions, if it exists.
    Delete,
    /// Replaces both limits.
    SetLimits(AccountLimits),
    /// Replaces the permissions in a host.
    SetPermissions {
        /// Must exist.
        host: HostName,
        /// `None` closes the host to the account.
        permissions: Option<Permissions>,
    },
    /// Replaces the topic permissions for an exchange.
    SetTopicPermissions {
        /// Must exist.
        host: HostName,
        /// Need not exist.
        exchange: String,
        /// `None` allows all routing keys.
        permissions: Option<TopicPermissions>,
    },
}

/// What happens to the password of an account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PasswordChange {
    /// It stays. A new account gets none.
    Keep,
    /// The account can no longer log in with a password.
    Remove,
    /// Another password ends the logins with the old one.
    Set(AccountPassword),
}

/// The right by which somebody manages accounts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authority {
    /// The right to alter the cluster.
    Cluster,
    /// The tag `administrator`, which does not reach the cluster's own users.
    Administrator,
}

/// Why an account cannot be changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AccountError {
    /// The account does not exist.
    #[error("user '{user}' does not exist; create it first")]
    UnknownUser {
        /// Its name.
        user: String,
    },
    /// The virtual host does not exist.
    #[error("vhost '{host}' does not exist; create it first")]
    UnknownHost {
        /// Its name.
        host: HostName,
    },
    /// The name belongs to a user of the cluster, and the change comes from [`Authority::Administrator`].
    #[error(
        "user '{user}' has access rules or another login in this cluster, so changing it needs `alter` on the cluster"
    )]
    Protected {
        /// Its name.
        user: String,
    },
    /// The password would open what another user may do.
    #[error(
        "user '{user}' already has access rules or another login in this cluster, and this password would take them \
         over; choose another name, leave the password empty, or set it with `highwater user create`"
    )]
    NameTaken {
        /// Its name.
        user: String,
    },
    /// Access rules give the name a special meaning.
    #[error("the user name '{user}' is reserved in Highwater; choose another one")]
    ReservedName {
        /// The name.
        user: String,
    },
    /// A name or a tag cannot be stored.
    #[error("{what} must have 1 to {ACCESS_NAME_BYTES_MAX} bytes, and no control characters")]
    InvalidText {
        /// Which one.
        what: &'static str,
    },
    /// A limit is reached.
    #[error("there can be at most {max} {what}; remove some")]
    TooMany {
        /// What is counted.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// No password could match a hash.
    #[error("a password hash for {} must be {expected} bytes in Base64; check the hash and its algorithm", .algorithm.name())]
    InvalidHash {
        /// The algorithm that was stated.
        algorithm: HashAlgorithm,
        /// Length of its salt and digest.
        expected: usize,
    },
    /// A pattern is invalid.
    #[error(transparent)]
    Pattern(#[from] RoutingError),
}

impl AccountChange {
    /// Returns whether nodes below the feature level `RABBITMQ_PARITY` would reject or misread the change.
    pub fn came_with_parity(&self) -> bool {
        match &self.edit {
            AccountEdit::Put { is_named_admin, .. } => *is_named_admin,
            AccountEdit::SetPermissions {
                permissions: Some(Permissions { configure, write, read }), ..
            } => configure.is_translated() || write.is_translated() || read.is_translated(),
            AccountEdit::SetTopicPermissions { permissions: Some(permissions), .. } => {
                permissions.has_translated_pattern()
            }
            _ => false,
        }
    }

    /// Returns the account after the change. `None` stands for one that does not exist.
    ///
    /// # Errors
    /// Returns an error if the change is invalid, or needs an account or a host that does not exist.
    pub fn applied_to(
        &self,
        before: Option<Account>,
        has_host: &dyn Fn(&HostName) -> bool,
    ) -> Result<Option<Account>, AccountError> {
        check_text("a user name", &self.user)?;
        if [ADMIN, ANONYMOUS, "*"].contains(&self.user.as_str()) {
            return Err(AccountError::ReservedName { user: self.user.clone() });
        }
        let (is_new, mut account) = (before.is_none(), before.unwrap_or_default());
        match self.edit.clone() {
            AccountEdit::Delete => return Ok(None),
            AccountEdit::Put { password, tags, is_named_admin } => {
                if tags.len() > TAGS_MAX {
                    return Err(AccountError::TooMany { what: "tags for a user", max: TAGS_MAX });
                }
                tags.iter().try_for_each(|tag| check_text("a tag", tag))?;
                (account.password, account.tags) = (password.applied_to(account.password), tags);
                account.is_named_admin = is_named_admin;
            }
            _ if is_new => return Err(AccountError::UnknownUser { user: self.user.clone() }),
            AccountEdit::SetLimits(limits) => account.limits = limits,
            AccountEdit::SetPermissions { host, .. } | AccountEdit::SetTopicPermissions { host, .. }
                if !has_host(&host) =>
            {
                return Err(AccountError::UnknownHost { host });
            }
            AccountEdit::SetPermissions { host, permissions } => {
                account.permissions.remove(&host);
                account.permissions.extend(permissions.map(|permissions| (host, permissions)));
            }
            AccountEdit::SetTopicPermissions { host, exchange, permissions } => {
                if !exchange.is_empty() {
                    check_text("the name of an exchange", &exchange)?;
                }
                let of_host = account.topic_permissions.entry(host).or_default();
                of_host.remove(&exchange);
                of_host.extend(permissions.map(|permissions| (exchange, permissions)));
                account.topic_permissions.retain(|_, of_host| !of_host.is_empty());
            }
        }
        Ok(Some(account))
    }
}

impl PasswordChange {
    fn applied_to(self, before: Option<AccountPassword>) -> Option<AccountPassword> {
        match self {
            Self::Keep => before,
            Self::Remove => None,
            // An export has only the hash. Importing it again must not remove the SCRAM credentials.
            Self::Set(new) => before.filter(|old| old.hash == new.hash && new.scram.is_empty()).or(Some(new)),
        }
    }
}

/// Describes the change for the audit log, without a password.
impl std::fmt::Display for AccountChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let user = &self.user;
        match &self.edit {
            AccountEdit::Put { tags, .. } => write!(f, "set user {user:?} with the tags {tags:?}"),
            AccountEdit::Delete => write!(f, "delete user {user:?}"),
            AccountEdit::SetLimits(_) => write!(f, "change the limits of user {user:?}"),
            AccountEdit::SetPermissions { host, .. } => {
                write!(f, "change the permissions of user {user:?} in vhost {:?}", host.as_str())
            }
            AccountEdit::SetTopicPermissions { host, .. } => {
                write!(f, "change the topic permissions of user {user:?} in vhost {:?}", host.as_str())
            }
        }
    }
}

fn check_text(what: &'static str, text: &str) -> Result<(), AccountError> {
    match (1..=ACCESS_NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control) {
        true => Ok(()),
        false => Err(AccountError::InvalidText { what }),
    }
}
