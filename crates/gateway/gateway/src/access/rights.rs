//! What a client may do according to its login and the access rules, and the entries that it leaves in the audit log.

mod host_permissions;
mod roles;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use highwater_access::{
    ADMIN, ANONYMOUS, AccessRule, Affiliation, Aliases, Operation, Permission, Requester, Resource,
    ResourceKind,
};
use highwater_broker::{AccessRecords, Broker, BrokerError};
use highwater_routing::{Queue, hides_queue_name};
use highwater_types::dynamic_settings::{SUBJECT_MAPPING, SUPER_USERS};
use highwater_types::wording::{escaped, name_list};
use highwater_types::{ErrorCode, TimestampMs};
use parking_lot::{Mutex, RwLock};

pub use self::host_permissions::HostPermissions;
use self::host_permissions::Verdicts;
use super::principal::Principal;
use super::{AUDIT, admits_account};

/// Half of what the headers of a call may have. Of more groups, another node gets only those that matter now.
const FORWARDED_GROUPS_BYTES_MAX: usize = 8 << 10;
/// Keeps an error short.
const NAMED_GROUPS_MAX: usize = 10;

/// The rights of one client. Clones are cheap.
#[derive(Clone)]
pub struct Rights(
    /// `None` for the calls of nodes and through the Unix socket, which have full access.
    Option<Arc<Limited>>,
);

struct Limited {
    broker: Arc<Broker>,
    principal: Principal,
    /// The last login with which the client has renewed the first one.
    renewed: RwLock<Option<Principal>>,
    /// Those of the last login, because a new token can have other groups.
    aliases: RwLock<Aliases>,
    host: Option<IpAddr>,
    /// Whether another node forwarded the request. That node has already logged it.
    is_forwarded: bool,
    /// See [`Requester::is_account`].
    is_account: bool,
    /// Whether the tag `administrator` counts as all permissions in every host.
    is_importing: bool,
    verdicts: Mutex<Verdicts>,
}

impl Rights {
    /// Returns the rights with which a node acts for itself. They allow everything, and leave nothing in the audit log.
    pub fn of_node() -> Self {
        Self(None)
    }

    pub(super) fn limited(
        broker: Arc<Broker>,
        principal: Principal,
        host: Option<IpAddr>,
        is_forwarded: bool,
    ) -> Self {
        let (is_account, renewed, verdicts) =
            (principal.is_account(&broker), RwLock::default(), Mutex::default());
        Self(Some(Arc::new(Limited {
            broker,
            aliases: RwLock::new(aliases_of(&principal)),
            principal,
            renewed,
            host,
            is_forwarded,
            is_account,
            is_importing: false,
            verdicts,
        })))
    }

    /// Returns the rights of a user whose login was checked elsewhere, against the password of its account.
    #[must_use]
    pub fn of_account(&self) -> Self {
        self.changed(|limited| {
            limited.is_account = true;
            if !limited.is_address_allowed() {
                limited.principal = Principal::Nobody;
            }
        })
    }

    /// Returns the rights for an import, in which an administrator needs no permissions. It could give itself any.
    pub(crate) fn for_import(&self) -> Self {
        self.changed(|limited| limited.is_importing = true)
    }

    /// As for a forwarded request, changes are left out of the audit log.
    pub(crate) fn for_dry_run(&self) -> Self {
        self.changed(|limited| limited.is_forwarded = true)
    }

    fn changed(&self, change: fn(&mut Limited)) -> Self {
        Self(self.0.as_deref().map(|limited| {
            let mut copy = Limited {
                broker: Arc::clone(&limited.broker),
                principal: limited.principal.clone(),
                renewed: RwLock::new(limited.renewed.read().clone()),
                aliases: RwLock::new(limited.aliases.read().clone()),
                verdicts: Mutex::default(),
                ..*limited
            };
            change(&mut copy);
            Arc::new(copy)
        }))
    }

    /// Returns whether the client has logged in with the password of an account.
    pub fn is_account(&self) -> bool {
        self.0.as_ref().is_some_and(|limited| limited.is_account)
    }

