//! Authenticates clients.
//!
//! ```text
//! connection ─▶ certificate, password or token ─▶ Principal ─▶ Rights ─▶ Session
//! ```
//!
//! If the node has certificates, clients must log in. If it has none, every client may do everything that no rule
//! denies, so the node listens only on loopback addresses. The `insecure` setting lifts both restrictions.

mod authorization;
mod certified_users;
mod https_get;
mod identity_provider;
mod login_stats;
pub mod logins;
mod principal;
mod proven_password;
pub(crate) mod required_rights;
mod rights;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use highwater_access::{
    Account, Affiliation, GUEST, Mechanism, Permission, ScramCredential, ScramError, ScramExchange, TokenError,
    groups_in_token,
};
use highwater_broker::{Broker, BrokerError};
use highwater_tls::{NodeTls, PeerOwner};
use highwater_types::dynamic_settings::GROUPS_CLAIM;
use highwater_types::{ErrorCode, NodeId, TimestampMs, parallelism};
use http::HeaderValue;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use self::authorization::Authorization;
use self::certified_users::CertifiedUsers;
use self::identity_provider::IdentityProvider;
use self::logins::Logins;
use self::principal::Credential;
use self::proven_password::ProvenPassword;
use crate::quotas::Quotas;

pub use self::identity_provider::OidcConfig;
pub use self::login_stats::LoginStats;
pub use self::principal::{CertificateLogin, PasswordLogin, Principal};
pub use self::rights::{HostPermissions, Rights};

/// Log target for failed logins, denied operations and administrative requests.
pub const AUDIT: &str = "highwater::audit";
/// Maximum number of concurrent password checks. Each check deliberately uses several milliseconds of CPU time
/// to slow down guessing. The limit leaves CPU time for other work.
const PASSWORD_CHECKS_MAX: usize = 2;
/// Pause after a failed login.
const FAILED_LOGIN_PAUSE: Duration = Duration::from_secs(1);
/// Maximum length of the user name in the log message about a failed login, in characters.
const USER_SHOWN_MAX: usize = 100;
/// Length of salts, nonces and `Access::secret`, in bytes.
pub(crate) const RANDOM_BYTES: usize = 16;

/// Whether clients must log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Login {
    /// The node has certificates.
    Required,
    /// Every client counts as the anonymous user. If it logs in anyway, the deny rules of its user apply too.
    NotRequired,
}

/// Access control of a node. Clones share its state.
#[derive(Clone)]
pub struct Access {
    broker: Arc<Broker>,
    login: Login,
    /// Secret for generating fake credentials for unknown users. They make a login as an unknown user
    /// indistinguishable from a login with a wrong password.
    secret: [u8; RANDOM_BYTES],
    password_checks: Arc<Semaphore>,
    /// `None` if tokens are not accepted.
    identity_provider: Option<Arc<IdentityProvider>>,
    certified_users: Arc<CertifiedUsers>,
    /// The node's own certificates, if it has any.
    tls: Option<NodeTls>,
    quotas: Quotas,
    stats: Arc<LoginStats>,
}

impl Access {
    /// Creates the access control, and starts a task that fetches the identity provider's keys. Cancelling
    /// `stopping` stops this task and ends the pauses of throttled clients.
    pub fn new(
        broker: Arc<Broker>,
        login: Login,
        oidc: OidcConfig,
        audience_claim: String,
        stopping: CancellationToken,
    ) -> Self {
        let mut secret = [0; RANDOM_BYTES];
        broker.random().fill(&mut secret);
        let identity_provider =
            IdentityProvider::start(oidc, audience_claim, Arc::clone(broker.clock()), stopping.clone());
        let quotas = Quotas::new(Arc::clone(&broker), stopping);
        let password_checks = Arc::new(Semaphore::new(parallelism::scaled(PASSWORD_CHECKS_MAX)));
        let certified_users = Arc::<CertifiedUsers>::default();
        let reported = Arc::clone(&certified_users);
        broker.admin().set_shared_users(move |rules| reported.shared(rules));
        Self {
            broker,
            login,
            secret,
            password_checks,
            identity_provider,
            certified_users,
            tls: None,
            quotas,
            stats: Arc::default(),
        }
    }

    /// Returns whether clients must log in.
    pub fn login(&self) -> Login {
        self.login
    }

    /// Returns whether a node belongs to the cluster, and its certificate is still valid.
    pub fn is_member(&self, node: NodeId, issued_at: Option<TimestampMs>) -> bool {
        let cluster = self.broker.cluster();
        cluster.has_node(node) && cluster.check_node_certificate(node, issued_at).is_ok()
    }

    /// Returns the client quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Returns the numbers of logins.
    pub fn stats(&self) -> Arc<LoginStats> {
        Arc::clone(&self.stats)
    }

