//! The HTTP listener. `/healthz` responds as long as the process is running. `/readyz` reports whether the
//! node is serving requests and, if not, why. `/metrics` returns the metrics in Prometheus text format.
//! All other paths belong to the [`HttpApi`].

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_gateway::access::{Access, Login};
use highwater_gateway::to;
use highwater_http_api::{HttpApi, is_management_path, refuse_rebound_browser};
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::{ClientConnection, serve_each};
use highwater_types::address::host_and_port;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT, WWW_AUTHENTICATE};
use http::uri::Authority;
use http::{Method, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use crate::config::NodeConfig;
use crate::metrics;

/// What a node serves also while it starts, and without the API.
const OWN_PATHS: [&str; 3] = ["/healthz", "/readyz", "/metrics"];
/// Timeout for receiving the head of a client's next request.
const HEAD_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum size of a request's head in bytes.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Content type of all responses except the metrics.
const TEXT_TYPE: &str = "text/plain; charset=utf-8";
/// Content type of the metrics. Prometheus rejects all others.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// State of the node, as reported by `/readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum Health {
    /// The node is opening its data and starting its partitions.
    #[default]
    Starting,
    /// The node is shutting down.
    Stopping,
    /// Startup is waiting for other nodes or for an operator. Contains the reason and instructions.
    Waiting(String),
    /// The node serves reads and writes.
    Ready,
    /// The node serves only reads. Contains the reason.
    ReadOnly(String),
}

/// Renders the metrics of a started node. The argument specifies whether the node is ready.
type MetricsSource = Arc<OnceLock<Box<dyn Fn(bool) -> BoxFuture<'static, String> + Send + Sync>>>;

/// The current [`Health`] and the source of the metrics. Clones share both.
#[derive(Clone, Default)]
pub(crate) struct Readiness {
    health: Arc<Mutex<Health>>,
    metrics_source: MetricsSource,
    access: Arc<OnceLock<Access>>,
}

impl Readiness {
    /// Changes the health, unless the node is stopping.
    pub(crate) fn set(&self, health: Health) {
        let mut current = self.health.lock();
        if *current != Health::Stopping {
            *current = health;
        }
    }

    /// Sets the source of the metrics. Before this call, `/metrics` returns only process metrics.
    pub(crate) fn set_metrics(
        &self,
        metrics_source: impl Fn(bool) -> BoxFuture<'static, String> + Send + Sync + 'static,
    ) {
        // Ignore the result: a node starts only once, so the source cannot have been set before.
        let _ = self.metrics_source.set(Box::new(metrics_source));
    }

    /// Sets the access control. It decides which clients can see the metrics and the reason why the node is not
    /// ready. Until it is set, only clients on this machine can see them.
    pub(crate) fn set_access(&self, access: Access) {
        // Ignore the result: the access control is set only once, when the node starts.
        let _ = self.access.set(access);
    }

    /// Returns the text of `/metrics`.
    pub(crate) async fn metrics_source(&self) -> String {
        match self.metrics_source.get() {
            Some(metrics_source) => metrics_source(self.is_ready()).await,
            None => metrics::of_process(),
        }
    }

    /// Returns whether the node serves reads and writes.
    pub(crate) fn is_ready(&self) -> bool {
        *self.health.lock() == Health::Ready
    }

    fn health(&self) -> Health {
        self.health.lock().clone()
    }
}

/// What the connections to the HTTP port share.
pub(crate) struct HttpPort {
    readiness: Readiness,
    login: Login,
    /// `None` if the API is switched off, and empty while the node starts.
    api: Option<OnceLock<Arc<HttpApi>>>,
    hosts: Vec<String>,
}

impl HttpPort {
    pub(crate) fn new(config: &NodeConfig, readiness: Readiness) -> Arc<Self> {
        let (api, hosts) = (config.http_api.then(OnceLock::new), config.http_hosts.clone());
        Arc::new(Self { readiness, login: config.login(), api, hosts })
    }

    pub(crate) fn set_api(&self, api: Arc<HttpApi>) {
        if let Some(place) = &self.api {
            place.get_or_init(|| api);
        }
    }

    /// Serves connections until `stopping` is cancelled. Requests in progress are completed.
    pub(crate) async fn serve(
        self: Arc<Self>,
        incoming: highwater_listener::Incoming,
        stopping: CancellationToken,
    ) {
        let serve = |connection| serve_connection(connection, Arc::clone(&self), stopping.clone());
        serve_each(incoming, stopping.clone(), serve).await;
    }

