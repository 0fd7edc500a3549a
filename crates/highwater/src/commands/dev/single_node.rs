//! `highwater dev` with a single node, which runs in this process.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use highwater_cli::error::CliError;
use highwater_cli::output::print_text;
use highwater_server::{
    AMQP_PORT, GRPC_PORT, HTTP_PORT, KAFKA_PORT, MANAGEMENT_PORT, Node, NodeConfig, StartError,
};

use super::bucket::DevBucket;
use super::status_line::StatusLine;
use super::{ImportArgs, demo, kcat};
use crate::commands::run_node::{self, Notices, StopOn};

/// Ports chosen by the user. `None` means the default port.
pub(super) struct Ports {
    pub(super) grpc: Option<u16>,
    pub(super) kafka: Option<u16>,
    pub(super) amqp: Option<u16>,
    pub(super) http: Option<u16>,
}

/// Runs a node until the process receives a stop signal or the node fails.
pub(super) async fn run(
    data: PathBuf,
    ports: Ports,
    bucket: Option<DevBucket>,
    import: ImportArgs,
    has_demo: bool,
) -> Result<(), CliError> {
    let mut config = NodeConfig::local(data);
    config.grpc.set_port(ports.grpc.unwrap_or(GRPC_PORT));
    config.http.set_port(ports.http.unwrap_or(HTTP_PORT));
    config.kafka = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, ports.kafka.unwrap_or(KAFKA_PORT))));
    config.amqp = Some(SocketAddr::from((Ipv4Addr::LOCALHOST, ports.amqp.unwrap_or(AMQP_PORT))));
    let has_default_ports = [ports.grpc, ports.amqp, ports.http].iter().all(Option::is_none);
    config.management = has_default_ports.then(|| (Ipv4Addr::LOCALHOST, MANAGEMENT_PORT).into());
    config.auto_create_topics = true;
    config.http_api = true;
    config.storage_url = bucket.map(|bucket| bucket.url);
    config.definitions = import.definitions;
    config.skips_unsupported_definitions = import.skip_unsupported;
    // No other node connects to this one, so its peer port can be any free port. This allows several `dev`
    // processes to run concurrently.
    config.peer.set_port(0);
    loop {
        match serve(config.clone(), has_demo).await {
            // Another process, such as a Kafka broker, RabbitMQ or another `dev`, already uses a default port.
            // Run the node without the listener for this port.
            Err(CliError::NodeStart(error))
                if let StartError::PortInUse { address, .. } = *error
                    && ports.kafka.is_none()
                    && config.kafka == Some(address) =>
            {
                config.kafka = None;
            }
            Err(CliError::NodeStart(error))
                if let StartError::PortInUse { address, .. } = *error
                    && ports.amqp.is_none()
                    && config.amqp == Some(address) =>
            {
                // Tools would take this node's API for that of the broker on the AMQP port.
                (config.amqp, config.management) = (None, None);
            }
            Err(CliError::NodeStart(error))
                if let StartError::PortInUse { address, .. } = *error
                    && config.management == Some(address) =>
            {
                config.management = None;
            }
            served => return served,
        }
    }
}

async fn serve(config: NodeConfig, has_demo: bool) -> Result<(), CliError> {
    let mut status = None;
    let announce = |node: &Node| {
        print_text(&banner(node))?;
        status = StatusLine::show(vec![node.http_address()]);
        Ok(())
    };
    let demo = async |node: &Node| demo::run(has_demo, vec![node.grpc_address().to_string()]).await;
    let mut options = highwater_server::StartOptions::default();
    options.recent_problems = Some(highwater_cli::logging::recent_problems);
    run_node::run(Node::start_with_options(config, options), Notices::Text, StopOn::Signal, announce, demo)
        .await
}

/// Lists the node's addresses, followed by commands to try next.
fn banner(node: &Node) -> String {
    let (grpc, http) = (node.grpc_address(), node.http_address());
    let data = node.data().display();
    let server = server_option(grpc);
    let kafka = node.kafka_address();
    let listens = kafka.map_or_else(
        || format!("not served: port {KAFKA_PORT} is in use, choose another with --kafka-port"),
        |address| address.to_string(),
    );
    let amqp = node.amqp_address().map_or_else(
        || format!("not served: port {AMQP_PORT} is in use, choose another with --amqp-port"),
        |address| address.to_string(),
    );
    let management = node.management_address().unwrap_or(http);
    let kcat = kafka.map(kcat).unwrap_or_default();
    format!(
        "highwater {} is running; Ctrl-C stops it\n\
         \n  gRPC  {grpc}\
         \n  Kafka {listens}\
         \n  AMQP  {amqp}\
         \n  HTTP  http://{http}/healthz\
         \n  data  {data}\n\
         \nOpen the console: http://{http}/\
         \nRabbitMQ's management API: http://{management}/api\n\
         \nTry, in another terminal:\n\
         \n  highwater topic create first --partitions 4{server}\
         \n  echo 'hello, log' | highwater produce first{server}\
         {kcat}\
         \n  curl http://{http}/v1/topics/first/records\
         \n  highwater consume first --from earliest --until-end{server}\n",
        env!("CARGO_PKG_VERSION"),
    )
}

/// Returns the `--server` option needed to reach the node, or an empty string if the node uses the default
/// port.
fn server_option(grpc: SocketAddr) -> String {
    if grpc.port() == GRPC_PORT { String::new() } else { format!(" --server {grpc}") }
}
