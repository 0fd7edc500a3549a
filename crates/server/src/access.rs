//! Authenticates clients and authorizes their requests. Every protocol calls this module before a request
//! reaches the broker.
//!
//! ```text
//! connection ─▶ certificate, password or token ─▶ Rights ─▶ Rights::check(operation, resource) ─▶ broker
//! ```
//!
//! If the node has certificates, clients must log in. If it has none, every client may do everything that no rule
//! denies, so the node listens only on loopback addresses. The `insecure` setting lifts both restrictions.

mod https_get;
mod identity_provider;
mod login_stats;
pub(crate) mod permissions;
mod principal;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_access::{
    ADMIN, ANONYMOUS, Mechanism, Operation, Resource, ScramCredential, ScramError, ScramExchange, TokenError,
};
use highwater_broker::{AccessRecords, Broker, BrokerError};
use highwater_tls::{CertificateOwner, PeerOwner};
use highwater_types::{ErrorCode, NodeId, TimestampMs};
use http::HeaderValue;
use parking_lot::RwLock;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use crate::config::NodeConfig;
use crate::listener::connection::ConnectionInfo;
use crate::quotas::Quotas;

use identity_provider::IdentityProvider;
pub(crate) use login_stats::LoginStats;
pub(crate) use principal::{CertificateLogin, PasswordLogin, Principal};

/// Log target for failed logins, denied operations and administrative requests.
const AUDIT: &str = "highwater::audit";
/// Maximum number of concurrent password checks. Each check deliberately uses several milliseconds of CPU time
/// to slow down guessing. The limit leaves CPU time for other work.
const PASSWORD_CHECKS_MAX: usize = 2;
/// Pause after a failed login.
const FAILED_LOGIN_PAUSE: Duration = Duration::from_secs(1);
/// Maximum length of the user name in the log message about a failed login, in characters.
const USER_SHOWN_MAX: usize = 100;
/// Length of salts, nonces and `Access::secret`, in bytes.
const RANDOM_BYTES: usize = 16;

/// Whether clients must log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Login {
    Required,
    NotRequired,
}

impl Login {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        match config.tls.files().is_some() && !config.insecure {
            true => Self::Required,
            false => Self::NotRequired,
        }
    }
}

/// Access control of a node. Clones share its state.
#[derive(Clone)]
pub(crate) struct Access {
    broker: Arc<Broker>,
    login: Login,
    /// Secret for generating fake credentials for unknown users. They make a login as an unknown user
    /// indistinguishable from a login with a wrong password.
    secret: [u8; RANDOM_BYTES],
    password_checks: Arc<Semaphore>,
    /// `None` if tokens are not accepted.
    identity_provider: Option<Arc<IdentityProvider>>,
    quotas: Quotas,
    stats: Arc<LoginStats>,
}

/// The rights of one client. Clones are cheap.
#[derive(Clone, Default)]
pub(crate) struct Rights(
    /// `None` for the calls of nodes and through the Unix socket, which have full access.
    Option<Arc<Limited>>,
);

struct Limited {
    access: Access,
    principal: Principal,
    /// The last login with which the client has renewed the first one.
    renewed: RwLock<Option<Principal>>,
    host: Option<IpAddr>,
    /// Whether another node forwarded the request. That node has already logged it.
    is_forwarded: bool,
}

impl Access {
    /// Creates the access control, and starts a task that fetches the identity provider's keys. Cancelling
    /// `stopping` stops this task and ends the pauses of throttled clients.
    pub(crate) fn new(
        broker: Arc<Broker>,
        login: Login,
        config: &NodeConfig,
        stopping: CancellationToken,
    ) -> Self {
        let mut secret = [0; RANDOM_BYTES];
        broker.random().fill(&mut secret);
        let identity_provider = IdentityProvider::start(config, Arc::clone(broker.clock()), stopping.clone());
        let quotas = Quotas::new(Arc::clone(&broker), stopping);
        let password_checks = Arc::new(Semaphore::new(PASSWORD_CHECKS_MAX));
        Self { broker, login, secret, password_checks, identity_provider, quotas, stats: Arc::default() }
    }

    /// Returns whether clients must log in.
    pub(crate) fn login(&self) -> Login {
        self.login
    }

