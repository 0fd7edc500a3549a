//! Runs a cluster on this machine. Each node is a separate process, and all data is in one temporary directory.

use std::path::PathBuf;
use std::process::Command;

use highwater_harness::{Machines, Process};
use highwater_launcher::serve_arguments;

use crate::{BenchError, NodeOptions, Usage};

/// A running cluster. Dropping it kills the nodes and removes their data.
pub struct LocalCluster {
    binary: PathBuf,
    /// Process of each node, or `None` if the node is not running.
    processes: Vec<Option<Process>>,
    machines: Machines,
}

impl LocalCluster {
    /// Starts `count` nodes, numbered from 1, and waits until all are ready.
    ///
    /// # Errors
    /// Returns an error if a node cannot be started or does not become ready.
    pub fn start(options: &NodeOptions, count: usize) -> Result<Self, BenchError> {
        let mut cluster = Self {
            binary: options.binary()?,
            processes: (0..count).map(|_| None).collect(),
            machines: Machines::in_folder(options.temporary_directory()?.into(), count),
        };
        for node in cluster.ids() {
            cluster.spawn(node)?;
        }
        for node in cluster.ids() {
            cluster.wait_until_ready(node)?;
        }
        Ok(cluster)
    }

    /// Returns the node numbers.
    pub fn ids(&self) -> std::ops::RangeInclusive<usize> {
        self.machines.ids()
    }

    /// Returns the addresses that clients connect to.
    pub fn servers(&self) -> Vec<String> {
        self.ids().map(|node| self.machines.grpc(node)).collect()
    }

    /// Stops a node gracefully and waits until its process has exited.
    ///
    /// # Errors
    /// Returns an error if the process does not exit in time.
    pub fn stop(&mut self, node: usize) -> Result<(), BenchError> {
        let Some(mut process) = self.processes[node - 1].take() else { return Ok(()) };
        process.close_input();
        process.wait_until_ended()?;
        Ok(())
    }

    /// Kills a node, as with `kill -9`, and waits until its process has exited.
    ///
    /// # Errors
    /// Returns an error if the process cannot be killed.
    pub fn kill(&mut self, node: usize) -> Result<(), BenchError> {
        let Some(mut process) = self.processes[node - 1].take() else { return Ok(()) };
        process.kill().map(drop).map_err(BenchError::io("killing a node"))
    }

    /// Starts a stopped node and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the node cannot be started or does not become ready.
    pub fn restart(&mut self, node: usize) -> Result<(), BenchError> {
        self.spawn(node)?;
        self.wait_until_ready(node)
    }

    /// Sends the named signal to a node.
    ///
    /// # Errors
    /// Returns an error if the signal cannot be sent.
    pub fn signal(&self, node: usize, signal: &str) -> Result<(), BenchError> {
        let Some(process) = &self.processes[node - 1] else { return Ok(()) };
        process.signal(signal).map_err(BenchError::io("sending a signal to a node"))
    }

    /// Returns the memory usage and total CPU time of a node, or `None` if it is not running.
    ///
    /// # Errors
    /// See [`Usage::of`].
    pub fn usage(&self, node: usize) -> Result<Option<Usage>, BenchError> {
        self.processes[node - 1].as_ref().map(|process| Usage::of(process.id())).transpose()
    }

    fn spawn(&mut self, node: usize) -> Result<(), BenchError> {
        let mut command = Command::new(&self.binary);
        command.args(serve_arguments(node, &self.machines.data(node), self.machines.addresses()));
        self.processes[node - 1] = Some(self.machines.start(node, &mut command)?);
        Ok(())
    }

    fn wait_until_ready(&mut self, node: usize) -> Result<(), BenchError> {
        let http = self.machines.addresses()[node - 1].http;
        let Some(process) = &mut self.processes[node - 1] else { return Err(BenchError::Gone) };
        Ok(process.wait_until_ready(http)?)
    }
}
