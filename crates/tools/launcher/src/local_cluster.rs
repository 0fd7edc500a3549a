//! Addresses and command-line arguments for a cluster of local nodes.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;

/// Listener addresses of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddresses {
    /// Listener for clients.
    pub grpc: SocketAddr,
    /// Listener for other nodes.
    pub peer: SocketAddr,
    /// Listener for health checks and metrics.
    pub http: SocketAddr,
    /// Listener for Kafka clients, if the node serves them.
    pub kafka: Option<SocketAddr>,
}

/// Returns the command-line arguments for running node `id` of a cluster. Ids start at 1, so the addresses of
/// node `id` are in `nodes[id - 1]`.
///
/// The first nodes are the initial voters of the metadata group: one in a cluster of up to two nodes, three in
/// a cluster of three or four, and five in a larger cluster.
///
/// The arguments tell the node to shut down when its standard input is closed.
pub fn serve_arguments(id: usize, data: &Path, nodes: &[NodeAddresses]) -> Vec<OsString> {
    let voters = match nodes.len() {
        0..3 => 1,
        3..5 => 3,
        _ => 5,
    };
    let ids = || (1..).zip(nodes);
    let voters: Vec<String> = ids().take(voters).map(|(id, node)| format!("{id}@{}", node.grpc)).collect();
    // Node 1 needs seeds too, so that it can rejoin its cluster if its data has been deleted.
    let seeds: Vec<String> =
        ids().filter(|(other, _)| *other != id).map(|(_, node)| node.grpc.to_string()).collect();
    let own = nodes[id - 1];
    let mut arguments: Vec<OsString> = ["serve", "--stop-with-input"].map(Into::into).into();
    let mut flag = |name: &str, value: OsString| arguments.extend([name.into(), value]);
    flag("--node-id", id.to_string().into());
    flag("--data-dir", data.into());
    flag("--listen-grpc", own.grpc.to_string().into());
    flag("--listen-peer", own.peer.to_string().into());
    flag("--listen-http", own.http.to_string().into());
    if let Some(kafka) = own.kafka {
        flag("--listen-kafka", kafka.to_string().into());
    }
    flag("--cluster-first-voters", voters.join(",").into());
    if !seeds.is_empty() {
        flag("--cluster-seeds", seeds.join(",").into());
    }
    arguments
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn all_nodes_know_the_same_voters_and_each_knows_all_others() {
        for (count, voters) in [(1, 1), (2, 1), (3, 3), (4, 3), (9, 5)] {
            let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let node = |port| NodeAddresses {
                grpc: address(port),
                peer: address(port + 1),
                http: address(port + 2),
                kafka: None,
            };
            let nodes: Vec<NodeAddresses> = (0..count).map(|node_index| node(7400 + 10 * node_index)).collect();
            for id in 1..=nodes.len() {
                let arguments = serve_arguments(id, Path::new("data"), &nodes);
                let items = |flag: &str| {
                    let at = arguments.iter().position(|argument| argument == flag)?;
                    Some(arguments[at + 1].to_str()?.split(',').count())
                };
                assert_eq!(items("--cluster-first-voters"), Some(voters));
                assert_eq!(items("--cluster-seeds"), Some(nodes.len() - 1).filter(|others| *others > 0));
            }
        }
    }
}
