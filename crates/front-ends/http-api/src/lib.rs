//! The front end for HTTP and JSON: the API below `/v1`, Confluent's API for schemas, and the files of the console.
//!
//! ```text
//! request ─▶ browser_guard ─▶ login ─┬─▶ routes ─▶ binding ─┬─────────────────────▶ caller ─▶ the gRPC services
//!                                    │                      └─▶ records, queues ──▶
//!                                    ├─▶ rabbitmq ─▶ the management API
//!                                    └─▶ confluent ───────────────────────────────▶
//! ```
//!
//! This crate never checks a right and never counts a quota. It calls the node's own gRPC services, or the session
//! behind them, with the client's rights, so both APIs allow, limit and log the same things.

mod binding;
mod browser_guard;
mod caller;
mod cluster;
mod confluent;
mod console;
mod content;
mod failure;
mod groups;
mod large_request;
mod login;
mod openapi;
mod queues;
mod rabbitmq;
mod record_list;
mod records;
mod repeated_names;
mod request_body;
mod response;
mod routes;
mod schema;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_gateway::Gateway;
use highwater_gateway::access::Login;
use highwater_gateway::compute::Effort;
use highwater_listener::Budgets;
use highwater_listener::connection::ConnectionInfo;
use highwater_readers::Readers;
use highwater_registry::Registry;
use highwater_types::ErrorCode;
use http::header::WWW_AUTHENTICATE;
use http::{Method, Request};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

pub use self::binding::is_well_formed;
pub use self::browser_guard::refuse_rebound_browser;
use self::caller::Caller;
pub use self::caller::{Services, Tracker};
use self::confluent::Refusal;
use self::failure::Failure;
pub use self::rabbitmq::{ManagementHandler, is_management_path};
pub use self::records::finds_field;
pub use self::response::Response;

/// The HTTP API of a running node.
pub struct HttpApi {
    gateway: Gateway,
    readers: Readers,
    registry: Registry,
    services: Services,
    management: ManagementHandler,
    tracker: Tracker,
    budgets: Budgets,
    /// Names by which clients may reach a node without logins.
    hosts: Vec<String>,
    held: queues::HeldMessages,
    held_bytes_max: usize,
    searches: Arc<Semaphore>,
    stopping: CancellationToken,
}

impl HttpApi {
    /// Creates the API, which has no task and no timer while nobody uses it. Cancelling `stopping` ends its streams.
    #[expect(clippy::too_many_arguments, reason = "there is one caller, and each argument has its own type")]
    pub fn new(
        gateway: Gateway,
        readers: Readers,
        registry: Registry,
        services: Services,
        management: ManagementHandler,
        tracker: Tracker,
        budgets: Budgets,
        held_bytes_max: usize,
        hosts: Vec<String>,
        stopping: CancellationToken,
    ) -> Arc<Self> {
        let searches = Arc::new(Semaphore::new(records::SEARCH_THREADS_MAX));
        Arc::new(Self {
            gateway,
            readers,
            registry,
            services,
            management,
            tracker,
            budgets,
            hosts,
            held: queues::HeldMessages::default(),
            held_bytes_max,
            searches,
            stopping,
        })
    }

    /// Returns whether a path belongs to one of the APIs or the console.
    pub fn serves(path: &str) -> bool {
        ["/", "/v1", login::PATH].contains(&path)
            || path.starts_with("/v1/")
            || path.starts_with("/console/")
            || confluent::serves(path)
            || is_management_path(path)
    }

    /// Returns the response of a node whose API is switched off.
    pub fn disabled(path: &str) -> Response {
        let message =
            "the console and the HTTP API are off on this node: start it with the setting http.api = true";
        Self::refuse(path, Failure::not_found(message))
    }

    /// Returns the response of a node whose API does not exist yet.
    pub fn starting(path: &str) -> Response {
        let message = "the node is starting: /readyz tells what it waits for";
        Self::refuse(path, Failure::new(ErrorCode::Unavailable, message))
    }

    /// Returns the response for a path that nothing serves. Confluent's serializers try paths such as `/associations`,
    /// and go on only after a 404 in the shape of their registry.
    pub fn unknown_path() -> Response {
        let message =
            "no such path: there is /healthz, /readyz, /metrics, /subjects, /api/overview and /v1/openapi.json";
        Refusal::from(Failure::not_found(message)).into_response()
    }

    fn refuse(path: &str, failure: Failure) -> Response {
        if is_management_path(path) {
            rabbitmq::refusal(failure)
        } else if confluent::serves(path) {
            Refusal::from(failure).into_response()
        } else {
            failure.into_response()
        }
    }

    /// Executes a request. If the future is dropped, a change may or may not take effect.
    pub fn respond(
        self: Arc<Self>,
        request: Request<Body>,
        connection: ConnectionInfo,
    ) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let is_of_script = request.headers().contains_key("x-requested-with");
            let mut response = if confluent::serves(request.uri().path()) {
                confluent::respond(self, request, connection).await
            } else if is_management_path(request.uri().path()) {
                rabbitmq::execute(self, request, connection).await.unwrap_or_else(rabbitmq::refusal)
            } else {
                self.execute(request, connection).await.unwrap_or_else(Failure::into_response)
            };
            if is_of_script {
                // The browser would ask for a password itself, and keep it after the user has logged out.
                response.headers_mut().remove(WWW_AUTHENTICATE);
            }
            response
        })
    }

    async fn execute(
        self: Arc<Self>,
        request: Request<Body>,
        connection: ConnectionInfo,
    ) -> Result<Response, Failure> {
        let (head, body) = request.into_parts();
        if matches!(head.method, Method::GET | Method::HEAD)
            && let Some(file) = console::file(head.uri.path())
        {
            return Ok(file);
        }
        browser_guard::check_origin(&head.headers)?;
        if self.gateway.access().login() == Login::NotRequired {
            browser_guard::check_host(&head.headers, &self.hosts)?;
        }
        if head.uri.path() == openapi::PATH && matches!(head.method, Method::GET | Method::HEAD) {
            return Ok(response::with_json(openapi::document()));
        }
        if head.uri.path() == login::PATH {
            return self.serve_login(&head.method, &head.headers, &connection).await;
        }
        let rights = self.log_in(&head.headers, &connection).await?;
        let route = routes::find(&head.method, head.uri.path())?;
        let (body, memory) = request_body::receive(body, &self.budgets).await?;
        let last_event_id =
            head.headers.get("last-event-id").map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
        let caller = Caller { api: self, rights, connection, last_event_id };
        if body.len() > schema::SMALL_BYTES_MAX {
            return Box::pin(large_request::execute(route, head.uri, body, memory, caller)).await;
        }
        let message = binding::bind(route, &head.uri, body)?;
        // The call reserves its own memory from the same budget.
        drop(memory);
        route.execute(caller, message, Effort::Short).await
    }
}
