//! Configuration of `serve`: the node, its logging and its tracing.

use std::path::PathBuf;

use highwater_server::NodeConfig;

/// Configuration of `serve`, filled in by the binary's settings.
#[derive(Debug, Clone)]
pub struct ServeConfig {
    /// Everything that an embedded node has too.
    pub node: NodeConfig,
    /// Directory of the journal. Without it, the journal is in the data directory.
    pub journal_dir: Option<PathBuf>,
    /// Whether the node is a cluster by itself, with the defaults for one container.
    pub is_standalone: bool,
    /// A file or directory for `highwater apply`, whose missing objects the node creates before it is ready.
    pub apply_file: Option<PathBuf>,
    /// Log filter, such as `info,highwater_storage=debug`.
    pub log_level: String,
    /// Applies to the log on stderr.
    pub log_format: LogFormat,
    /// Address of the trace collector, as host:port.
    pub otlp_endpoint: Option<String>,
    /// Fraction of calls to trace, from 0 to 1. Applies only to calls without a trace context.
    pub trace_share: f64,
}

/// How a log line is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// For people, with colors on a terminal.
    Text,
    /// One JSON object per line.
    Json,
}

impl ServeConfig {
    /// Returns the initial configuration, to which the settings are then applied.
    pub fn blank() -> Self {
        Self {
            node: NodeConfig { admin_socket: true, ..NodeConfig::local(PathBuf::new()) },
            journal_dir: None,
            is_standalone: false,
            apply_file: None,
            log_level: String::new(),
            log_format: LogFormat::Text,
            otlp_endpoint: None,
            trace_share: 0.0,
        }
    }
}
