//! Two nodes for tests: a client with a transport, and a server with fake replicas. They communicate over TCP
//! or over in-memory streams that tests can freeze, cut and record.
// Each test file uses only some of these helpers. Like tests, the helpers may panic.
#![allow(unreachable_pub)]

pub mod messages;
pub mod network;
pub mod receiver;

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{Member, PeerReply, PeerRequest, Transport as _, TransportError};
use highwater_peer::{
    Admission, AdmitAll, Dialer, PeerIdentity, PeerLimits, PeerOptions, PeerTransport, serve,
};
use highwater_types::{ClusterId, Incarnation, NodeId, ProcessEpoch, RaftGroupId, SystemRandom};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use network::MemoryNetwork;
use receiver::Receiver;

/// The node that sends requests.
pub const CLIENT: NodeId = NodeId(1);
pub const SERVER: NodeId = NodeId(2);
/// Deadline that is long enough for every call that is expected to succeed.
pub const PATIENCE: Duration = Duration::from_secs(30);

pub fn identity(node: NodeId) -> PeerIdentity {
    PeerIdentity {
        recovered_lsn: None,
        cluster: ClusterId(Uuid::from_u128(1)),
        node,
        incarnation: Incarnation(node.0 * 100),
        process: ProcessEpoch(7),
    }
}

pub fn member(node: NodeId) -> Member {
    identity(node).member()
}

pub fn transport(dialer: Arc<dyn Dialer>, limits: PeerLimits) -> Arc<PeerTransport> {
    transport_as(identity(CLIENT), dialer, limits, Arc::new(AdmitAll))
}

pub fn transport_as(
    identity: PeerIdentity,
    dialer: Arc<dyn Dialer>,
    limits: PeerLimits,
    admission: Arc<dyn Admission>,
) -> Arc<PeerTransport> {
    PeerTransport::new(PeerOptions { identity, admission, limits }, dialer, Arc::new(SystemRandom))
}

/// A running server. Stops on drop.
pub struct Served {
    pub shutdown: CancellationToken,
    pub task: JoinHandle<()>,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

/// Starts a server on an in-memory network.
pub fn served(network: &MemoryNetwork, receiver: &Arc<Receiver>, limits: PeerLimits) -> Served {
    let options = PeerOptions { identity: identity(SERVER), admission: Arc::new(AdmitAll), limits };
    served_as(network, receiver, options)
}

pub fn served_as(network: &MemoryNetwork, receiver: &Arc<Receiver>, options: PeerOptions) -> Served {
    let (incoming, shutdown) = (network.listen(), CancellationToken::new());
    let receive = Arc::clone(receiver);
    let token = shutdown.clone();
    let task = tokio::spawn(async move { serve(incoming, receive, options, None, token).await });
    Served { shutdown, task }
}

/// Two connected nodes.
pub struct Pair {
    pub network: Arc<MemoryNetwork>,
    pub receiver: Arc<Receiver>,
    pub transport: Arc<PeerTransport>,
    pub served: Served,
}

impl Pair {
    pub fn new() -> Self {
        Self::with(PeerLimits::default(), Receiver::default())
    }

    pub fn with(limits: PeerLimits, receiver: Receiver) -> Self {
        let (network, receiver) = (MemoryNetwork::new(), Arc::new(receiver));
        let served = served(&network, &receiver, limits);
        let transport = transport(Arc::clone(&network) as Arc<dyn Dialer>, limits);
        transport.set(SERVER, "memory");
        Self { network, receiver, transport, served }
    }

    /// Sends a request with a long deadline.
    pub async fn call(&self, group: RaftGroupId, request: PeerRequest) -> Result<PeerReply, TransportError> {
        self.transport.call(member(SERVER), group, request, PATIENCE).await
    }
}
