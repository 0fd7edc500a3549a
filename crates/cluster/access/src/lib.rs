//! Access control: passwords, login tokens, access rules and quotas. Rules and quotas follow Kafka's model, so
//! Kafka's tools can manage them. Accounts and their permissions follow RabbitMQ's.
//!
//! This crate performs no I/O. Callers supply the random salts and nonces, so that simulations are
//! reproducible.
//!
//! Invariants:
//! - Passwords are stored only as salted hashes.
//! - Debug output contains neither passwords nor values derived from them.
//! - An operation is denied unless a rule or a permission allows it. There are two exceptions: no rule applies to
//!   [`ADMIN`] and the other administrators, and only deny rules apply to the clients of a node without logins.

mod access_list;
mod account;
mod account_change;
mod address_range;
mod bound_secret;
mod password_hash;
mod permissions;
mod quota;
mod requester;
mod rule;
mod scram;
mod shared_map;
mod subject_mapping;
mod token;
mod unmatchable;

pub use access_list::AccessList;
pub use account::{Account, AccountLimits, AccountPassword, Role};
pub use account_change::{AccountChange, AccountEdit, AccountError, Authority, PasswordChange};
pub use address_range::{AddressRange, InvalidAddressRange};
pub use bound_secret::bind_to_user;
pub use password_hash::{HashAlgorithm, PasswordHash};
pub use permissions::{HostRight, Permissions, TopicPermissions};
pub use quota::{Quota, QuotaEntity, QuotaKind, Transfer};
pub use requester::{Affiliation, Aliases, Requester, check_administrators, plain_user, prefixed_user};
pub use rule::{AccessRule, Operation, Pattern, Permission, Resource, ResourceKind, RuleUser};
pub use scram::{ITERATIONS_ACCEPTED, Mechanism, ScramClient, ScramCredential, ScramError, ScramExchange};
pub use shared_map::SharedMap;
pub use subject_mapping::{ADMIN_SUBJECT, MappedUser, SubjectMapping};
pub use token::{TokenError, TokenKeys, TokenRules, TokenUser, groups_in_token, is_token};
pub use unmatchable::{
    why_login_is_unmatchable, why_name_is_unmatchable, why_topic_is_unmatchable, why_user_is_undeniable,
    why_user_is_unmatchable,
};

/// User with full access. No rule can restrict this user, so administrators cannot lock themselves out.
pub const ADMIN: &str = "admin";

/// The cluster's name for RabbitMQ's user `admin`; see [`Account::stored_name`].
pub const IMPORTED_ADMIN: &str = "rabbitmq-admin";

/// RabbitMQ's default account.
pub const GUEST: &str = "guest";

/// User name for all clients of a node without logins, as in Kafka.
pub const ANONYMOUS: &str = "ANONYMOUS";
