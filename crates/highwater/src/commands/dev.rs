//! `highwater dev`: runs nodes on the local machine for development.
//!
//! A single node runs in this process. With `--nodes`, each node runs in a child process, and commands such as
//! `dev kill` inject faults into them.

mod bucket;
mod demo;
mod faults;
mod layout;
mod local_cluster;
mod node_signal;
mod run_cluster;
mod single_node;
mod start_socket;
mod status_line;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::examples;

use bucket::DevBucket;
pub(crate) use faults::FaultCommand;
pub(crate) use layout::Layout;
pub(crate) use local_cluster::LocalCluster;
pub(crate) use node_signal::send_signal;

/// Default data directory of a single node.
const NODE_DATA: &str = "highwater-data";
/// Default directory of a cluster with more than one node.
const CLUSTER_DATA: &str = "highwater-cluster";
/// Default directory of a cluster with TLS and logins.
const SECURE_DATA: &str = "highwater-secure";
/// Default directory of the demo, which must not write into the user's own topics.
const DEMO_DATA: &str = "highwater-demo";

/// Arguments: either the nodes to run, or a fault to inject into running nodes.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = examples!(
    "highwater dev                                            # one node, its data in highwater-data",
    "highwater dev --demo                                     # with a live workload to look at in the console",
    "highwater dev --nodes 3                                  # a cluster, in highwater-cluster",
    "highwater dev kill 3                                     # kills a node of that cluster",
    "highwater dev --bucket backups                           # with a directory for backups and tiering",
    "highwater dev --secure                                   # with TLS and logins, as in production",
))]
pub(crate) struct DevArgs {
    #[command(flatten)]
    run: RunArgs,
    #[command(subcommand)]
    fault: Option<FaultCommand>,
}

/// Number of nodes, their ports and their data directory.
#[derive(Debug, Args)]
struct RunArgs {
    /// Number of nodes. A single node runs in this process. Multiple nodes each run in their own process,
    /// which ends when this process ends
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// Use TLS and logins, as in production. The administrator's profile is written into the data directory
    #[arg(long)]
    secure: bool,
    /// Run the workload of a small shop: topics, a group that lags, and a queue with dead letters
    #[arg(long, conflicts_with = "secure")]
    demo: bool,
    /// Data directory, created if it does not exist [default: highwater-data, highwater-cluster for multiple
    /// nodes, highwater-secure with --secure, or highwater-demo with --demo]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Bucket for backups and tiered topics: a directory, which is created if it does not exist, or an address such
    /// as s3://BUCKET/FOLDER. Give it at each start
    #[arg(long, alias = "storage-url", value_name = "DIR|URL", value_parser = DevBucket::parse)]
    bucket: Option<DevBucket>,
    #[command(flatten)]
    import: ImportArgs,
    /// First port on 127.0.0.1; 0 chooses free ports. Node 1 uses PORT for gRPC, PORT+2 for HTTP, PORT+3 for
    /// Kafka clients and PORT+4 for RabbitMQ clients. With multiple nodes, PORT+1 is for connections between
    /// nodes, and the ports of each node are 10 higher than those of the node before it [default: 7400, except
    /// that Kafka clients use 9092, 9093 and so on, and RabbitMQ clients use 5672, 5673 and so on]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Port for gRPC (single-node clusters only); 0 chooses a free port [default: --port]
    #[arg(long, value_name = "PORT", conflicts_with_all = ["nodes", "secure"])]
    grpc_port: Option<u16>,
    /// Port for Kafka clients (single-node clusters only); 0 chooses a free port [default: three above --port
    /// if given, otherwise 9092 if it is free]
    #[arg(long, value_name = "PORT", conflicts_with_all = ["nodes", "secure"])]
    kafka_port: Option<u16>,
    /// Port for RabbitMQ clients (single-node clusters only); 0 chooses a free port [default: four above --port if
    /// given, otherwise 5672 if it is free]
    #[arg(long, value_name = "PORT", conflicts_with_all = ["nodes", "secure"])]
    amqp_port: Option<u16>,
    /// Port for HTTP, including /healthz and /readyz (single-node clusters only); 0 chooses a free port
    /// [default: two above --port]
    #[arg(long, value_name = "PORT", conflicts_with_all = ["nodes", "secure"])]
    http_port: Option<u16>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
struct ImportArgs {
    /// A definitions file of RabbitMQ, to import before the nodes are ready
    #[arg(long, alias = "definitions-file", value_name = "FILE")]
    definitions: Option<PathBuf>,
    /// Leave out that file's shovels, federation and exchanges of unknown types, instead of refusing it
    #[arg(long, requires = "definitions")]
    skip_unsupported: bool,
}

impl DevArgs {
    /// Returns the fault command, if there is one.
    pub(crate) fn fault(&self) -> Option<&FaultCommand> {
        self.fault.as_ref()
    }
}

/// Runs nodes until the process receives a stop signal.
pub(crate) async fn run(args: DevArgs) -> Result<(), CliError> {
    let RunArgs {
        nodes,
        secure,
        demo,
        data,
        bucket,
        import,
        port,
        grpc_port,
        kafka_port,
        amqp_port,
        http_port,
    } = args.run;
    // Only the first process of a container has this id.
    if std::process::id() == 1 {
        highwater_cli::output::say(
            "warning: nothing outside this container can reach `dev`; run `serve` with HIGHWATER_STANDALONE=true instead",
        );
    }
    if let Some(bucket) = &bucket {
        bucket.create()?;
    }
    let data = data.or_else(|| demo.then(|| PathBuf::from(DEMO_DATA)));
    if secure || data.as_deref().is_some_and(layout::is_secure) {
        let layout = Layout::open(data.unwrap_or_else(|| PathBuf::from(SECURE_DATA)), nodes, port)?;
        layout.secure()?;
        return run_cluster::run(layout.with_bucket(bucket).with_import(import), demo).await;
    }
    if nodes > 1 {
        let data = data.unwrap_or_else(|| PathBuf::from(CLUSTER_DATA));
        return run_cluster::run(
            Layout::open(data, nodes, port)?.with_bucket(bucket).with_import(import),
            demo,
        )
        .await;
    }
    let data = data.unwrap_or_else(|| PathBuf::from(NODE_DATA));
    if let Some(layout) = Layout::read(&data)? {
        return Err(CliError::OtherCluster { data, nodes: layout.nodes(), port: layout.port() });
    }
    let ports = single_node::Ports {
        grpc: grpc_port.or(port),
        kafka: kafka_port.or(port.map(layout::kafka_port)),
        amqp: amqp_port.or(port.map(layout::amqp_port)),
        http: http_port.or(port.map(layout::http_port)),
    };
    single_node::run(data, ports, bucket, import, demo).await
}

/// Returns a command that sends a record through the Kafka listener. It is shown in the list of commands to
/// try.
fn kcat(kafka: SocketAddr) -> String {
    format!("\n  echo 'hello from Kafka' | kcat -P -b {kafka} -t first")
}
