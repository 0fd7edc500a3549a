//! The peer port, to which the other nodes connect. It serves two protocols: Raft replication, and gRPC for all
//! other calls between nodes.
//!
//! ```text
//! accept ─▶ TLS handshake ─▶ whose certificate? ─▶ which protocol? ─┬─▶ the thread that sends heartbeats
//!                                                                  └─▶ the runtime that serves clients
//! ```
//!
//! With TLS, the two ends agree on the protocol during the handshake. Without TLS, the first byte identifies the
//! protocol: HTTP/2 begins with `PRI`, Raft replication with `HWPR`.
//!
//! Invariant: connections from outside the cluster cannot delay heartbeats. All steps up to the protocol check
//! therefore run on a separate thread.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use highwater_listener::connection::ClientStream;
use highwater_peer::CertifiedStream;
use highwater_tls::{Application, CertificateOwner};
use highwater_types::limits;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::runtime;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Listener;
use crate::node::Members;

/// Time limit for receiving the first byte of a connection.
const FIRST_BYTE_DEADLINE: Duration = Duration::from_secs(10);
/// First byte of HTTP/2.
const HTTP2_FIRST_BYTE: u8 = b'P';
/// Maximum number of connections per protocol that can wait to be served. Raft connections wait, for example,
/// while the node is starting. A new coordinator gets the connections for all waiting consumers at once.
const ARRIVALS_MAX: usize = limits::FORWARD_CONNECTIONS_MAX;

/// A Raft connection from another node.
pub(crate) type NodeStream = CertifiedStream<BufReader<Box<dyn ClientStream>>>;

/// The connections that other nodes open.
pub(crate) struct PeerPort {
    /// Raft connections.
    pub(crate) replication: BoxStream<'static, io::Result<NodeStream>>,
    /// Connections for gRPC calls.
    pub(crate) calls: Listener,
    /// Closes the port when it is dropped.
    pub(crate) open: DropGuard,
}

impl PeerPort {
    /// Starts accepting connections, on a separate thread if `own_thread` is set.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be created.
    pub(crate) fn open(listener: Listener, members: Arc<Members>, own_thread: bool) -> io::Result<Self> {
        let address = listener.address();
        let ((replication, for_replication), (calls, for_calls)) =
            (mpsc::channel(ARRIVALS_MAX), mpsc::channel(ARRIVALS_MAX));
        let closed = CancellationToken::new();
        let open = closed.clone().drop_guard();
        let accepting = accept(listener, Arc::new(ProtocolDispatcher { members, replication, calls }), closed);
        if own_thread {
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            thread::Builder::new().name("peer-port".to_owned()).spawn(move || runtime.block_on(accepting))?;
        } else {
            tokio::spawn(accepting);
        }
        Ok(Self { replication: replicating(for_replication), calls: calling(address, for_calls), open })
    }
}

fn replicating(arrivals: mpsc::Receiver<NodeStream>) -> BoxStream<'static, io::Result<NodeStream>> {
    let moved = |mut stream: NodeStream| stream.io.move_to_this_runtime().map(|()| stream);
    ReceiverStream::new(arrivals).map(moved).boxed()
}

fn calling(address: SocketAddr, arrivals: mpsc::Receiver<BufReader<Box<dyn ClientStream>>>) -> Listener {
    let moved = |mut stream: BufReader<Box<dyn ClientStream>>| stream.move_to_this_runtime().map(|()| stream);
    Listener::new(address, ReceiverStream::new(arrivals).map(moved))
}

/// Accepts connections until the port is closed.
async fn accept(listener: Listener, dispatcher: Arc<ProtocolDispatcher>, closed: CancellationToken) {
    // The incoming stream of a simulated network can end. Keep running, because some connections might still be in
    // their handshake.
    let mut incoming = listener.incoming().chain(stream::pending());
    let (mut opening, mut by_age) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
    loop {
        tokio::select! {
            biased;
            () = closed.cancelled() => return,
            Some(_) = opening.join_next() => {
                // A handle keeps the memory of its task.
                while by_age.pop_front_if(|oldest| oldest.is_finished()).is_some() {}
            }
            Some(accepted) = incoming.next() => {
                // The listener has already logged the error.
                let Ok(io) = accepted else { continue };
                make_room(&mut by_age);
                by_age.push_back(opening.spawn(Arc::clone(&dispatcher).sort(io)));
            }
        }
    }
}

/// Closes the oldest connection if too many are still in their handshake. Nodes complete the handshake within
/// milliseconds, so the oldest one is unlikely to come from a node.
fn make_room(by_age: &mut VecDeque<AbortHandle>) {
    if by_age.len() < limits::PEER_HANDSHAKES_MAX {
        return;
    }
    by_age.retain(|opening| !opening.is_finished());
    if by_age.len() >= limits::PEER_HANDSHAKES_MAX
        && let Some(oldest) = by_age.pop_front()
    {
        tracing::debug!("closing the oldest of too many connections without a TLS handshake");
        oldest.abort();
    }
}

/// Passes each connection on to the runtime that serves its protocol.
struct ProtocolDispatcher {
    members: Arc<Members>,
    replication: mpsc::Sender<NodeStream>,
    calls: mpsc::Sender<BufReader<Box<dyn ClientStream>>>,
}

impl ProtocolDispatcher {
    async fn sort(self: Arc<Self>, mut io: Box<dyn ClientStream>) {
        // The TLS stream has already logged the reason for the failure.
        if poll_fn(|context| io.poll_open(context)).await.is_err() {
            return;
        }
        let node = match io.owner().certified() {
            Some(CertificateOwner::Node(node)) => Some(*node),
            Some(CertificateOwner::User(user)) => {
                tracing::warn!(client = ?io.peer(), user, "rejected a connection to the peer port: its certificate belongs to a user, not to a node");
                return;
            }
            None if io.owner().is_encrypted() => {
                tracing::warn!(client = ?io.peer(), "rejected a connection to the peer port: its certificate does not name a node");
                return;
            }
            // Reached only if the listener also accepts connections without TLS.
            None => None,
        };
        let issued_at = io.owner().issued_at();
        let is_outsider = match node {
            Some(node) => !self.members.may_include(node, issued_at).await,
            None => false,
        };
        // The buffer holds only the first byte, so later reads bypass it.
        let mut io = BufReader::with_capacity(1, io);
        let is_call = match io.protocol() {
            Some(protocol) => protocol == Application::Grpc,
            None => match timeout(FIRST_BYTE_DEADLINE, io.fill_buf()).await {
                Ok(Ok([first])) => *first == HTTP2_FIRST_BYTE,
                _ => return,
            },
        };
        let client = io.peer();
        let is_passed_on = match (is_call, is_outsider) {
            (true, true) => {
                tracing::warn!(
                    ?client,
                    ?node,
                    "closing the connection of a node that is not in the cluster, or whose certificate is from before its \
                     removal"
                );
                return;
            }
            (true, false) => self.calls.try_send(io).is_ok(),
            // Pass on the connection even if the node is not in the cluster. The Raft handshake then tells the node why
            // it is rejected.
            (false, _) => self.replication.try_send(CertifiedStream { io, node, is_outsider }).is_ok(),
        };
        if !is_passed_on {
            tracing::debug!(?client, "closing the connection of a node, because too many wait to be served");
        }
    }
}
