//! What the nodes of a local cluster keep across restarts: addresses, directories and logs.

use std::ffi::OsStr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;

use highwater_launcher::NodeAddresses;

use crate::{Folder, Process, ProcessError, free_address, program};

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
        Self::in_folder(Folder::new(), count)
    }

    /// Prepares `count` machines in the given folder.
    pub fn in_folder(folder: Folder, count: usize) -> Self {
        let addresses =
            |_| NodeAddresses { grpc: free_address(), peer: free_address(), http: free_address(), kafka: None };
        let machines = Self { folder, addresses: (0..count).map(addresses).collect() };
        for id in machines.ids() {
            std::fs::create_dir(machines.disk(id)).expect("the folder is writable");
        }
        machines
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> RangeInclusive<usize> {
        1..=self.addresses.len()
    }

    /// Returns the addresses of all nodes, in the order of their ids.
    pub fn addresses(&self) -> &[NodeAddresses] {
        &self.addresses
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

    /// Returns the value of `--cluster-first-voters` for these nodes.
    pub fn voters(&self, ids: impl IntoIterator<Item = usize>) -> String {
        ids.into_iter().map(|id| format!("{id}@{}", self.grpc(id))).collect::<Vec<_>>().join(",")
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

    /// Returns a `serve` command with a node's id, data directory and listeners. It names no voters and no seeds.
    pub fn serve(&self, binary: impl AsRef<OsStr>, id: usize) -> Command {
        let peer = self.addresses[id - 1].peer.to_string();
        let mut command = program(binary);
        command.args(["serve", "--node-id", &id.to_string()]).arg("--data-dir").arg(self.data(id));
        command.args([
            "--listen-grpc",
            &self.grpc(id),
            "--listen-peer",
            &peer,
            "--listen-http",
            &self.http(id),
        ]);
        command
    }

    /// Runs `command` as a node, without waiting for it. All processes of the node append to the same log.
    ///
    /// # Errors
    /// Returns an error if the program cannot be run.
    pub fn start(&self, id: usize, command: &mut Command) -> Result<Process, ProcessError> {
        Process::start(command, &self.file(&format!("node-{id}.log")))
    }
}
