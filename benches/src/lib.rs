//! Code shared by the benchmark programs: local nodes and clusters, their CPU time and memory, steady load,
//! statistics, and the limits of the machine.
//!
//! The programs only print numbers. They have no pass or fail criteria.

mod local_cluster;
mod machine_limits;
mod node_options;
mod process_usage;
mod quantiles;
mod samples;
mod unary_callers;

use highwater_harness::{ProcessError, TimedOut};

pub use local_cluster::LocalCluster;
pub use machine_limits::{MachineLimits, SyncRates};
pub use node_options::NodeOptions;
pub use process_usage::Usage;
pub use quantiles::Quantiles;
pub use samples::Samples;
pub use unary_callers::UnaryCallers;

/// Reason why a benchmark failed.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// An I/O operation failed.
    #[error("{doing}: {source}")]
    Io {
        /// Operation that failed, such as "writing a new file".
        doing: String,
        /// Underlying I/O error.
        source: std::io::Error,
    },
    /// A node could not be run, did not become ready, or did not stop.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// The cluster did not finish an operation in time.
    #[error("{source}; {waits_for}")]
    NotDone {
        /// The operation and its time limit.
        source: TimedOut,
        /// Last reported reason for the delay.
        waits_for: String,
    },
    /// A follower can only move if the partition has another one, and a node has no replica.
    #[error("no follower can move, because the replicas are on the nodes {replicas:?}")]
    NoMove {
        /// The nodes with a replica.
        replicas: Vec<u64>,
    },
    /// A file in `/proc` is not in the format used by Linux.
    #[error("{path} has an unknown format")]
    Proc {
        /// Path of the file.
        path: String,
    },
    /// An external program failed.
    #[error("{program} ended with {status}; its output ends with:\n{output}")]
    Program {
        /// Name of the program.
        program: String,
        /// Exit status.
        status: String,
        /// Last part of the output.
        output: String,
    },
    /// An external program did not print the expected number.
    #[error("{program} printed no number at {label:?}: it is another program, or another version")]
    Output {
        /// Name of the program.
        program: String,
        /// Text expected next to the number.
        label: String,
    },
    /// A client call failed.
    #[error(transparent)]
    Client(#[from] highwater_client::ClientError),
    /// A connection to a node failed.
    #[error("cannot connect to a node: {0}")]
    Connect(#[from] tonic::transport::Error),
    /// A gRPC call made without the client library failed.
    #[error("a gRPC call failed: {0}")]
    Call(#[from] tonic::Status),
    /// A batch could not be built.
    #[error("building a batch: {0}")]
    Batch(#[from] highwater_records::RecordsError),
    /// A node rejected a batch.
    #[error("a node rejected a batch: {0}")]
    Rejected(String),
    /// A task, consumer or node ended unexpectedly.
    #[error("a task, a consumer or a node ended too early")]
    Gone,
}

impl BenchError {
    /// Wraps an I/O error with a description of the operation.
    pub fn io(doing: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let doing = doing.into();
        move |source| Self::Io { doing, source }
    }
}
