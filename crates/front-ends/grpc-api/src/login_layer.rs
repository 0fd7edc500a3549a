//! Layer that identifies the sender of each call, and rejects clients that have not logged in.
//!
//! A client logs in with a certificate, or with a password or token in the `authorization` header. This header is
//! checked once per connection, and again whenever it changes. Nodes call each other on a separate port. When a node
//! forwards a client's call, it includes the client's user name. Handlers find the sender's [`Rights`] in the request's
//! extensions.
//!
//! Invariant: a call on the client port is never treated as a call from a node.

use std::future::ready;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::Either;
use highwater_access::ADMIN;
use highwater_gateway::BrokerError;
use highwater_gateway::access::{Access, Login, Principal, Rights};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::forward::{FORWARDED, caller_named_in};
use highwater_listener::connection::{ConnectionInfo, Entrance};
use highwater_tls::CertificateOwner;
use highwater_types::{ErrorCode, NodeId, TimestampMs};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use tower_layer::Layer;
use tower_service::Service;

/// Path prefix of health checks, which need no login.
const HEALTH_SERVICE: &str = "/grpc.health.v1.Health/";
/// Path prefix of the calls between nodes. `highwater cluster init` also makes [`FOUNDING_CALLS`], to bootstrap a
/// cluster.
const NODES_SERVICE: &str = "/highwater.internal.v1.";
const FOUNDING_CALLS: [&str; 2] =
    ["/highwater.internal.v1.ClusterService/Identify", "/highwater.internal.v1.ClusterService/Birth"];
/// The calls that a starting node makes to join the cluster, to find the other nodes, or to ask whether its corrupt data is
/// still needed. They arrive on the client port, because the node does not know the peer port yet.
const STARTING_CALLS: [&str; 3] = [
    "/highwater.internal.v1.ClusterService/Propose",
    "/highwater.internal.v1.ClusterService/FindNodes",
    "/highwater.internal.v1.ClusterService/SpareData",
];

/// Request extension that marks a call from a starting node on the client port. Such a node can propose only one
/// metadata change: its own registration.
#[derive(Debug, Clone, Copy, Default)]
pub struct StartingNode {
    /// The node named in the certificate. `None` if the cluster has no logins.
    pub node: Option<NodeId>,
    /// Issue time of the certificate.
    pub issued_at: Option<TimestampMs>,
}

/// Identifies the sender of each call.
#[derive(Debug, Clone)]
pub(crate) struct LoginLayer {
    pub(crate) login: Login,
    /// `None` while the node is starting, because it does not know the users yet.
    pub(crate) access: Option<Access>,
}

impl<S> Layer<S> for LoginLayer {
    type Service = LoginService<S>;

    fn layer(&self, inner: S) -> LoginService<S> {
        LoginService { inner, layer: self.clone() }
    }
}

/// Service that [`LoginLayer`] wraps around the handlers.
#[derive(Clone)]
pub(crate) struct LoginService<S> {
    inner: S,
    layer: LoginLayer,
}

type Boxed<E> = Pin<Box<dyn Future<Output = Result<http::Response<tonic::body::Body>, E>> + Send>>;

impl<S, Body> Service<http::Request<Body>> for LoginService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<tonic::body::Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
    Body: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Boxed<S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(agent) = request.headers().get(http::header::USER_AGENT)
            && let Some(connection) = request.extensions().get::<ConnectionInfo>()
        {
            connection.set_client_name(agent.as_bytes());
        }
        if self.layer.login == Login::NotRequired {
            return match self.layer.admit_without_login(&mut request) {
                Ok(()) => Either::Left(self.inner.call(request)),
                Err(error) => Either::Right(Box::pin(ready(Ok(status(error).into_http())))),
            };
        }
        // Only the service that was polled is ready. Call it, and keep its clone for the next request.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);
        let layer = self.layer.clone();
        Either::Right(Box::pin(async move {
            match layer.admit(&mut request).await {
                Ok(()) => inner.call(request).await,
                Err(error) => Ok(status(error).into_http()),
            }
        }))
    }
}

impl LoginLayer {
    /// Stores the sender's rights in a request to a cluster without logins. On the client port, rejects calls between
    /// nodes unless they bootstrap a cluster or come from a starting node.
    fn admit_without_login<Body>(&self, request: &mut http::Request<Body>) -> Result<(), BrokerError> {
        let (is_for_nodes, is_marked) =
            (request.uri().path().starts_with(NODES_SERVICE), request.headers().contains_key(FORWARDED));
        let connection = request.extensions().get::<ConnectionInfo>();
        if let Some(connection) = connection {
            connection.logins.set_known();
        }
        let is_of_node = connection.is_some_and(|connection| connection.entrance == Entrance::Nodes);
        let rights = match (&self.access, connection) {
            (Some(access), Some(connection)) if connection.entrance == Entrance::Clients => {
                access.claimed_rights(request.headers().get(AUTHORIZATION), &connection.owner, connection.peer)
            }
            // If the call was forwarded, the first node has checked it. The Unix socket gives full access.
            _ => Rights::of_node(),
        };
        request.extensions_mut().insert(rights);
        if !(is_for_nodes || is_marked) || is_of_node || self.access.is_none() {
            return Ok(());
        }
        request.headers_mut().remove(FORWARDED);
        match is_for_nodes {
            true => admit_start(request, StartingNode::default()),
            false => Ok(()),
        }
    }