    /// Returns whether a node belongs to the cluster, and its certificate is still valid.
    pub(crate) fn is_member(&self, node: NodeId, issued_at: Option<TimestampMs>) -> bool {
        let cluster = self.broker.cluster();
        cluster.has_node(node) && cluster.check_node_certificate(node, issued_at).is_ok()
    }

    /// Returns whether the cluster might contain nodes that run an earlier version.
    pub(crate) fn may_have_released_nodes(&self) -> bool {
        self.broker.cluster().may_have_released_nodes()
    }

    /// Returns the client quotas.
    pub(crate) fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Returns the numbers of logins.
    pub(crate) fn stats(&self) -> Arc<LoginStats> {
        Arc::clone(&self.stats)
    }

    /// Returns the rights that a client gets from its certificate alone.
    pub(crate) fn rights_of(&self, owner: &PeerOwner, host: Option<SocketAddr>) -> Rights {
        let principal = match owner.certified() {
            Some(CertificateOwner::User(user)) => {
                Principal::CertifiedUser(CertificateLogin { user: user.clone(), issued_at: owner.issued_at() })
            }
            // Node certificates are accepted only on the peer port, so a stolen node key gives no access
            // as a client.
            Some(CertificateOwner::Node(_)) | None => Principal::Nobody,
        };
        self.rights(principal, host.map(|host| host.ip().to_canonical()))
    }

    /// Returns the rights of a principal that connects from `host`.
    pub(crate) fn rights(&self, principal: Principal, host: Option<IpAddr>) -> Rights {
        self.limited(principal, host, false)
    }

    /// Returns the rights of the client whose request another node has forwarded.
    pub(crate) fn forwarded_rights(&self, principal: Principal, host: Option<IpAddr>) -> Rights {
        self.limited(principal, host, true)
    }

    fn limited(&self, principal: Principal, host: Option<IpAddr>, is_forwarded: bool) -> Rights {
        let principal = match self.login {
            Login::NotRequired => Principal::Anonymous,
            Login::Required => principal,
        };
        let (access, renewed) = (self.clone(), RwLock::default());
        Rights(Some(Arc::new(Limited { access, principal, renewed, host, is_forwarded })))
    }

    /// Checks a password. This takes several milliseconds, or at least [`FAILED_LOGIN_PAUSE`] if the login
    /// fails.
    ///
    /// # Errors
    /// Returns an error if the user does not exist or the password is wrong.
    pub(crate) async fn check_password(
        &self,
        user: &str,
        password: &str,
        host: Option<IpAddr>,
    ) -> Result<PasswordLogin, BrokerError> {
        let turn = Arc::clone(&self.password_checks).acquire_owned().await;
        // Kafka's tools can set a different password for each SCRAM mechanism, so check the password against
        // the credentials of every mechanism. For an unknown user, use fake credentials, so that the check
        // takes just as long.
        let nobody = |mechanism| ScramCredential::of_nobody(mechanism, user, &self.secret);
        let credentials = Mechanism::ALL
            .map(|mechanism| self.credential(user, mechanism).unwrap_or_else(|| nobody(mechanism)));
        let password = password.to_owned();
        let check = move || {
            // Hold the permit until the check completes, even if the client disconnects earlier.
            let _turn = turn;
            credentials.into_iter().find(|credential| credential.matches(&password))
        };
        match spawn_blocking(check).await.unwrap_or_default() {
            Some(credential) => {
                self.note_login();
                Ok(PasswordLogin { user: user.to_owned(), credential })
            }
            None => {
                self.note_failed_login(user, host, &ScramError::WrongPassword).await;
                Err(wrong_password())
            }
        }
    }

    /// Returns the remaining lifetime of a login in milliseconds, or 0 if the login has no expiry time.
    pub(crate) fn remaining_ms(&self, principal: &Principal) -> i64 {
        principal.valid_until().map_or(0, |until| until.0.saturating_sub(self.broker.clock().now().0).max(1))
    }

    /// Returns whether tokens of an identity provider are accepted.
    pub(crate) fn accepts_tokens(&self) -> bool {
        self.identity_provider.is_some()
    }

