//! Three nodes in simulated time, for scenarios that wait for elections, leases or deadlines between nodes.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use highwater_server::NodeConfig;
use highwater_storage::disk::{Disk as _, SimDisk};
use highwater_types::{Clock as _, NodeId, Random, TimestampMs};
use tokio::time::Instant;

use super::memory_network::MemoryNetwork;
use super::simulated::{Running, Simulated, seeded};
use super::until_healthy_at;

/// What outlasts the nodes: their disks, their network and their clock.
pub(crate) struct SimulatedCluster {
    pub(crate) disks: [SimDisk; 3],
    network: MemoryNetwork,
    began: Instant,
    random: Arc<dyn Random>,
    change: fn(NodeConfig) -> NodeConfig,
}

impl SimulatedCluster {
    /// Node 1 bootstraps the cluster, and the others join it. On return, any one of them may fail.
    pub(crate) async fn start() -> (Self, Vec<Simulated>) {
        Self::start_with(|config| config).await
    }

    /// Like [`Self::start`], with a change to each node's configuration.
    pub(crate) async fn start_with(change: fn(NodeConfig) -> NodeConfig) -> (Self, Vec<Simulated>) {
        let disks = [1, 2, 3].map(SimDisk::new);
        let cluster =
            Self { disks, network: MemoryNetwork::default(), began: Instant::now(), random: seeded(1), change };
        let mut nodes = Vec::new();
        for id in 1..=3 {
            nodes.push(cluster.start_node(id).await);
        }
        until_healthy_at(nodes[0].admin(), 3).await;
        (cluster, nodes)
    }

    /// Starts a node with the disk and the addresses of its id.
    pub(crate) async fn start_node(&self, id: u8) -> Simulated {
        self.start_node_on(id, self.disk(id)).await
    }

    /// Like [`Self::start_node`], also for a further node.
    pub(crate) async fn start_node_on(&self, id: u8, disk: &SimDisk) -> Simulated {
        let own = |first: SocketAddr| SocketAddr::new(machine(id), first.port());
        let change = |first: NodeConfig| NodeConfig {
            node: NodeId(id.into()),
            grpc: own(first.grpc),
            peer: own(first.peer),
            seeds: if id == 1 { Vec::new() } else { vec![first.grpc.to_string()] },
            ..(self.change)(first.clone())
        };
        let clock = Arc::new(Running(self.began));
        let network = self.network.seen_from(machine(id));
        Box::pin(Simulated::start_on(network, disk, Arc::clone(&self.random), clock, change)).await
    }

    pub(crate) fn disk(&self, id: u8) -> &SimDisk {
        &self.disks[usize::from(id - 1)]
    }

    pub(crate) fn now(&self) -> TimestampMs {
        Running(self.began).now()
    }

    /// Returns the size of the segments on a node's disk, whether or not its logs still list them.
    pub(crate) fn segment_bytes(&self, id: u8) -> u64 {
        let disk = self.disk(id);
        let segments = disk.files().into_iter().filter(|file| file.ends_with(".log"));
        segments.map(|file| disk.open(Path::new(&file)).and_then(|file| file.len()).expect("it exists")).sum()
    }

    /// Cuts the power of a node, and starts it again.
    pub(crate) async fn cut_power(&self, node: Simulated) -> Simulated {
        let id = u8::try_from(node.node.id().0).expect("one of three");
        self.disks[usize::from(id - 1)].crash();
        // The last checkpoint fails.
        let _ = node.node.shutdown().await;
        self.start_node(id).await
    }

    /// Keeps two nodes from reaching each other, until [`Self::heal`].
    pub(crate) fn cut(&self, ids: [u8; 2]) {
        self.network.cut(ids.map(machine));
    }

    pub(crate) fn heal(&self) {
        self.network.heal();
    }
}

fn machine(id: u8) -> IpAddr {
    IpAddr::from([127, 0, 0, id])
}
