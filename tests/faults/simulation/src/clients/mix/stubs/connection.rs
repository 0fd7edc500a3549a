//! A gRPC channel whose connection can be closed in the middle of its calls. Dropping a channel does not do that: it
//! waits for the calls to end.

use std::io;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use tower_service::Service;

use crate::machine::name_of;
use crate::network::{GRPC_PORT, SimNetwork};

const BUFFER_BYTES: usize = 64 << 10;

/// Connects with its first call.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) channel: Channel,
    closed: CancellationToken,
}

impl Connection {
    pub(super) fn to(node: u64, network: SimNetwork) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{}:{GRPC_PORT}", name_of(node)));
        let closed = CancellationToken::new();
        let connector = Connector { network, closed: closed.clone() };
        let channel = endpoint.expect("the address is well-formed").connect_with_connector_lazy(connector);
        Self { channel, closed }
    }

    /// Fails all calls on the channel, also later ones.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }
}

/// Gives the channel a pipe, and keeps the socket in a task that can drop it.
struct Connector {
    network: SimNetwork,
    closed: CancellationToken,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<DuplexStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let (connecting, closed) = (self.network.call(uri), self.closed.clone());
        Box::pin(async move {
            let mut socket = connecting.await?.into_inner();
            let (near, mut far) = duplex(BUFFER_BYTES);
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = closed.cancelled() => {}
                    _ = copy_bidirectional(&mut far, &mut socket) => {}
                }
            });
            Ok(TokioIo::new(near))
        })
    }
}
