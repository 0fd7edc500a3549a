//! A single node, with its data in a directory chosen by the benchmark.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use highwater_harness::{Process, free_address};

use crate::{BenchError, Usage};

/// A running node. Dropping it kills the process.
pub struct Node {
    process: Process,
    grpc: SocketAddr,
    start_time: Duration,
}

impl Node {
    /// Starts a node with its data and log in `directory`, and waits until it is ready.
    ///
    /// # Errors
    /// Returns an error if the node cannot be started or does not become ready.
    pub fn start(binary: &Path, directory: &Path) -> Result<Self, BenchError> {
        let (grpc, http) = (free_address(), free_address());
        let mut command = Command::new(binary);
        command.args(["dev", "--grpc-port", &grpc.port().to_string(), "--http-port", &http.port().to_string()]);
        command.arg("--data").arg(directory.join("data"));
        let started = Instant::now();
        let mut process = Process::start(&mut command, &directory.join("log"))?;
        process.wait_until_ready(http)?;
        Ok(Self { process, grpc, start_time: started.elapsed() })
    }

    /// Returns the address that clients connect to.
    pub fn address(&self) -> String {
        self.grpc.to_string()
    }

    /// Returns the time from process start to readiness.
    pub fn start_time(&self) -> Duration {
        self.start_time
    }

    /// Returns the node's total CPU time and current memory usage.
    ///
    /// # Errors
    /// See [`Usage::of`].
    pub fn usage(&self) -> Result<Usage, BenchError> {
        Usage::of(self.process.id())
    }
}