    /// Stores the sender's rights in the request.
    async fn admit<Body>(&self, request: &mut http::Request<Body>) -> Result<(), BrokerError> {
        let path = request.uri().path();
        if path.starts_with(HEALTH_SERVICE) {
            return Ok(());
        }
        let is_for_nodes = path.starts_with(NODES_SERVICE);
        let connection = request.extensions().get::<ConnectionInfo>().cloned();
        let owner = connection.as_ref().and_then(|connection| connection.owner.certified().cloned());
        let entrance = connection.as_ref().map_or(Entrance::Clients, |connection| connection.entrance);
        if let Some(connection) = connection.as_ref().filter(|_| entrance == Entrance::Nodes) {
            let rights = match &self.access {
                Some(access) => rights_of_node(access, connection, request.headers())?,
                None => Rights::of_node(),
            };
            request.extensions_mut().insert(rights);
            return Ok(());
        }
        request.headers_mut().remove(FORWARDED);
        if is_for_nodes {
            return match owner {
                Some(CertificateOwner::Node(node)) => {
                    let issued_at = connection.and_then(|connection| connection.owner.issued_at());
                    admit_start(request, StartingNode { node: Some(node), issued_at })
                }
                Some(CertificateOwner::User(user))
                    if user == ADMIN && FOUNDING_CALLS.contains(&request.uri().path()) =>
                {
                    Ok(())
                }
                _ => Err(only_for_nodes()),
            };
        }
        let Some(access) = &self.access else {
            return match owner {
                Some(_) => Ok(()),
                // The client might have sent a password or token, which this node cannot check yet. Return an error
                // that makes the client retry.
                None => {
                    Err(BrokerError::new(ErrorCode::Unavailable, "the node is starting, and serves nobody yet"))
                }
            };
        };
        let rights = match (request.headers().get(AUTHORIZATION), &connection) {
            _ if entrance == Entrance::AdminSocket => access.rights(Principal::LocalAdministrator, None),
            (Some(header), Some(connection)) => {
                access.log_in(header, &connection.logins, connection.peer).await?
            }
            (_, Some(connection)) => access.rights_of(&connection.owner, connection.peer),
            (_, None) => access.rights(Principal::Nobody, None),
        };
        rights.check_login()?;

        request.extensions_mut().insert(rights);
        Ok(())
    }
}

/// Returns the rights for a call on the peer port. A forwarded call has the rights of the client that sent it.
pub(crate) fn rights_of_node(
    access: &Access,
    connection: &ConnectionInfo,
    headers: &HeaderMap,
) -> Result<Rights, BrokerError> {
    // Without logins, the first node has checked a forwarded call.
    if access.login() == Login::NotRequired {
        return Ok(Rights::of_node());
    }
    // Check this for every call, because the connection of a removed node stays open for a moment.
    let (owner, issued_at) = (connection.owner.certified(), connection.owner.issued_at());
    if !matches!(owner, Some(CertificateOwner::Node(node)) if access.is_member(*node, issued_at)) {
        let message = "the node is not in the cluster, its certificate is from before its removal, or this node does \
                       not know it yet";
        return Err(BrokerError::new(ErrorCode::Unavailable, message));
    }
    caller_named_in(headers, access)
}

/// Accepts a call between nodes on the client port if it bootstraps a cluster or comes from a starting node.
fn admit_start<Body>(request: &mut http::Request<Body>, node: StartingNode) -> Result<(), BrokerError> {
    let path = request.uri().path();
    if FOUNDING_CALLS.contains(&path) {
        return Ok(());
    }
    if !STARTING_CALLS.contains(&path) {
        return Err(only_for_nodes());
    }
    request.extensions_mut().insert(node);
    Ok(())
}

pub(crate) fn only_for_nodes() -> BrokerError {
    let message = "only nodes of the cluster may call this, on the port that they have for each other";
    BrokerError::new(ErrorCode::AccessDenied, message)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_listener::connection::Connection;
    use tokio::sync::Semaphore;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn only_a_node_can_mark_a_call_as_forwarded() {
        let layer = LoginLayer { login: Login::Required, access: None };
        for entrance in [Entrance::Clients, Entrance::AdminSocket, Entrance::Nodes] {
            let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("it is free");
            let connection = Connection::new(tokio::io::duplex(1).0, slot, CancellationToken::new());
            let request = http::Request::get("/highwater.v1.LogService/Produce").header(FORWARDED, "1");
            let request = request.extension(connection.entered_by(entrance).info());
            let mut request = request.body(()).expect("a valid request");
            // Ignore the result: while a node is starting, it rejects all calls from clients.
            let _ = layer.admit(&mut request).await;
            let is_forwarded = request.headers().contains_key(FORWARDED);
            assert_eq!(is_forwarded, entrance == Entrance::Nodes, "{entrance:?}");
        }
    }
}
