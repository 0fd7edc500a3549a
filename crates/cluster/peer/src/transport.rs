//! Sends requests to peers. Implements the consensus crate's [`Transport`] and tracks the addresses of peers.

mod append_lanes;
mod connection;
mod link;
mod log_reachability;
mod pending_call;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_consensus::{Member, PeerReply, PeerRequest, Ping, Pong, Transport, TransportError};
use highwater_types::{NodeId, RaftGroupId, Random};
use parking_lot::RwLock;

use crate::dialer::Dialer;
use crate::identity::{PeerIdentity, PeerOptions};
use crate::lane::Lane;
use crate::request::{Reply, Request};
use append_lanes::AppendLanes;
use link::{Context, Link};
use log_reachability::Reachability;

/// Longer than an attempt to connect, which may have begun just before the peer came back.
const LANE_DOWN_MAX: Duration = Duration::from_secs(4);

/// Sends requests to peers. Connections are opened on first use. Dropping the transport closes them.
pub struct PeerTransport {
    context: Arc<Context>,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
}

struct Peer {
    address: Arc<str>,
    links: [Arc<Link>; Lane::ALL.len()],
    appends: AppendLanes,
}

impl PeerTransport {
    /// Creates a transport without peers.
    pub fn new(options: PeerOptions, dialer: Arc<dyn Dialer>, random: Arc<dyn Random>) -> Arc<Self> {
        let context = Arc::new(Context { options, dialer, random });
        Arc::new(Self { context, peers: RwLock::default() })
    }

    /// Sets the address of `node`, in the dialer's format. If the address changes, the connections to the
    /// previous address are closed and their pending calls fail.
    pub fn set(&self, node: NodeId, address: &str) {
        let mut peers = self.peers.write();
        if peers.get(&node).is_some_and(|peer| *peer.address == *address) {
            return;
        }
        let address: Arc<str> = address.into();
        let reachability = Arc::new(Reachability::default());
        let link = |lane| {
            let (context, address) = (Arc::clone(&self.context), Arc::clone(&address));
            Link::new(context, node, lane, address, Arc::clone(&reachability))
        };
        let links = Lane::ALL.map(link);
        if let Some(before) =
            peers.insert(node, Arc::new(Peer { address, links, appends: AppendLanes::default() }))
        {
            before.close();
        }
    }

    /// Removes `node`. Its connections are closed and their pending calls fail.
    pub fn remove(&self, node: NodeId) {
        if let Some(peer) = self.peers.write().remove(&node) {
            peer.close();
        }
    }

    /// Returns the identity of `node` if a connection to it is open.
    pub fn connected_to(&self, node: NodeId) -> Option<PeerIdentity> {
        self.peers.read().get(&node)?.links.iter().find_map(|link| link.peer())
    }

    /// A firewall may let the old connection for pings live, and block new ones. Pings must then not vouch for the
    /// node.
    fn check_lanes(&self, node: NodeId) -> Result<(), TransportError> {
        let Some(peer) = self.peers.read().get(&node).cloned() else { return Ok(()) };
        let down_for = peer.links.iter().map(Link::redial).max().unwrap_or_default();
        if down_for.min(peer.links[Lane::Liveness.index()].up_for()) < LANE_DOWN_MAX {
            return Ok(());
        }
        Err(TransportError::Unreachable {
            node,
            reason: "it answers pings, but accepts no other connection".to_owned(),
        })
    }

    async fn ask(&self, node: NodeId, request: Request, deadline: Duration) -> Result<Reply, TransportError> {
        let Some(peer) = self.peers.read().get(&node).cloned() else {
            return Err(TransportError::Unreachable { node, reason: "its address is not known".to_owned() });
        };
        let lane = Lane::of(&request);
        let append = match &request {
            Request::Replica { group, request: PeerRequest::AppendEntries(_), .. } if lane.has_entries() => {
                Some(peer.appends.begin(*group, lane))
            }
            _ => None,
        };
        peer.links[append.as_ref().map_or(lane, |append| append.lane).index()].call(request, deadline).await
    }
}

#[async_trait]
impl Transport for PeerTransport {
    async fn call(
        &self,
        to: Member,
        group: RaftGroupId,
        request: PeerRequest,
        deadline: Duration,
    ) -> Result<PeerReply, TransportError> {
        let request = Request::Replica { to: to.incarnation, group, request };
        match self.ask(to.node, request, deadline).await? {
            Reply::Replica(reply) => Ok(reply),
            Reply::Pong(_) => Err(mismatch(to.node)),
        }
    }

    async fn ping(&self, to: NodeId, ping: Ping, deadline: Duration) -> Result<Pong, TransportError> {
        match self.ask(to, Request::Ping(ping), deadline).await? {
            Reply::Pong(pong) => self.check_lanes(to).map(|()| pong),
            Reply::Replica(_) => Err(mismatch(to)),
        }
    }
}

fn mismatch(node: NodeId) -> TransportError {
    TransportError::Broken { node, reason: "its answer does not match the request".to_owned() }
}

impl Peer {
    fn close(&self) {
        self.links.iter().for_each(|link| link.close());
    }
}

impl Drop for PeerTransport {
    fn drop(&mut self) {
        self.peers.get_mut().values().for_each(|peer| peer.close());
    }
}