    async fn route(self: Arc<Self>, request: Request<Incoming>, client: ConnectionInfo) -> Response<Body> {
        if let Some(agent) = request.headers().get(USER_AGENT) {
            client.set_client_name(agent.as_bytes());
        }
        // `amqp.allow_plaintext_passwords` lets such a client connect, but only for RabbitMQ's tools.
        let is_remote = client.peer.is_some_and(|peer| !peer.ip().to_canonical().is_loopback());
        if self.login == Login::Required
            && is_remote
            && !client.owner.is_encrypted()
            && !is_management_path(request.uri().path())
        {
            let mut refusal =
                Response::new(Body::new("without TLS, this port serves only /api: use https\n".to_owned()));
            *refusal.status_mut() = StatusCode::FORBIDDEN;
            return refusal;
        }
        if HttpApi::serves(request.uri().path()) {
            return match self.api.as_ref().map(OnceLock::get) {
                Some(Some(api)) => Arc::clone(api).respond(request.map(Body::new), client).await,
                Some(None) => HttpApi::starting(request.uri().path()),
                None => HttpApi::disabled(request.uri().path()),
            };
        }
        if !OWN_PATHS.contains(&request.uri().path()) {
            return HttpApi::unknown_path();
        }
        // The metrics name the topics. Only nodes with the API check the host, so that other configurations keep working.
        let needs_no_login = self.login == Login::NotRequired || !client.owner.is_encrypted();
        let guards_names = self.api.is_some() && needs_no_login;
        if guards_names && let Some(refusal) = refuse_rebound_browser(request.headers(), &self.hosts) {
            return match request.uri().path() {
                "/metrics" => refusal,
                _ => respond(&request, &self.readiness, false).await.map(Body::new),
            };
        }
        let sees_all =
            self.login == Login::NotRequired || may_see_all(&request, &self.readiness, &client).await;
        respond(&request, &self.readiness, sees_all).await.map(Body::new)
    }
}

/// Returns the address of the console, if it is on.
pub(crate) fn console_url(config: &NodeConfig, listening: SocketAddr) -> Option<Arc<str>> {
    // This machine needs no TLS, which spares its browser the cluster's authority.
    let is_local = listening.ip().is_loopback();
    let scheme = if is_local || config.tls.certificate.is_none() { "http" } else { "https" };
    let advertised = config.advertised_grpc.as_deref().filter(|_| !is_local).and_then(host_and_port);
    let host = advertised.map(|(host, _)| host).or(listening.ip().is_unspecified().then_some("localhost"));
    let address = host.map_or_else(|| listening.to_string(), |host| format!("{host}:{}", listening.port()));
    config.http_api.then(|| format!("{scheme}://{address}/").into())
}

async fn serve_connection(connection: ClientConnection, port: Arc<HttpPort>, stopping: CancellationToken) {
    let client = connection.info();
    let answer = service_fn(move |request| {
        // Health checks need no login, so a client is known from its first request.
        client.logins.set_known();
        Arc::clone(&port).route(request, client.clone()).map(Ok::<_, Infallible>)
    });
    let serving = http1::Builder::new()
        // The library would otherwise copy a response, and release its memory reservation before it is sent.
        .writev(true)
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_DEADLINE)
        .max_buf_size(HEAD_BYTES_MAX)
        // By default, the HTTP library takes the `Date` header from the system clock, which might differ from
        // the node's clock.
        .auto_date_header(false)
        .serve_connection(TokioIo::new(connection), answer);
    let mut serving = std::pin::pin!(serving);
    let served = tokio::select! {
        served = &mut serving => served,
        () = stopping.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "an HTTP connection ended with an error");
    }
}

/// Returns whether a request comes from a program on this machine. A reverse proxy connects from there too, but adds one
/// of these headers, passes a foreign host on, or speaks HTTP/1.0, as nginx does by default.
fn is_from_this_machine(request: &Request<Incoming>, client: &ConnectionInfo) -> bool {
    let is_loopback = |address: IpAddr| address.to_canonical().is_loopback();
    let is_forwarding = |name: &str| {
        name.starts_with("x-forwarded-") || name.ends_with("-ip") || ["forwarded", "via"].contains(&name)
    };
    let is_own_host = |host: &HeaderValue| {
        Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
            let host = authority.host();
            host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(is_loopback)
        })
    };
    client.peer.is_none_or(|peer| is_loopback(peer.ip()))
        && request.version() != Version::HTTP_10
        && request.headers().get(HOST).is_none_or(is_own_host)
        && !request.headers().keys().any(|name| is_forwarding(name.as_str()))
}