    /// Checks a token issued by the identity provider.
    ///
    /// # Errors
    /// Returns an error if the token is rejected or cannot be checked.
    pub(crate) async fn check_token(
        &self,
        token: &str,
        host: Option<IpAddr>,
    ) -> Result<Principal, BrokerError> {
        let Some(provider) = &self.identity_provider else {
            let message = "this cluster accepts no login tokens: its setting oidc.issuer is missing";
            return Err(BrokerError::new(ErrorCode::Unauthenticated, message));
        };
        match provider.check(token).await {
            Ok(user) => {
                self.note_login();
                Ok(Principal::TokenUser(user))
            }
            Err(reason @ TokenError::NoKeys) => {
                Err(BrokerError::new(ErrorCode::Unavailable, reason.to_string()))
            }
            Err(reason) => {
                // An expired token usually comes from a client that has not renewed it yet. This is not an
                // attempt to guess credentials, so do not log a failed login, and respond without a delay.
                if !matches!(reason, TokenError::Expired(_)) {
                    self.note_failed_login("", host, &reason).await;
                }
                Err(BrokerError::new(ErrorCode::Unauthenticated, reason.to_string()))
            }
        }
    }

    /// Logs in a client with the password or token in its authorization header, and returns the client's rights. Checks
    /// the header only if it differs from that of the last login on this connection, or if the user's password was set
    /// again since.
    ///
    /// # Errors
    /// Returns an error if the header is malformed or the login fails.
    pub(crate) async fn log_in(
        &self,
        header: &HeaderValue,
        connection: &ConnectionInfo,
    ) -> Result<Rights, BrokerError> {
        if let Some(rights) = connection.logins.find(header) {
            return Ok(rights);
        }
        // Only one of several concurrent calls checks the header. The others wait for its result.
        let _turn = connection.logins.turn().await;
        if let Some(rights) = connection.logins.find(header) {
            return Ok(rights);
        }
        let host = connection.peer.map(|peer| peer.ip().to_canonical());
        let rights = self.rights(self.check_header(header, host).await?, host);
        connection.logins.add(header.clone(), rights.clone());
        Ok(rights)
    }