    fn requester(&self) -> Option<Requester<'_>> {
        self.0.as_ref()?.requester()
    }

    /// Returns the subject or the groups of the client's last login, for another node.
    pub(crate) fn affiliation(&self) -> Affiliation {
        let Some(limited) = &self.0 else { return Affiliation::default() };
        let mut affiliation = limited.renewed.read().as_ref().unwrap_or(&limited.principal).affiliation();
        if affiliation.groups.iter().map(|group| group.len() + 1).sum::<usize>() > FORWARDED_GROUPS_BYTES_MAX {
            let (records, settings) = (limited.records(), limited.broker.cluster().settings());
            affiliation.groups.retain(|group| {
                records.rules.names_group(group) || settings.of_cluster(SUPER_USERS).contains(group.as_str())
            });
        }
        affiliation
    }

    /// Returns the issue time of the client's certificate, if revoking those of `name` concerns it.
    pub fn own_certificate(&self, name: &str) -> Option<TimestampMs> {
        match &self.0.as_ref()?.principal {
            Principal::CertifiedUser(login) if login.names().any(|own| own == name) => Some(login.issued_at),
            _ => None,
        }
    }

    /// Returns the user's name, or `None` if the client is a node or has not logged in.
    pub fn user(&self) -> Option<&str> {
        self.0.as_ref()?.principal.user()
    }

    /// Like [`Rights::user`], but a node without logins believes the client.
    pub fn claimed_user(&self) -> Option<&str> {
        self.0.as_ref()?.principal.claimed_user()
    }

    /// See [`Principal::login_name`].
    pub fn login_name(&self) -> Option<&str> {
        self.0.as_ref()?.principal.login_name()
    }

    /// Returns the client's IP address, if its rights can depend on it.
    pub(crate) fn host(&self) -> Option<IpAddr> {
        self.0.as_ref()?.host
    }

    /// Checks that the client has logged in, if a login is required, and that the login is still valid. If this fails on an
    /// open stream, the caller must end the stream, because clients log in only when they open one.
    ///
    /// # Errors
    /// Returns `UNAVAILABLE` if the client's token has expired or its password was set again. This error is retriable, because
    /// a new token or the same password is accepted. Returns `UNAUTHENTICATED` if the client has not logged in, or if its
    /// certificate was revoked.
    pub fn check_login(&self) -> Result<(), BrokerError> {
        let Some(limited) = &self.0 else { return Ok(()) };
        if limited.is_valid(&limited.records()) {
            return Ok(());
        }
        let renewed = limited.renewed.read();
        let (code, message) = match renewed.as_ref().unwrap_or(&limited.principal) {
            Principal::TokenUser(..) => {
                (ErrorCode::Unavailable, "the login token has expired: log in again with a new one")
            }
            Principal::PasswordUser(_) => {
                (ErrorCode::Unavailable, "the user was deleted, or its password was set again: log in again")
            }
            Principal::CertifiedUser(_) => {
                (ErrorCode::Unauthenticated, "the certificate was revoked: log in with a new one")
            }
            Principal::Nobody
            | Principal::Anonymous { .. }
            | Principal::LocalAdministrator
            | Principal::Forwarded(..) => (
                ErrorCode::Unauthenticated,
                "this cluster serves only clients that log in, with a certificate, a password or a token",
            ),
        };
        Err(BrokerError::new(code, message))
    }

    /// Replaces the client's login with a later one of the same user. This applies to all clones, so everything that the
    /// client has opened continues with the new login.
    ///
    /// # Errors
    /// Returns an error if the login belongs to another user.
    pub fn renew(&self, login: Principal) -> Result<(), BrokerError> {
        let Some(limited) = self.0.as_ref().filter(|limited| !limited.is_anonymous()) else { return Ok(()) };
        if login.user() != self.user() || (login.is_account(&limited.broker) && !limited.is_account) {
            let message = "a connection cannot change its user";
            return Err(BrokerError::new(ErrorCode::Unauthenticated, message));
        }
        *limited.aliases.write() = aliases_of(&login);
        *limited.renewed.write() = Some(login);
        Ok(())
    }

    /// Returns whether the client has logged in with a password, and since then the user was deleted or its password was set
    /// again, possibly to the same value.
    pub(crate) fn is_password_replaced(&self) -> bool {
        let Some(limited) = &self.0 else { return false };
        matches!(limited.principal, Principal::PasswordUser(_)) && self.check_login().is_err()
    }

    /// Returns whether the client is allowed to perform an operation.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(limited) = &self.0 else { return true };
        let records = limited.records();
        let queue = limited.hidden_queue(resource);
        match self.requester() {
            Some(user) => {
                (records.rules.allows(user, limited.host, operation, resource) || limited.is_administrator())
                    && limited.is_valid(&records)
                    && !queue.is_some_and(|queue| self.is_denied(operation, &queue.name))
            }
            None => {
                let allows = |resource: Resource<'_>| {
                    records.rules.allows_anonymous(self.claimed_user(), limited.host, operation, resource)
                };
                limited.is_anonymous()
                    && allows(resource)
                    && queue.is_none_or(|queue| allows(Resource::topic(&queue.name)))
            }
        }
    }

    /// Returns whether the client has a right for the cluster that replaces the same right for each topic or group.
    /// Without logins, no client has one, because it would override all rules.
    pub(crate) fn has_cluster_right(&self, operation: Operation) -> bool {
        !self.0.as_ref().is_some_and(|limited| limited.is_anonymous())
            && self.allows(operation, Resource::CLUSTER)
    }

    /// Returns whether the client is allowed to perform an operation on at least one resource of the given
    /// kind.
    pub(crate) fn allows_any(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(limited) = &self.0 else { return true };
        match self.requester() {
            Some(user) => {
                limited.records().rules.allows_any(user, limited.host, operation, resource)
                    || limited.is_administrator()
            }
            None => limited.is_anonymous(),
        }
    }

    /// Returns whether the client is allowed to perform an operation on all topics, without an exception.
    pub(super) fn allows_all_topics(&self, operation: Operation) -> bool {
        let Some(limited) = &self.0 else { return true };
        let (records, host, topics) = (limited.records(), limited.host, Resource::topic(""));
        match self.requester() {
            Some(user) => {
                limited.is_valid(&records)
                    && (records.rules.allows_all(user, host, operation, topics) || limited.is_administrator())
            }
            None => {
                limited.is_anonymous()
                    && records.rules.allows_anonymous_all(self.claimed_user(), host, operation, topics)
            }
        }
    }

    /// Logs that the client was denied access, and returns the error.
    pub(super) fn denied(&self, kind: ResourceKind, what: &dyn fmt::Display) -> BrokerError {
        if let Err(error) = self.check_login() {
            return BrokerError { denied: Some(kind), ..error };
        }
        let user = self.claimed_user().unwrap_or(ANONYMOUS);
        tracing::info!(target: AUDIT, user, host = ?self.host(), to = %what, "access denied");
        self.denial(kind, what)
    }

    /// Logs that the client lacks a permission, and returns the error in RabbitMQ's words.
    pub fn refuse(&self, access: &dyn fmt::Display) -> BrokerError {
        let mut error = self.denied(ResourceKind::Topic, &format_args!("{:?}", access.to_string()));
        if error.code == ErrorCode::AccessDenied {
            error.message = format!("{access} refused for user '{}'", self.claimed_user().unwrap_or(ANONYMOUS));
        }
        error
    }

    pub(super) fn denial(&self, kind: ResourceKind, what: &dyn fmt::Display) -> BrokerError {
        let (user, Affiliation { subject, groups }) =
            (self.claimed_user().unwrap_or(ANONYMOUS), self.affiliation());
        let is_own_user = subject.as_deref() == Some(user) && user.starts_with("CN=");
        // A rule only applies if it spells these as the node does.
        let further_names =
            match subject.filter(|subject| subject != user && subject.strip_prefix("CN=") != Some(user)) {
                Some(subject) => format!("; its certificate has the subject {subject}"),
                None if is_own_user => format!(
                    "; rules for its common name do not allow it anything, unless {SUBJECT_MAPPING} says so"
                ),
                None if groups.is_empty() => String::new(),
                None => {
                    format!("; its token has the groups {}", name_list(&groups, groups.len(), NAMED_GROUPS_MAX))
                }
            };
        let message = format!("user {user} has no right to {what}{further_names}");
        BrokerError { denied: Some(kind), ..BrokerError::new(ErrorCode::AccessDenied, message) }
    }

    /// Logs a change that the client is about to make. Without logins there is no user to hold responsible, and
    /// nothing is logged.
    pub fn log_change(&self, change: &dyn fmt::Display) {
        if let Some((user, host, is_local)) = self.audited_client() {
            tracing::info!(target: AUDIT, user, ?host, is_local, change = %escaped(&change.to_string()), "administrative request");
        }
    }

    /// Logs that a change was not made, although the client had the right to it. Logs nothing if the outcome is unknown.
    pub fn log_refusal(&self, change: &dyn fmt::Display, error: &BrokerError) {
        if let Some((user, host, is_local)) = self.audited_client().filter(|_| error.code != ErrorCode::Timeout)
        {
            let (change, reason) = (change.to_string(), error.message.as_str());
            tracing::info!(target: AUDIT, user, ?host, is_local, refused = %escaped(&change), reason, "request refused");
        }
    }

    /// Returns the user, its address, and whether it uses the Unix socket.
    fn audited_client(&self) -> Option<(&str, Option<IpAddr>, bool)> {
        let limited = self.0.as_ref().filter(|limited| !limited.is_forwarded && !limited.is_anonymous())?;
        Some((self.user().unwrap_or_default(), self.host(), limited.principal == Principal::LocalAdministrator))
    }

    /// Warns if the client adds deny rules that this node does not apply. They are stored for when logins are required.
    pub(crate) fn warn_of_ignored_denials(&self, added: &[AccessRule]) {
        let denies_cluster =
            |rule: &AccessRule| rule.permission == Permission::Deny && rule.kind == ResourceKind::Cluster;
        if self.0.as_ref().is_some_and(|limited| limited.is_anonymous()) && added.iter().any(denies_cluster) {
            tracing::warn!(
                "a deny rule for the cluster has no effect until this node requires logins; give it certificates, and remove `insecure`"
            );
        }
    }

    /// Returns whether the client's requests need neither checks nor entries in the audit log: it is a node, or the
    /// cluster has no logins and no rule restricts the client.
    pub fn is_unrestricted(&self) -> bool {
        let Some(limited) = &self.0 else { return true };
        limited.is_anonymous()
            && !limited.records().rules.restricts_anonymous(self.claimed_user(), limited.host)
    }

    /// Returns whether the client has full access.
    pub(crate) fn is_admin(&self) -> bool {
        self.0.as_ref().is_some_and(|limited| limited.is_administrator()) || self.is_unrestricted()
    }
}

