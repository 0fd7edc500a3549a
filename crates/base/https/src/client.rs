//! Sends requests, directly or through a proxy, and keeps their connections for the next ones.

use std::sync::Arc;
use std::time::Duration;

use highwater_tls::WebTrust;
use http::header::{PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Request, Response, StatusCode};
use hyper::body::{Body, Incoming};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use crate::connector::Connector;
use crate::error::root_cause;
use crate::proxies::Route;
use crate::{BoxError, HttpsError, Proxies};

/// Covers only the handshake of TCP, with two lost packets.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// S3 closes a connection after about 20 seconds without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The firewalls of several providers refuse requests without a user agent.
const PRODUCT: &str = concat!("highwater/", env!("CARGO_PKG_VERSION"));

/// A client for `https` and `http` addresses, whose requests have bodies of type `B`. Clones share the connections.
#[derive(Debug, Clone)]
pub struct HttpsClient<B> {
    connections: Client<HttpsConnector<Connector>, B>,
    proxies: Arc<Proxies>,
}

impl<B> HttpsClient<B>
where
    B: Body + Send + Unpin + 'static,
    B::Data: Send,
    B::Error: Into<BoxError>,
{
    /// `trust` also verifies a proxy whose own address has `https`.
    pub fn new(trust: WebTrust, proxies: Proxies) -> Self {
        let tls = Arc::new(trust.client_config());
        let proxies = Arc::new(proxies);
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let to_proxy = HttpsConnector::from((tcp.clone(), Arc::clone(&tls)));
        let connector = Connector { tcp, to_proxy, proxies: Arc::clone(&proxies) };
        let connections = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(HttpsConnector::from((connector, tls)));
        Self { connections, proxies }
    }

    /// Returns when the head of the response has arrived, however long that takes. Follows no redirect. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the server has not answered. Its status is not checked.
    pub async fn send(&self, mut request: Request<B>) -> Result<Response<Incoming>, HttpsError> {
        let route = self.proxies.route(request.uri());
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(PRODUCT));
        // In a tunnel, this header would reach the server.
        if let Route::Forward(proxy) = route
            && let Some(login) = &proxy.login
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login.clone());
        }
        let cause = match self.connections.request(request).await {
            // The proxy's error page may repeat the login.
            Ok(response) if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                response.status().to_string()
            }
            Ok(response) => return Ok(response),
            Err(error) => root_cause(&error),
        };
        Err(match route {
            Route::Direct => HttpsError::Connection { cause },
            Route::Tunnel(proxy) | Route::Forward(proxy) => {
                HttpsError::Proxy { cause, proxy: proxy.address.clone() }
            }
        })
    }
}
