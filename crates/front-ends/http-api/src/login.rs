//! Decides who has sent a request, and gives the console a cookie, so that no script has to keep a password.

use highwater_gateway::Carrier;
use highwater_gateway::access::{Login, Rights};
use highwater_listener::connection::ConnectionInfo;
use highwater_types::ErrorCode;
use http::header::{AUTHORIZATION, COOKIE, ORIGIN, SET_COOKIE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use serde_json::json;

use crate::failure::Failure;
use crate::response::{self, Response};
use crate::{HttpApi, browser_guard};

/// Beside `/v1`, so that the cookie's default path covers the API, also below the prefix of a proxy.
pub(crate) const PATH: &str = "/login";

impl HttpApi {
    /// Unlike the metrics, the API makes no exception for this machine, because a reverse proxy connects from there.
    pub(crate) async fn log_in(
        &self,
        headers: &HeaderMap,
        connection: &ConnectionInfo,
    ) -> Result<Rights, Failure> {
        let access = self.gateway.access();
        let rights = match (access.login(), headers.get(AUTHORIZATION), self.cookie(headers)) {
            (Login::Required, Some(header), _) => {
                access.log_in(header, &connection.logins, connection.peer).await?
            }
            (Login::Required, None, Some(secret)) => {
                let host = connection.peer.map(|peer| peer.ip().to_canonical());
                let rights = self.gateway.browser_logins().check(secret, host).await?;
                connection.logins.set_user(rights.user());
                rights
            }
            (Login::NotRequired, header, _) => {
                access.claimed_rights(header, &connection.owner, connection.peer)
            }
            (Login::Required, None, None) => access.rights_of(&connection.owner, connection.peer),
        };
        // A token can expire while its connection stays open. HTTP clients renew theirs after 401, not after 503.
        rights.check_login().map_err(|error| Failure::new(ErrorCode::Unauthenticated, error.message))?;
        Ok(rights)
    }

    /// For the APIs of other products, whose tools reach a node under any name, such as that of its container.
    pub(crate) async fn admit_tool(
        &self,
        headers: &HeaderMap,
        connection: &ConnectionInfo,
    ) -> Result<Rights, Failure> {
        browser_guard::check_origin(headers)?;
        if self.gateway.access().login() == Login::NotRequired && browser_guard::is_browser(headers) {
            browser_guard::check_host(headers, &self.hosts)?;
        }
        self.log_in(headers, connection).await
    }

    /// `GET` tells who is logged in, `POST` exchanges the `Authorization` header for a cookie, and `DELETE` logs out.
    pub(crate) async fn serve_login(
        &self,
        method: &Method,
        headers: &HeaderMap,
        connection: &ConnectionInfo,
    ) -> Result<Response, Failure> {
        let logins = self.gateway.browser_logins();
        let is_required = self.gateway.access().login() == Login::Required;
        let value = match (method, headers.get(AUTHORIZATION)) {
            (&Method::GET, _) => return self.describe_login(headers, connection).await,
            (&Method::POST, Some(header)) if is_required => {
                match header.to_str().unwrap_or_default().strip_prefix("Link ") {
                    Some(secret) => logins.redeem(secret).await?,
                    None => logins.issue(self.log_in(headers, connection).await?, Carrier::Cookie),
                }
            }
            (&Method::DELETE, _) => {
                // If the issuing node cannot be told, the browser must forget its secret all the same.
                let _ = logins.end(self.cookie(headers).unwrap_or_default()).await;
                "; Max-Age=0".to_owned()
            }
            _ => {
                let message = "a login is a POST with an Authorization header, to a cluster with users";
                return Err(Failure::invalid(message));
            }
        };
        let secure = if browser_has_tls(headers, connection) { "; Secure" } else { "" };
        let cookie = format!("{}{value}; HttpOnly; SameSite=Strict{secure}", self.cookie_prefix());
        let cookie = HeaderValue::try_from(cookie).map_err(|_| Failure::incomplete_response())?;
        let mut response = response::with_json("{}".into());
        response.headers_mut().insert(SET_COOKIE, cookie);
        Ok(response)
    }

    /// A browser without a login gets no error, because it needs the response to offer the right ways to log in.
    async fn describe_login(
        &self,
        headers: &HeaderMap,
        connection: &ConnectionInfo,
    ) -> Result<Response, Failure> {
        let rights = match self.log_in(headers, connection).await {
            Err(failure) if failure.status == StatusCode::UNAUTHORIZED => None,
            rights => Some(rights?),
        };
        let access = self.gateway.access();
        let login = json!({
            "is_required": access.login() == Login::Required,
            "accepts_tokens": access.accepts_tokens(),
            "user": rights.as_ref().and_then(Rights::user),
        });
        Ok(response::with_json(login.to_string().into()))
    }

    fn cookie<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let mut cookies =
            headers.get_all(COOKIE).iter().flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
        cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&self.cookie_prefix()))
    }

    /// All ports of a host share its cookies, and tunnels to several clusters end at `localhost`.
    fn cookie_prefix(&self) -> String {
        format!("highwater-{}=", self.gateway.cluster().identity().0)
    }
}

/// Prefers what the browser says, because a proxy may have ended its TLS.
fn browser_has_tls(headers: &HeaderMap, connection: &ConnectionInfo) -> bool {
    match headers.get(ORIGIN) {
        Some(origin) => origin.as_bytes().starts_with(b"https:"),
        None => connection.owner.is_encrypted(),
    }
}