    /// Checks an authorization header: `Basic` with a user and a password, or `Bearer` with a token.
    async fn check_header(&self, header: &HeaderValue, host: Option<IpAddr>) -> Result<Principal, BrokerError> {
        let malformed = || {
            let message = "the authorization header must be 'Basic', with user and password in base64, or 'Bearer', with a token";
            BrokerError::new(ErrorCode::Unauthenticated, message)
        };
        if let Some(token) = header.as_bytes().strip_prefix(b"Bearer ") {
            let token = str::from_utf8(token.trim_ascii()).map_err(|_| malformed())?;
            return self.check_token(token, host).await;
        }
        let encoded = header.as_bytes().strip_prefix(b"Basic ").ok_or_else(malformed)?;
        let decoded =
            STANDARD.decode(encoded.trim_ascii()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let decoded = decoded.ok_or_else(malformed)?;
        let (user, password) = decoded.split_once(':').ok_or_else(malformed)?;
        self.check_password(user, password, host).await.map(Principal::PasswordUser)
    }

    /// Handles the first message of a SCRAM login.
    pub(crate) fn begin_scram(
        &self,
        mechanism: Mechanism,
        message: &[u8],
    ) -> Result<(ScramExchange, String), ScramError> {
        let mut nonce = [0; RANDOM_BYTES];
        self.broker.random().fill(&mut nonce);
        let nonce: String = nonce.iter().map(|byte| format!("{byte:02x}")).collect();
        ScramExchange::begin(mechanism, message, &nonce, &self.secret, |user| self.credential(user, mechanism))
    }

    /// Counts a successful login with a password or token.
    pub(crate) fn note_login(&self) {
        self.stats.accepted.fetch_add(1, Relaxed);
    }

    /// Logs and counts a failed login, then pauses to slow down password guessing.
    pub(crate) async fn note_failed_login(
        &self,
        user: &str,
        host: Option<IpAddr>,
        reason: &(dyn fmt::Display + Sync),
    ) {
        let user: String = user.chars().take(USER_SHOWN_MAX).collect();
        tracing::warn!(target: AUDIT, user, ?host, %reason, "a login failed");
        self.stats.rejected.fetch_add(1, Relaxed);
        tokio::time::sleep(FAILED_LOGIN_PAUSE).await;
    }

    /// Sets a user's password, for all mechanisms. If the user has the same password already, its logins stay valid.
    pub(crate) async fn set_password(&self, user: &str, password: &str) -> Result<u64, BrokerError> {
        let current = self.broker.cluster().access().users.get(user).cloned().unwrap_or_default();
        let salts = Mechanism::ALL.map(|mechanism| (mechanism, self.salt()));
        let password = password.to_owned();
        let hash = move || {
            salts.map(|(mechanism, salt)| {
                let current = current.iter().find(|credential| credential.mechanism == mechanism);
                let same = current.filter(|credential| credential.matches(&password)).cloned();
                same.unwrap_or_else(|| ScramCredential::new(mechanism, &password, salt))
            })
        };
        let hashed = spawn_blocking(hash).await;
        let hashed = hashed.map_err(|error| BrokerError::new(ErrorCode::Internal, error.to_string()))?;
        self.broker.cluster().set_user(user, hashed.to_vec()).await
    }

    fn credential(&self, user: &str, mechanism: Mechanism) -> Option<ScramCredential> {
        let records = self.broker.cluster().access();
        records.users.get(user)?.iter().find(|credential| credential.mechanism == mechanism).cloned()
    }

    fn salt(&self) -> [u8; RANDOM_BYTES] {
        let mut salt = [0; RANDOM_BYTES];
        self.broker.random().fill(&mut salt);
        salt
    }
}

impl Rights {
    /// Returns the user's name, or `None` if the client is a node or has not logged in.
    pub(crate) fn user(&self) -> Option<&str> {
        self.0.as_ref()?.principal.user()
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
    pub(crate) fn check_login(&self) -> Result<(), BrokerError> {
        let Some(limited) = &self.0 else { return Ok(()) };
        if limited.is_valid(&limited.records()) {
            return Ok(());
        }
        let renewed = limited.renewed.read();
        let (code, message) = match renewed.as_ref().unwrap_or(&limited.principal) {
            Principal::TokenUser(_) => {
                (ErrorCode::Unavailable, "the login token has expired: log in again with a new one")
            }
            Principal::PasswordUser(_) => {
                (ErrorCode::Unavailable, "the user was deleted, or its password was set again: log in again")
            }
            Principal::CertifiedUser(_) => {
                (ErrorCode::Unauthenticated, "the certificate was revoked: log in with a new one")
            }
            Principal::Nobody | Principal::Anonymous | Principal::LocalAdministrator => (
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
    pub(crate) fn renew(&self, login: Principal) -> Result<(), BrokerError> {
        let Some(limited) = self.0.as_ref().filter(|limited| !limited.is_anonymous()) else { return Ok(()) };
        if login.user() != self.user() {
            let message = "a connection cannot change its user";
            return Err(BrokerError::new(ErrorCode::Unauthenticated, message));
        }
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
    pub(crate) fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(limited) = &self.0 else { return true };
        let records = limited.records();
        match self.user() {
            Some(user) => {
                limited.is_valid(&records) && records.rules.allows(user, limited.host, operation, resource)
            }
            None => limited.is_anonymous() && records.rules.allows_anonymous(limited.host, operation, resource),
        }
    }

    /// Returns whether the client sees this topic when it lists topics. Does not log a denial, because the
    /// client did not request the topic by name.
    pub(crate) fn lists_topic(&self, name: &str) -> bool {
        self.allows(Operation::Describe, Resource::topic(name))
    }

    /// Returns whether the client sees this consumer group when it lists groups. Clients that are allowed to
    /// describe the cluster see all groups.
    pub(crate) fn lists_group(&self, name: &str) -> bool {
        self.allows(Operation::Describe, Resource::group(name)) || self.has_cluster_right(Operation::Describe)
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
        match self.user() {
            Some(user) => limited.records().rules.allows_any(user, limited.host, operation, resource),
            None => limited.is_anonymous(),
        }
    }

    /// Checks that the client is allowed to perform an operation.
    ///
    /// # Errors
    /// Returns `UNAUTHENTICATED` or `ACCESS_DENIED`, with the operation and the resource.
    pub(crate) fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), BrokerError> {
        if self.allows(operation, resource) {
            // For the whole cluster, the protocols log the name of the request, which says more.
            if operation.is_administrative() && resource != Resource::CLUSTER {
                self.log_change(&format_args!("{operation} {resource}"));
            }
            return Ok(());
        }
        Err(match operation {
            // Omit `Describe` from the message. Most other rights include it, and the user probably needs one
            // of those.
            Operation::Describe => self.denied(&resource),
            _ => self.denied(&format_args!("{operation} {resource}")),
        })
    }

    /// Like [`Rights::check`], but the error contains `shown` instead of the resource, whose name could show the client
    /// that something exists. The audit log contains the resource.
    pub(crate) fn check_hidden(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        shown: &dyn fmt::Display,
    ) -> Result<(), BrokerError> {
        self.check(operation, resource).map_err(|error| match error.code {
            ErrorCode::AccessDenied => denial(self.user(), &format_args!("{operation} {shown}")),
            _ => error,
        })
    }

    /// Checks that the client is allowed to perform an operation on all topics, without an exception.
    pub(crate) fn check_all_topics(&self, operation: Operation) -> Result<(), BrokerError> {
        let Some(limited) = &self.0 else { return Ok(()) };
        let (records, host, topics) = (limited.records(), limited.host, Resource::topic(""));
        let is_allowed = match self.user() {
            Some(user) => limited.is_valid(&records) && records.rules.allows_all(user, host, operation, topics),
            None => limited.is_anonymous() && records.rules.allows_anonymous_all(host, operation, topics),
        };
        match is_allowed {
            true => Ok(()),
            false => Err(self.denied(&format_args!("{operation} all topics"))),
        }
    }

    /// Logs that the client was denied access, and returns the error.
    pub(crate) fn denied(&self, what: &dyn fmt::Display) -> BrokerError {
        if let Err(error) = self.check_login() {
            return error;
        }
        let user = self.user().unwrap_or(ANONYMOUS);
        tracing::info!(target: AUDIT, user, host = ?self.host(), to = %what, "access denied");
        denial(self.user(), what)
    }

    /// Logs a change that the client is about to make. Without logins there is no user to hold responsible, and
    /// nothing is logged.
    pub(crate) fn log_change(&self, change: &dyn fmt::Display) {
        let Some(limited) = &self.0 else { return };
        if limited.is_forwarded || limited.is_anonymous() {
            return;
        }
        let (user, host) = (self.user().unwrap_or_default(), self.host());
        let is_local = limited.principal == Principal::LocalAdministrator;
        tracing::info!(target: AUDIT, user, ?host, is_local, %change, "administrative request");
    }

    /// Returns whether the client's requests need neither checks nor entries in the audit log: it is a node, or the
    /// cluster has no logins and no rule restricts the client.
    pub(crate) fn is_unrestricted(&self) -> bool {
        let Some(limited) = &self.0 else { return true };
        limited.is_anonymous() && !limited.records().rules.restricts_anonymous(limited.host)
    }

    /// Returns whether the client has full access.
    pub(crate) fn is_admin(&self) -> bool {
        self.user() == Some(ADMIN) || self.is_unrestricted()
    }
}

impl Limited {
    fn records(&self) -> Arc<AccessRecords> {
        self.access.broker.cluster().access()
    }

    fn is_anonymous(&self) -> bool {
        self.principal == Principal::Anonymous
    }

    fn is_valid(&self, records: &AccessRecords) -> bool {
        let renewed = self.renewed.read();
        let login = renewed.as_ref().unwrap_or(&self.principal);
        login.is_valid(records, || self.access.broker.clock().now())
    }
}

fn denial(user: Option<&str>, what: &dyn fmt::Display) -> BrokerError {
    let user = user.unwrap_or(ANONYMOUS);
    BrokerError::new(ErrorCode::AccessDenied, format!("user {user} has no right to {what}"))
}

/// Returns the error for a failed login. It does not reveal whether the user exists.
pub(crate) fn wrong_password() -> BrokerError {
    BrokerError::new(ErrorCode::Unauthenticated, "the user or the password is wrong")
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("login", &self.login).finish_non_exhaustive()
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
