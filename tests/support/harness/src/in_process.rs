//! Starts nodes inside the test's own process, so that a failed test shows their log.

use std::fmt::Display;

use tracing_subscriber::EnvFilter;

use crate::soon;

/// What a node logs by default.
const FILTER: &str = "info,openraft=off";

/// Waits for `start`, such as `Node::start(config)`, and returns the node. Panics with the reason if it does not start.
///
/// From then on, libtest keeps the log of each test's nodes, and prints it if that test fails. `HIGHWATER_LOG` sets
/// another filter, for example `debug`.
pub async fn start_in_process<Node, Error: Display>(start: impl Future<Output = Result<Node, Error>>) -> Node {
    let filter = EnvFilter::try_from_env("HIGHWATER_LOG").unwrap_or_else(|_| EnvFilter::new(FILTER));
    // This fails if an earlier node has set up logging, or if the test reads the log itself.
    let _ = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_test_writer().try_init();
    soon("the node starts", start).await.unwrap_or_else(|error| panic!("the node does not start: {error}"))
}