    /// Tells the node's certificates, whose subject says which common names are those of the cluster's users.
    #[must_use]
    pub fn with_tls(self, tls: Option<NodeTls>) -> Self {
        Self { tls, ..self }
    }

    /// Returns the certificates of the cluster's authorities in PEM format, or nothing on a node without TLS.
    pub fn authorities(&self) -> String {
        self.tls.as_ref().map(NodeTls::authorities).unwrap_or_default()
    }

    /// Returns the rights that a client gets from its certificate alone.
    pub fn rights_of(&self, owner: &PeerOwner, host: Option<SocketAddr>) -> Rights {
        let rules = || self.broker.cluster().subject_mapping();
        let node_subject = || self.tls.as_ref().map(NodeTls::subject).unwrap_or_default();
        let user =
            owner.map_to_user(|subject| self.certified_users.user_of(subject, &node_subject(), &rules()));
        let principal = match (user, owner.subject(), owner.issued_at()) {
            (Some(user), Some(subject), Some(issued_at)) => Principal::CertifiedUser(CertificateLogin {
                user: user.to_owned(),
                subject: Arc::clone(subject),
                issued_at,
            }),
            // Node certificates are accepted only on the peer port, so a stolen node key gives no access
            // as a client.
            _ => Principal::Nobody,
        };
        self.rights(principal, host.map(|host| host.ip().to_canonical()))
    }

    /// Returns the rights of a gRPC or HTTP client without checking its authorization header. A node that requires no
    /// login serves the client even if the header is wrong.
    pub fn claimed_rights(
        &self,
        header: Option<&HeaderValue>,
        owner: &PeerOwner,
        peer: Option<SocketAddr>,
    ) -> Rights {
        let claimed = match header.and_then(Authorization::parse) {
            Some(Authorization::Password { user, .. }) => Some(user),
            Some(Authorization::Token(token)) => self.user_claimed_by(token),
            None => return self.rights_of(owner, peer),
        };
        self.rights(Principal::Anonymous { claimed }, peer.map(|peer| peer.ip().to_canonical()))
    }

    /// Returns the user that a token names, without checking the token.
    pub fn user_claimed_by(&self, token: &str) -> Option<String> {
        self.identity_provider.as_ref()?.rules.claimed_user(token)
    }

    /// Returns the rights of a principal that connects from `host`.
    pub fn rights(&self, principal: Principal, host: Option<IpAddr>) -> Rights {
        self.limited(principal, host, false)
    }

    /// Returns the rights of the client whose request another node has forwarded.
    pub fn forwarded_rights(&self, principal: Principal, host: Option<IpAddr>) -> Rights {
        self.limited(principal, host, true)
    }

    fn limited(&self, principal: Principal, host: Option<IpAddr>, is_forwarded: bool) -> Rights {
        let principal = match self.login {
            Login::NotRequired => Principal::Anonymous { claimed: principal.claimed_user().map(str::to_owned) },
            Login::Required if matches!(principal, Principal::Anonymous { .. }) => Principal::Nobody,
            Login::Required => principal,
        };
        Rights::limited(Arc::clone(&self.broker), principal, host, is_forwarded)
    }

    /// Checks a password. This takes several milliseconds, or at least `FAILED_LOGIN_PAUSE` if the login
    /// fails.
    ///
    /// # Errors
    /// Returns an error if the user does not exist or the password is wrong.
    pub async fn check_password(
        &self,
        user: &str,
        password: &str,
        host: Option<IpAddr>,
    ) -> Result<PasswordLogin, BrokerError> {
        let turn = Arc::clone(&self.password_checks).acquire_owned().await;
        let (records, account) = (self.broker.cluster().access(), Account::stored_name(user));
        let proven =
            records.account_password(account).and_then(|stored| ProvenPassword::new(password, &stored.hash));
        // Both the cluster's `admin` and an account log in with that name. The account must not lock the other out.
        let scram = if proven.is_none() || records.users.contains_key(user) {
            self.matching_credential(user, password, turn).await
        } else {
            drop(turn);
            None
        };
        let (stored_name, credential) = match (scram, proven) {
            (Some(credential), _) => (user, Credential::Scram(credential)),
            (None, Some(proven)) if admits_account(&self.broker, account, host) => {
                (account, Credential::Hash(proven))
            }
            (None, Some(_)) => {
                let reason =
                    "this user can log in from another machine only with amqp.remote.guest.enable=true";
                self.note_failed_login(user, host, &reason).await;
                return Err(wrong_password());
            }
            (None, None) => {
                self.note_failed_login(user, host, &ScramError::WrongPassword).await;
                return Err(wrong_password());
            }
        };
        self.note_login();
        Ok(PasswordLogin { user: stored_name.to_owned(), is_renamed: stored_name != user, credential })
    }

    async fn matching_credential(
        &self,
        user: &str,
        password: &str,
        turn: Result<OwnedSemaphorePermit, AcquireError>,
    ) -> Option<ScramCredential> {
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
        spawn_blocking(check).await.unwrap_or_default()
    }

