//! The logins of browsers, which keep a random secret instead of a password.
//!
//! A secret names the node that has issued it, and only that node knows it. Other nodes ask there, so a load balancer
//! needs no affinity, and logging out takes effect everywhere. A login ends when its node stops, and whenever the
//! password, token or certificate that it came from stops being valid.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use highwater_access::{Affiliation, TokenUser};
use highwater_broker::{Broker, BrokerError};
use highwater_proto::internal::v1::{LoginUse, UseBrowserLoginRequest, UseBrowserLoginResponse};
use highwater_types::{ErrorCode, NodeId, TimestampMs};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::access::{Access, Principal, Rights};
use crate::forward::{Forwarding, Within};
use crate::leader_calls::Effect;

/// A working day.
const COOKIE_LIFETIME: Duration = Duration::from_secs(8 * 60 * 60);
/// Enough to copy a link to another machine. It stays in the terminal for much longer.
const LINK_LIFETIME: Duration = Duration::from_secs(5 * 60);
/// A request has its rights for this long after the check, which covers the longest wait of the HTTP API.
const REQUEST_LIFETIME_MS: i64 = 90_000;
/// A further login ends the user's oldest one, so nobody can fill the memory or log others out.
const LOGINS_PER_USER_MAX: usize = 100;

/// Issues and checks the secrets of browsers.
#[derive(Clone, Copy)]
pub struct BrowserLogins<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) access: &'a Access,
    pub(crate) forwarding: &'a Forwarding,
    pub(crate) issued: &'a IssuedLogins,
}

/// Where a secret is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Carrier {
    /// It logs requests in.
    Cookie,
    /// It can only be exchanged for a cookie, once.
    Link,
}

/// By their secrets.
pub(crate) type IssuedLogins = Mutex<HashMap<String, IssuedLogin>>;

#[derive(Clone)]
pub(crate) struct IssuedLogin {
    rights: Rights,
    carrier: Carrier,
    issued_at: Instant,
}

impl<'a> BrowserLogins<'a> {
    /// Returns a new secret for a client that has logged in.
    pub fn issue(self, rights: Rights, carrier: Carrier) -> String {
        assert!(rights.user().is_some(), "only a user has a login");
        let mut random = [0; 24];
        self.broker.random().fill(&mut random);
        let secret = format!("{}.{}", self.broker.cluster().identity().1, URL_SAFE_NO_PAD.encode(random));
        let mut issued = self.issued.lock();
        issued.retain(|_, login| !login.has_expired());
        let of_user = issued.iter().filter(|(_, login)| login.rights.user() == rights.user());
        if of_user.clone().count() >= LOGINS_PER_USER_MAX
            && let Some(oldest) =
                of_user.min_by_key(|(_, login)| login.issued_at).map(|(secret, _)| secret.clone())
        {
            issued.remove(&oldest);
        }
        issued.insert(secret.clone(), IssuedLogin { rights, carrier, issued_at: Instant::now() });
        secret
    }

    /// Returns the rights for one request with a cookie.
    pub async fn check(self, secret: &str, host: Option<IpAddr>) -> Result<Rights, BrokerError> {
        let UseBrowserLoginResponse { user, is_account, subject, groups, .. } =
            self.use_at_issuer(secret, LoginUse::Unspecified).await?;
        let valid_until = TimestampMs(self.broker.clock().latest().0 + REQUEST_LIFETIME_MS);
        let rights = self.access.rights(
            Principal::TokenUser(TokenUser { user, valid_until }, Affiliation { subject, groups }),
            host,
        );
        Ok(if is_account { rights.of_account() } else { rights })
    }

    /// Exchanges the secret of a link for that of a cookie.
    pub async fn redeem(self, secret: &str) -> Result<String, BrokerError> {
        Ok(self.use_at_issuer(secret, LoginUse::Redeem).await?.secret)
    }

    /// Logs a browser out.
    pub async fn end(self, secret: &str) -> Result<(), BrokerError> {
        self.use_at_issuer(secret, LoginUse::End).await.map(drop)
    }

    /// Uses a login of this node.
    ///
    /// # Errors
    /// Returns `UNAUTHENTICATED` if it is unknown or has ended.
    pub fn use_here(self, request: UseBrowserLoginRequest) -> Result<UseBrowserLoginResponse, BrokerError> {
        let (purpose, secret) = (request.purpose(), request.secret);
        let (found, carrier) = match purpose {
            LoginUse::Unspecified => (self.issued.lock().get(&secret).cloned(), Carrier::Cookie),
            LoginUse::End => (self.issued.lock().remove(&secret), Carrier::Cookie),
            LoginUse::Redeem => (self.issued.lock().remove(&secret), Carrier::Link),
        };
        let is_valid = |login: &IssuedLogin| {
            login.carrier == carrier && !login.has_expired() && login.rights.check_login().is_ok()
        };
        let rights = found.filter(is_valid).ok_or_else(|| ended(purpose))?.rights;
        let user = rights.user().expect("only a user has a login").to_owned();
        let (is_account, Affiliation { subject, groups }) = (rights.is_account(), rights.affiliation());
        let secret = if carrier == Carrier::Link { self.issue(rights, Carrier::Cookie) } else { secret };
        Ok(UseBrowserLoginResponse { user, secret, is_account, subject, groups })
    }

    fn use_at_issuer(
        self,
        secret: &str,
        purpose: LoginUse,
    ) -> BoxFuture<'a, Result<UseBrowserLoginResponse, BrokerError>> {
        let issuer = secret.split_once('.').and_then(|(node, _)| node.parse().ok());
        let issuer = issuer.and_then(|node| self.broker.cluster().reachable_node(NodeId(node)));
        let request = UseBrowserLoginRequest { secret: secret.to_owned(), purpose: purpose.into() };
        Box::pin(async move {
            // If the issuer is gone, this node does not know the secret, and the user logs in again.
            let Some(issuer) = issuer else { return self.use_here(request) };
            self.forwarding.call(&issuer, Effect::Read, request, Within::work(Duration::from_secs(1))).await
        })
    }
}

impl IssuedLogin {
    fn has_expired(&self) -> bool {
        self.issued_at.elapsed() >= if self.carrier == Carrier::Link { LINK_LIFETIME } else { COOKIE_LIFETIME }
    }
}

fn ended(purpose: LoginUse) -> BrokerError {
    let message = match purpose {
        LoginUse::Redeem => "this link was used or has expired: `highwater console` prints a new one",
        LoginUse::Unspecified | LoginUse::End => "the login has ended: log in again",
    };
    BrokerError::new(ErrorCode::Unauthenticated, message)
}
