//! Crashes a real node under load, injects faults into it, and checks every acknowledged record afterwards.
//!
//! [`crashes`] contains the scenarios with `kill -9` and power cuts, and [`faults`] contains all others. They
//! run the `highwater` binary as a [`node`] and put it under load with [`producers`], which track acknowledged
//! records. Then they verify all records with [`read_back`]. The chaos tests build clusters from the same
//! nodes, disks and faults.

pub mod binary;
pub mod command;
pub mod crashes;
pub mod faults;
pub mod loop_disk;
pub mod node;
pub mod producers;
pub mod read_back;
pub mod record;
pub mod topics;

/// Reason for a test failure.
#[derive(Debug, thiserror::Error)]
pub enum TestError {
    /// An I/O operation in the test failed.
    #[error("{doing}: {source}")]
    Io {
        /// Description of the operation.
        doing: String,
        /// Underlying I/O error.
        source: std::io::Error,
    },
    /// A command run by the test failed.
    #[error("{command} failed with {status}:\n{output}")]
    Command {
        /// Command line.
        command: String,
        /// Exit status.
        status: String,
        /// Output of the command.
        output: String,
    },
    /// A node could not be run, ended too early, or did not respond or end in time.
    #[error(transparent)]
    Process(#[from] highwater_harness::ProcessError),
    /// A condition was not met in time.
    #[error("BROKEN PROMISE: {0}")]
    TimedOut(#[from] highwater_harness::TimedOut),
    /// A client call failed although the node was running.
    #[error(transparent)]
    Client(#[from] highwater_client::ClientError),
    /// The node or the cluster broke a promise.
    #[error("BROKEN PROMISE: {0}")]
    Broken(String),
}

impl TestError {
    /// Wraps an I/O error with a description of the failed operation.
    pub fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { doing: doing.into(), source }
    }
}
