//! Checks login tokens with the public keys of an identity provider, and keeps these keys up to date.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_access::{TokenError, TokenKeys, TokenRules, TokenUser};
use highwater_tls::PemSource;
use highwater_types::Clock;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::https_get;

/// Interval at which the keys are fetched from a server.
const FETCH_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Interval at which a key file is reread, the same as for certificate files.
const READ_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two attempts to get the keys, even if many tokens name unknown keys.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum time that a login waits for new keys if its token names an unknown key: for the next attempt to
/// begin, and for a slow provider to answer.
const NEW_KEYS_TIMEOUT: Duration = Duration::from_secs(6);
/// Path of the provider's metadata, defined by OpenID Connect Discovery.
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// An OpenID Connect identity provider. Tokens are accepted only if `issuer` and `audience` are set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OidcConfig {
    /// URL of the provider, exactly as in the `iss` claim of its tokens.
    pub issuer: Option<String>,
    /// Name of this cluster at the provider, as in the `aud` claim of tokens.
    pub audience: Option<String>,
    /// Token claim that contains the user's name.
    pub user_claim: String,
    /// HTTPS URL or file path of the provider's public keys. If `None`, the node asks the issuer for the URL.
    pub keys: Option<String>,
    /// Certificate authorities to trust for connections to the provider. Defaults to the system's trusted authorities.
    pub ca: Option<PemSource>,
}

impl Default for OidcConfig {
    fn default() -> Self {
        Self { issuer: None, audience: None, user_claim: "sub".to_owned(), keys: None, ca: None }
    }
}

/// The identity provider whose tokens are accepted.
pub(super) struct IdentityProvider {
    config: OidcConfig,
    pub(super) rules: TokenRules,
    clock: Arc<dyn Clock>,
    keys: watch::Sender<KnownKeys>,
    /// Wakes the task that fetches the keys.
    unknown_key: Notify,
}

#[derive(Clone, Default)]
struct KnownKeys {
    /// The latest valid key set, or `None` before the first one has been loaded.
    set: Option<Arc<TokenKeys>>,
    /// When the last completed attempt to get the keys began, and whether it has succeeded.
    last_attempt: Option<(Instant, bool)>,
}

impl IdentityProvider {
    /// Starts the task that fetches the provider's keys. Returns `None` if no provider is configured.
    pub(super) fn start(
        config: OidcConfig,
        audience_claim: String,
        clock: Arc<dyn Clock>,
        stopping: CancellationToken,
    ) -> Option<Arc<Self>> {
        let rules = TokenRules {
            issuer: config.issuer.clone()?,
            audience: config.audience.clone()?,
            audience_claim,
            user_claim: config.user_claim.clone(),
        };
        let (keys, _) = watch::channel(KnownKeys::default());
        let provider = Arc::new(Self { config, rules, clock, keys, unknown_key: Notify::new() });
        tokio::spawn(Arc::clone(&provider).keep_keys_fresh(stopping));
        Some(provider)
    }

    /// Checks a token. If its key is unknown, the provider might have just rotated its keys. In that case,
    /// waits until the current keys have been fetched, and checks the token again.
    pub(super) async fn check(&self, token: &str) -> Result<TokenUser, TokenError> {
        let mut keys = self.keys.subscribe();
        let current = keys.borrow().set.clone();
        match self.check_with(token, current) {
            Err(TokenError::UnknownKey | TokenError::NoKeys) => {}
            checked => return checked,
        }
        // An attempt that is in progress may have read the keys before the provider published this one.
        let asked_at = Instant::now();
        self.unknown_key.notify_one();
        let is_later = |known: &KnownKeys| known.last_attempt.is_some_and(|(began, _)| began >= asked_at);
        // But it may also bring the key, as the first attempt after the node's start does.
        let has_key = |known: &KnownKeys| {
            !matches!(
                self.check_with(token, known.set.clone()),
                Err(TokenError::NoKeys | TokenError::UnknownKey)
            )
        };
        // After a timeout, the keys count as outdated below.
        let _ = timeout(NEW_KEYS_TIMEOUT, keys.wait_for(|known| is_later(known) || has_key(known))).await;
        let known = keys.borrow().clone();
        let is_current = is_later(&known) && known.last_attempt.is_some_and(|(_, has_succeeded)| has_succeeded);
        match self.check_with(token, known.set) {
            Err(TokenError::UnknownKey) if !is_current => Err(TokenError::NoKeys),
            checked => checked,
        }
    }

    fn check_with(&self, token: &str, keys: Option<Arc<TokenKeys>>) -> Result<TokenUser, TokenError> {
        let keys = keys.ok_or(TokenError::NoKeys)?;
        self.rules.check(token, &keys, self.clock.latest())
    }

    /// Refreshes the keys periodically until the node stops. If an attempt fails, the current keys stay in use.
    async fn keep_keys_fresh(self: Arc<Self>, stopping: CancellationToken) {
        let refresh = async {
            let mut last_problem = None;
            loop {
                let began = Instant::now();
                let fetched = self.fetch_keys().await;
                let problem = fetched.as_ref().err().cloned();
                self.keys.send_modify(|known| {
                    known.last_attempt = Some((began, fetched.is_ok()));
                    known.set = fetched.ok().map(Arc::new).or(known.set.take());
                });
                // Log the problem once, not after every attempt.
                if let Some(problem) = problem.as_ref().filter(|_| problem != last_problem) {
                    let issuer = &self.rules.issuer;
                    tracing::warn!(
                        issuer,
                        problem,
                        "cannot get the keys that check login tokens; trying again"
                    );
                }
                last_problem = problem;
                let is_file = self.config.keys.as_ref().is_some_and(|source| !is_web(source));
                let wait = match self.keys.borrow().set.is_some() {
                    true if is_file => READ_INTERVAL,
                    true => FETCH_INTERVAL,
                    false => ATTEMPT_INTERVAL,
                };
                // Ignore a timeout: it means that the next attempt is due.
                let _ = timeout(wait, self.unknown_key.notified()).await;
                sleep(ATTEMPT_INTERVAL.saturating_sub(began.elapsed())).await;
            }
        };
        stopping.run_until_cancelled(refresh).await;
    }

    async fn fetch_keys(&self) -> Result<TokenKeys, String> {
        let source = match &self.config.keys {
            Some(source) => source.clone(),
            None => self.discover().await?,
        };
        let document = match is_web(&source) {
            true => https_get::get(&source, self.config.ca.as_ref()).await,
            false => read(source.clone()).await.map_err(|error| error.to_string()),
        };
        let keys = document.and_then(|document| TokenKeys::parse(&document));
        keys.map_err(|problem| format!("{source}: {problem}"))
    }

    /// Asks the provider for the URL of its keys.
    async fn discover(&self) -> Result<String, String> {
        let address = format!("{}{DISCOVERY_PATH}", self.rules.issuer.trim_end_matches('/'));
        let document = https_get::get(&address, self.config.ca.as_ref()).await;
        let address_of_keys = document.and_then(|document| {
            let description: Value =
                serde_json::from_slice(&document).map_err(|error| format!("not JSON: {error}"))?;
            let keys = description.get("jwks_uri").and_then(Value::as_str).map(str::to_owned);
            keys.ok_or_else(|| "the provider's description has no jwks_uri".to_owned())
        });
        address_of_keys.map_err(|problem| format!("{address}: {problem}"))
    }
}

fn is_web(source: &str) -> bool {
    source.starts_with("https://")
}

async fn read(path: String) -> io::Result<Vec<u8>> {
    spawn_blocking(|| std::fs::read(path)).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}
