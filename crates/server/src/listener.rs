//! Accepts connections of any protocol and sets their socket options.

pub(crate) mod admin_socket;
pub(crate) mod peer_port;
pub(crate) mod removed_nodes;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};
use highwater_listener::connection::{ClientStream, Connection};
use highwater_listener::connection_limit::{Slots, limited};
use highwater_storage::disk::{Disk as _, RealDisk};
use highwater_system::os::accept_ipv4_too;
use highwater_tls::{Application, NodeTls, PlainClients};
use highwater_types::limits;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_util::sync::CancellationToken;

use crate::config::NodeConfig;
use crate::error::StartError;
use crate::node::environment::NodeData;

/// Pause after a failed accept. Without it, a persistent error such as too many open files would cause a busy
/// loop. The loop would take CPU time from connections that are about to close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A source of connections: a TCP port or a network provided by the caller.
pub struct Listener {
    address: SocketAddr,
    incoming: BoxStream<'static, io::Result<Box<dyn ClientStream>>>,
    /// Second listener of the same protocol: for Kafka's clients outside the cluster's network, or for RabbitMQ's tools.
    pub(crate) external: Option<Box<Self>>,
}

impl Listener {
    /// Creates a listener that accepts the connections from `incoming`. Clients reach it at `address`. An error
    /// in `incoming` affects only one connection. When `incoming` ends, the listener stops.
    pub fn new<IO: ClientStream>(
        address: SocketAddr,
        incoming: impl Stream<Item = io::Result<IO>> + Send + 'static,
    ) -> Self {
        let incoming = incoming.map(|accepted| accepted.map(|io| Box::new(io) as Box<dyn ClientStream>));
        Self { address, incoming: incoming.boxed(), external: None }
    }

    /// Adds TLS to the listener's connections. `plain` determines whether clients without TLS are accepted as
    /// well.
    #[must_use]
    pub fn secured(self, tls: NodeTls, application: Application, plain: PlainClients) -> Self {
        let incoming = self.incoming.map(move |accepted| {
            accepted.map(|io| {
                let address = io.peer();
                Box::new(tls.accept(io, address, application, plain)) as Box<dyn ClientStream>
            })
        });
        Self { address: self.address, incoming: incoming.boxed(), external: self.external }
    }

    /// Listens on a TCP port. With port 0, the system chooses a port.
    ///
    /// # Errors
    /// Returns an error if the operating system does not allow listening on the address. Also returns an
    /// error if other machines can reach the address and `is_protected` is not set.
    pub async fn bind(name: &'static str, address: SocketAddr, is_protected: bool) -> Result<Self, StartError> {
        if !address.ip().is_loopback() && !is_protected {
            return Err(StartError::NotLoopback { listener: name, address });
        }
        let refused = |source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => StartError::PortInUse { listener: name, address },
            _ => StartError::Bind { listener: name, address, source },
        };
        let listener = listen(address).map_err(refused)?;
        let bound = listener.local_addr().map_err(refused)?;
        Ok(Self::new(bound, accepted(listener)))
    }

    /// Returns the address at which clients reach the listener.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the accepted connections.
    pub(crate) fn incoming(self) -> BoxStream<'static, io::Result<Box<dyn ClientStream>>> {
        self.incoming
    }

    /// Returns the accepted connections, up to the maximum number. See [`limited`].
    pub(crate) fn limited(
        self,
        slots: Slots,
        cut: CancellationToken,
    ) -> impl Stream<Item = io::Result<Connection<Box<dyn ClientStream>>>> + Send {
        limited(self.incoming, slots, cut)
    }
}

/// Takes the longest backlog that the system allows, because all clients of a failed node arrive at once.
fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address.ip() {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => match TcpSocket::new_v6() {
            Ok(socket) => accept_ipv4_too(socket.as_fd()).map(|()| socket)?,
            // `[::]` stands for all addresses, also where the kernel has no IPv6.
            Err(_) => return listen(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port())),
        },
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(u16::MAX.into())
}

/// Returns an endless stream of connections accepted on a TCP port.
fn accepted(listener: TcpListener) -> impl Stream<Item = io::Result<TcpStream>> + Send {
    stream::unfold(listener, |listener| async move {
        let accepted = match listener.accept().await {
            Ok((stream, _)) => stream.set_nodelay(true).map(|()| stream),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                Err(error)
            }
        };
        Some((accepted, listener))
    })
}

/// Returns the maximum number of connections per listener. This is the configured number, or less if the
/// process's open file limit is too low.
pub(crate) fn connections_max(config: &NodeConfig, data: &NodeData) -> usize {
    let files_max = match data {
        NodeData::Directory => RealDisk::new(config.data.clone()).open_files_max(),
        NodeData::Disk(disk) => disk.open_files_max(),
    };
    let possible = (files_max / limits::OPEN_FILES_PER_CONNECTION).max(1);
    if possible < config.connections_max {
        tracing::info!(
            open_files_max = files_max,
            connections_max = possible,
            configured = config.connections_max,
            "the limit of open files allows fewer connections per listener than configured; raise it \
             (ulimit -n, or LimitNOFILE of the service) if you need more"
        );
    }
    possible.min(config.connections_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_is_not_loopback_is_refused_unless_told_so() {
        let address = SocketAddr::from(([0, 0, 0, 0], 0));
        let refused = Listener::bind("gRPC", address, false).await.map(|_| ()).expect_err("not loopback");
        assert!(matches!(refused, StartError::NotLoopback { .. }), "{refused}");
        Listener::bind("gRPC", address, true).await.expect("told so");
    }

    #[tokio::test]
    async fn a_port_in_use_is_named() {
        let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
        let first = Listener::bind("gRPC", loopback, false).await.expect("a free port");
        let address = first.address();
        let error = Listener::bind("gRPC", address, false).await.map(|_| ()).expect_err("taken");
        assert!(matches!(error, StartError::PortInUse { .. }), "{error}");
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}