fn aliases_of(login: &Principal) -> Aliases {
    Aliases::new(login.user().unwrap_or_default(), &login.affiliation())
}

impl Limited {
    fn requester(&self) -> Option<Requester<'_>> {
        let (name, aliases) = (self.principal.user()?, self.aliases.read().clone());
        Some(Requester { name, is_account: self.is_account, aliases })
    }

    fn is_administrator(&self) -> bool {
        let is_listed =
            |user: &Requester<'_>| user.is_among(self.broker.cluster().settings().of_cluster(SUPER_USERS));
        self.requester().is_some_and(|user| user.name == ADMIN || is_listed(&user))
    }

    fn records(&self) -> Arc<AccessRecords> {
        self.broker.cluster().access()
    }

    /// Returns the queue of the host `/` whose name is too long to be part of its topic's. A deny rule can name that queue.
    fn hidden_queue(&self, resource: Resource<'_>) -> Option<Arc<Queue>> {
        if resource.kind != ResourceKind::Topic || !hides_queue_name(resource.name) {
            return None;
        }
        let queue = self.broker.queues().queue_of_named_topic(resource.name)?.queue;
        queue.host.is_default().then_some(queue)
    }

    fn is_anonymous(&self) -> bool {
        matches!(self.principal, Principal::Anonymous { .. })
    }

    fn is_valid(&self, records: &AccessRecords) -> bool {
        let renewed = self.renewed.read();
        let login = renewed.as_ref().unwrap_or(&self.principal);
        login.is_valid(records, || self.broker.clock().latest()) && self.is_address_allowed()
    }

    fn is_address_allowed(&self) -> bool {
        !self.is_account
            || self.principal.user().is_none_or(|user| admits_account(&self.broker, user, self.host))
    }
}

impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(limited) => f.debug_tuple("Rights").field(&limited.principal).finish(),
            None => f.write_str("Rights(everything)"),
        }
    }
}