    /// Returns the remaining lifetime of a login in milliseconds, or 0 if the login has no expiry time.
    pub fn remaining_ms(&self, principal: &Principal) -> i64 {
        principal.valid_until().map_or(0, |until| until.0.saturating_sub(self.broker.clock().latest().0).max(1))
    }

    /// Returns whether tokens of an identity provider are accepted.
    pub fn accepts_tokens(&self) -> bool {
        self.identity_provider.is_some()
    }

    /// Checks a token issued by the identity provider.
    ///
    /// # Errors
    /// Returns an error if the token is rejected or cannot be checked.
    pub async fn check_token(&self, token: &str, host: Option<IpAddr>) -> Result<Principal, BrokerError> {
        let Some(provider) = &self.identity_provider else {
            let message = "this cluster accepts no login tokens: its setting oidc.issuer is missing";
            return Err(BrokerError::new(ErrorCode::Unauthenticated, message));
        };
        match provider.check(token).await {
            Ok(user) => {
                let groups = self.groups_in(token)?;
                self.note_login();
                Ok(Principal::TokenUser(user, Affiliation { subject: None, groups }))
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

    /// Refuses a token with unknown groups if its user could thereby escape a deny rule.
    fn groups_in(&self, token: &str) -> Result<Vec<String>, BrokerError> {
        let cluster = self.broker.cluster();
        if let Some(groups) = groups_in_token(token, cluster.settings().of_cluster(GROUPS_CLAIM)) {
            return Ok(groups);
        }
        if cluster.access().rules.iter().any(|rule| rule.permission == Permission::Deny && rule.user.is_group())
        {
            let message = "the issuer has left the user's groups out of the login token, or they are no list of names, and a \
                           deny rule names a group: let it list the names of the groups that are assigned to this application";
            return Err(BrokerError::new(ErrorCode::Unauthenticated, message));
        }
        Ok(Vec::new())
    }

    /// Logs in a client with the password or token in its authorization header, and returns the client's rights. Checks
    /// the header only if it differs from that of the last login on this connection, or if the user's password was set
    /// again since.
    ///
    /// # Errors
    /// Returns an error if the header is malformed or the login fails.
    pub async fn log_in(
        &self,
        header: &HeaderValue,
        logins: &Logins,
        peer: Option<SocketAddr>,
    ) -> Result<Rights, BrokerError> {
        if let Some(rights) = logins.find(header) {
            return Ok(rights);
        }
        // Only one of several concurrent calls checks the header. The others wait for its result.
        let _turn = logins.turn().await;
        if let Some(rights) = logins.find(header) {
            return Ok(rights);
        }
        let host = peer.map(|peer| peer.ip().to_canonical());
        let rights = self.rights(self.check_header(header, host).await?, host);
        logins.add(header.clone(), rights.clone());
        Ok(rights)
    }

    /// Checks an authorization header: `Basic` with a user and a password, or `Bearer` with a token.
    async fn check_header(&self, header: &HeaderValue, host: Option<IpAddr>) -> Result<Principal, BrokerError> {
        let malformed = || {
            let message = "the authorization header must be 'Basic', with user and password in base64, or 'Bearer', with a token";
            BrokerError::new(ErrorCode::Unauthenticated, message)
        };
        match Authorization::parse(header).ok_or_else(malformed)? {
            Authorization::Token(token) => self.check_token(token, host).await,
            Authorization::Password { user, password } => {
                self.check_password(&user, &password, host).await.map(Principal::PasswordUser)
            }
        }
    }

    /// Handles the first message of a SCRAM login.
    pub fn begin_scram(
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
    pub fn note_login(&self) {
        self.stats.accepted.fetch_add(1, Relaxed);
    }

    /// Logs and counts a failed login, then pauses to slow down password guessing.
    pub async fn note_failed_login(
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

    fn credential(&self, user: &str, mechanism: Mechanism) -> Option<ScramCredential> {
        let records = self.broker.cluster().access();
        // A SCRAM exchange does not know the client's address.
        let of_account =
            records.account_password(user).filter(|_| user != GUEST).map(|password| &password.scram);
        records
            .users
            .get(user)
            .or(of_account)?
            .iter()
            .find(|credential| credential.mechanism == mechanism)
            .cloned()
    }
}

/// Returns whether the password of an account works from an address.
fn admits_account(broker: &Broker, user: &str, host: Option<IpAddr>) -> bool {
    Account::may_log_in_from(user, host) || broker.cluster().settings().allows_remote_guest()
}

/// Returns the error for a failed login. It does not reveal whether the user exists.
pub fn wrong_password() -> BrokerError {
    BrokerError::new(ErrorCode::Unauthenticated, "the user or the password is wrong")
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("login", &self.login).finish_non_exhaustive()
    }
}
