//! What the nodes of a local cluster keep across restarts: addresses, directories and logs.

use std::ffi::OsStr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use highwater_launcher::NodeAddresses;

use crate::{Folder, TestNode, free_address};

/// One machine for each node. Node ids start at 1. The caller owns the processes, so it can kill a node and start it
/// again with other options or another build.
#[derive(Debug)]
pub struct Machines {
    folder: Folder,
    addresses: Vec<NodeAddresses>,
}

impl Machines {
    /// Prepares `count` machines in a new folder.
    pub fn new(count: usize) -> Self {
        let addresses =
            |_| NodeAddresses { grpc: free_address(), peer: free_address(), http: free_address(), kafka: None };
        let machines = Self { folder: Folder::new(), addresses: (0..count).map(addresses).collect() };
        for id in machines.ids() {
            std::fs::create_dir(machines.disk(id)).expect("the folder is writable");
        }
        machines
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> RangeInclusive<usize> {
        1..=self.addresses.len()
    }

    /// Returns the address at which clients reach a node.
    pub fn grpc(&self, id: usize) -> String {
        self.addresses[id - 1].grpc.to_string()
    }

    /// Returns the address of a node's HTTP listener.
    pub fn http(&self, id: usize) -> String {
        self.addresses[id - 1].http.to_string()
    }

    /// Returns the value of `--server` or `--cluster-seeds` for these nodes.
    pub fn servers(&self, ids: impl IntoIterator<Item = usize>) -> String {
        ids.into_iter().map(|id| self.grpc(id)).collect::<Vec<_>>().join(",")
    }

    /// Returns the path for a file of the test.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the directory that contains a node's data directory. A test may mount a file system on it.
    pub fn disk(&self, id: usize) -> PathBuf {
        self.file(&format!("node-{id}"))
    }

    /// Returns a node's data directory.
    pub fn data(&self, id: usize) -> PathBuf {
        self.disk(id).join("data")
    }

    /// Prepares a node with its id, data directory, listeners and log. It names no voters and no seeds.
    pub fn node(&self, binary: impl AsRef<OsStr>, id: usize) -> TestNode {
        let mut node = TestNode::serve(binary).option("--node-id", id.to_string());
        node.set_log(self.log(id));
        node.option("--data-dir", self.data(id))
            .listen(&["grpc"], &self.grpc(id))
            .listen(&["peer"], &self.addresses[id - 1].peer.to_string())
            .listen(&["http"], &self.http(id))
    }

    /// Like [`Machines::node`], for one of the first voters, which are nodes 1 to 3.
    pub fn voter(&self, binary: impl AsRef<OsStr>, id: usize) -> TestNode {
        let voters = [1, 2, 3].map(|voter| format!("{voter}@{}", self.grpc(voter)));
        self.node(binary, id).option("--cluster-first-voters", voters.join(","))
    }

    fn log(&self, id: usize) -> PathBuf {
        self.file(&format!("node-{id}.log"))
    }
}
