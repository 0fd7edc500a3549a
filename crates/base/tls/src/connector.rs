//! Opens TLS connections for gRPC channels.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tower_service::Service;

use crate::client::ClientTls;
use crate::node::{Application, NodeTls};
use crate::node_dial::{NodeConnection, open};
use crate::server_stream::PlainClients;

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Connects to the host and port of a URI. Pass it to `tonic::transport::Endpoint::connect_with_connector_lazy`.
#[derive(Debug, Clone)]
pub struct TlsConnector {
    identity: Identity,
}

#[derive(Debug, Clone)]
enum Identity {
    Client(ClientTls),
    Node {
        tls: NodeTls,
        /// Whether to connect without TLS to a node that does not use it.
        plain: PlainClients,
    },
}

impl TlsConnector {
    /// Creates a connector for a client of the cluster.
    pub fn of_client(tls: ClientTls) -> Self {
        Self { identity: Identity::Client(tls) }
    }

    /// Creates a connector for a node. If `plain` is [`PlainClients::Allowed`], it connects without TLS to nodes that
    /// do not use it.
    pub fn of_node(tls: NodeTls, plain: PlainClients) -> Self {
        Self { identity: Identity::Node { tls, plain } }
    }

    async fn connect(self, uri: Uri) -> io::Result<TokioIo<Box<dyn Stream>>> {
        let address = uri.authority().filter(|authority| authority.port().is_some());
        let address = address.ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("'{uri}' has no host and port"))
        })?;
        let stream: Box<dyn Stream> = match &self.identity {
            Identity::Client(tls) => {
                Box::new(tls.connect(open(address.as_str()).await?, address.host()).await?)
            }
            Identity::Node { tls, plain } => {
                match tls.dial(address.as_str(), Application::Grpc, *plain).await? {
                    NodeConnection::Encrypted(stream) => stream,
                    NodeConnection::Plain(stream) => Box::new(stream),
                }
            }
        };
        Ok(TokioIo::new(stream))
    }
}

impl Service<Uri> for TlsConnector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().connect(uri))
    }
}