/// Returns whether a client is allowed to see the metrics and the reason why the node is not ready. Programs on
/// this machine are always allowed if they send no credentials. All others need the right to describe the
/// cluster.
async fn may_see_all(request: &Request<Incoming>, readiness: &Readiness, client: &ConnectionInfo) -> bool {
    let header = request.headers().get(AUTHORIZATION);
    if header.is_none() && is_from_this_machine(request, client) {
        return true;
    }
    let Some(access) = readiness.access.get() else { return false };
    let rights = match header {
        None => access.rights_of(&client.owner, client.peer),
        Some(header) => match access.log_in(header, &client.logins, client.peer).await {
            Ok(rights) => rights,
            Err(_) => return false,
        },
    };
    rights.may(to::DescribeCluster, "metrics")
}

/// Responds to a request. If `sees_all` is false, the response contains neither metrics nor the reason why the
/// node is not ready.
async fn respond(request: &Request<Incoming>, readiness: &Readiness, sees_all: bool) -> Response<String> {
    let path = request.uri().path();
    let (status, text) = match (path, sees_all) {
        ("/metrics", false) => {
            let reason = "the metrics are for users with the right to describe the cluster; log in with a password or a certificate\n";
            (StatusCode::UNAUTHORIZED, reason.to_owned())
        }
        (_, true) => answer(request.method(), path, readiness).await,
        (_, false) => {
            let (status, text) = answer(request.method(), path, readiness).await;
            (status, if status == StatusCode::SERVICE_UNAVAILABLE { "not ready\n".to_owned() } else { text })
        }
    };
    let body = if request.method() == Method::HEAD { String::new() } else { text };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"highwater\""));
    }
    let kind = if request.uri().path() == "/metrics" { METRICS_TYPE } else { TEXT_TYPE };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

async fn answer(method: &Method, path: &str, readiness: &Readiness) -> (StatusCode, String) {
    let (status, text) = match path {
        _ if !matches!(*method, Method::GET | Method::HEAD) => {
            (StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n".to_owned())
        }
        "/healthz" => (StatusCode::OK, "ok\n".to_owned()),
        "/readyz" => match readiness.health() {
            Health::Ready => (StatusCode::OK, "ready\n".to_owned()),
            Health::Starting => {
                let reason = "starting: the node opens its data and starts its partitions\n";
                (StatusCode::SERVICE_UNAVAILABLE, reason.to_owned())
            }
            Health::Stopping => {
                (StatusCode::SERVICE_UNAVAILABLE, "stopping: the node was told to end\n".to_owned())
            }
            Health::Waiting(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
            Health::ReadOnly(reason) => {
                (StatusCode::SERVICE_UNAVAILABLE, format!("degraded, for reading only: {reason}\n"))
            }
        },
        "/metrics" => (StatusCode::OK, readiness.metrics_source().await),
        _ => unreachable!("{path} is not among OWN_PATHS"),
    };
    (status, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_is_alive_before_it_is_ready() {
        let readiness = Readiness::default();
        let status = async |path| answer(&Method::GET, path, &readiness).await.0;
        assert_eq!(status("/healthz").await, StatusCode::OK);
        assert_eq!(status("/readyz").await, StatusCode::SERVICE_UNAVAILABLE);
        readiness.set(Health::Ready);
        assert_eq!(status("/readyz").await, StatusCode::OK);
        let (scraped, of_process) = answer(&Method::GET, "/metrics", &readiness).await;
        assert_eq!(scraped, StatusCode::OK);
        assert!(of_process.contains("\nhighwater_ready 0\n"), "{of_process}");
        readiness.set_metrics(|_| std::future::ready("highwater_scrub_rounds_total 3\n".to_owned()).boxed());
        assert!(answer(&Method::GET, "/metrics", &readiness).await.1.contains("rounds_total 3"));
        readiness.set(Health::ReadOnly("the journal is damaged".to_owned()));
        let (degraded, why) = answer(&Method::GET, "/readyz", &readiness).await;
        assert_eq!(degraded, StatusCode::SERVICE_UNAVAILABLE);
        assert!(why.contains("the journal is damaged"), "{why}");
        assert_eq!(status("/healthz").await, StatusCode::OK);
        assert_eq!(answer(&Method::POST, "/healthz", &readiness).await.0, StatusCode::METHOD_NOT_ALLOWED);
    }
}
