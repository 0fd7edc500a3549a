//! The front end for RabbitMQ's management API, below `/api`.
//!
//! ```text
//! http-api ─▶ routes ─▶ call ─┬─▶ objects, bindings ───────────────────▶ management
//! (login, body)               ├─▶ queues, exchanges, connections, … ───▶ monitor
//!                             └─▶ publish, get ────────────────────────▶ a queue session
//! ```
//!
//! This crate only translates. Many tools read a missing number as 0, so it never leaves out a count that is unknown at
//! the moment: the request fails instead.

mod bindings;
mod call;
mod connections;
mod definitions;
mod exchanges;
mod get;
mod health;
mod hosts;
mod listing;
mod nodes;
mod objects;
mod overview;
mod properties;
mod publish;
mod query;
mod queues;
mod reply;
mod routes;
mod totals;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_gateway::Session;
use highwater_management::Management;
use highwater_monitor::Monitor;
use highwater_queues::QueueEngine;
use highwater_types::{Clock, TimestampMs};
use http::{Method, Request, Response};

use self::call::Call;
use self::query::Query;
use self::reply::{Outcome, Reply};

/// The management API of a running node. It has no task while nobody uses it.
pub struct ManagementApi {
    /// Lists and changes the objects.
    pub management: Management,
    /// Publishes and takes messages.
    pub engine: QueueEngine,
    /// Counts across the cluster.
    pub monitor: Arc<Monitor>,
    /// The node's wall clock.
    pub clock: Arc<dyn Clock>,
    /// The node's addresses, each with RabbitMQ's name of its protocol.
    pub listeners: Vec<(&'static str, SocketAddr)>,
    /// Returns `None` if the node has no certificate.
    pub certificate_expiry: Box<dyn Fn() -> Option<TimestampMs> + Send + Sync>,
    /// Returns whether the AMQP port has no room for another client.
    pub is_at_connection_limit: Box<dyn Fn() -> bool + Send + Sync>,
    /// Agrees with `/readyz`.
    pub is_ready: Box<dyn Fn() -> bool + Send + Sync>,
}

impl ManagementApi {
    /// Executes the request of a client that has logged in. The response has JSON or no body. If the future is dropped,
    /// a change may or may not take effect.
    pub fn respond(
        self: Arc<Self>,
        request: Request<Bytes>,
        session: Session,
    ) -> BoxFuture<'static, Response<String>> {
        Box::pin(async move {
            let is_lookup = !matches!(*request.method(), Method::PUT | Method::POST);
            match self.execute(request, session).await {
                Err(reply) if is_lookup => reply.if_missing(Reply::not_found()).into_response(),
                Ok(reply) | Err(reply) => reply.into_response(),
            }
        })
    }

    async fn execute(self: Arc<Self>, request: Request<Bytes>, session: Session) -> Outcome {
        let (route, variables) = routes::find(request.method().as_str(), request.uri().path())?;
        session.rights().require_role(route.role)?;
        let query = Query::parse(request.uri().query().unwrap_or_default())?;
        let management = self.management.session(session.clone());
        (route.handler)(&Call { api: self, session, management, request, variables, query }).await
    }
}

/// For fuzzing: parses a request, whose body is empty or a message to publish, and returns whether it is valid.
pub fn is_well_formed(method: &str, target: &str, body: &[u8]) -> bool {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let body = definitions::file_in_form(body).unwrap_or(body);
    routes::find(method, path).is_ok()
        && Query::parse(query).is_ok_and(|query| query.page().is_ok())
        && (body.is_empty() || call::parse_body(body).is_ok_and(|body| publish::content(&body).is_ok()))
}
