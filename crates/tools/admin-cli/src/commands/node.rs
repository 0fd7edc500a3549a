//! `highwater node`: shows the cluster's nodes and changes their modes.
//!
//! The cluster stores each node's mode and moves the replicas itself, so every command in this module can safely be
//! interrupted and run again.

mod advertise;
mod describe;
mod list;
mod may_stop;
mod prepare_stop;
mod remove;
mod replace;
mod set_mode;

use clap::{Args, Subcommand};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_client::{Client, ClientConfig, v1};
use highwater_types::NodeId;

use crate::views::{NodeProgress, NodeView, StopCheck};
use crate::wait::WaitArgs;

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List the nodes with their state, disk space, and number of leaders and replicas
    List,
    /// Show a node, the work left before its mode takes effect, and the replicas moving to or from the node
    #[command(after_help = examples!("highwater node describe 2"))]
    Describe {
        /// Id of the node
        #[arg(value_name = "NODE")]
        node: u64,
    },
    /// Move all replicas and leaders off a node, so that it can be removed
    #[command(after_help = examples!(
        "highwater node drain 3                                   # moves its data to the other nodes",
        "highwater node remove 3                                  # removes it from the cluster",
    ))]
    Drain(ModeArgs),
    /// Move all leaders off a node, so that it can be restarted without a service interruption. The replicas stay on
    /// the node. Fails if the cluster needs the node for a majority, or with --timeout waits until it does not
    #[command(after_help = examples!(
        "highwater node maintenance 2                             # then restart the node",
        "highwater node activate 2                                # when it runs again",
    ))]
    Maintenance(MaintenanceArgs),
    /// Check that the metadata and all replicated partitions keep a majority in sync if a node stops. Exits with 1 if not
    #[command(after_help = examples!(
        "highwater node may-stop 2 --timeout 10m                  # waits until the others have caught up",
    ))]
    MayStop(may_stop::MayStopArgs),
    /// For the stop hook of a container: wait for replicas to catch up, then move the leaders off the node that --server
    /// names. Does not wait for problems that need an operator. Unlike maintenance, the state ends with the node's process
    #[command(after_help = examples!(
        "highwater node prepare-stop --server unix:/var/lib/highwater/admin.sock",
    ))]
    PrepareStop(prepare_stop::PrepareStopArgs),
    /// Tell a standalone node the port to which its container's port 9094 is mapped
    #[command(after_help = examples!("highwater node advertise --kafka-external localhost:32768"))]
    Advertise(advertise::AdvertiseArgs),
    /// Return a node to normal operation after a drain or maintenance, so that it can lead partitions and
    /// receive replicas again
    #[command(after_help = examples!(
        "highwater node activate 2                                # after its maintenance",
    ))]
    Activate(ModeArgs),
    /// Permanently remove a drained node from the cluster
    #[command(after_help = examples!(
        "highwater node remove 1                                  # after `highwater node drain 1`",
    ))]
    Remove(remove::RemoveArgs),
    /// Declare the data of an unreachable node lost, so that the node can rejoin with an empty data directory
    #[command(after_help = examples!(
        "highwater node replace 3                                 # if its data is gone for good",
    ))]
    Replace(replace::ReplaceArgs),
}

/// Arguments shared by `drain`, `maintenance` and `activate`.
#[derive(Debug, Args)]
pub struct ModeArgs {
    /// Id of the node
    #[arg(value_name = "NODE")]
    node: u64,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Debug, Args)]
pub struct MaintenanceArgs {
    /// End maintenance, like `highwater node activate`
    #[arg(long)]
    off: bool,
    /// Succeed even if partitions or the metadata lose their majority when the node stops
    #[arg(long, conflicts_with = "off")]
    force: bool,
    #[command(flatten)]
    mode: ModeArgs,
}

/// A node with the progress of its latest mode change.
struct NodeDetails {
    node: NodeView,
    progress: NodeProgress,
    stop_check: StopCheck,
}

pub async fn run(
    command: NodeCommand,
    client: &Client,
    config: &ClientConfig,
    format: OutputFormat,
) -> Result<(), CliError> {
    match command {
        NodeCommand::List => list::run(client, format).await,
        NodeCommand::Describe { node } => describe::run(node, client, format).await,
        NodeCommand::Drain(args) => set_mode::run(&args, v1::NodeMode::Draining, false, client, format).await,
        NodeCommand::Maintenance(args) => {
            let mode = if args.off { v1::NodeMode::Active } else { v1::NodeMode::Maintenance };
            set_mode::run(&args.mode, mode, args.force, client, format).await
        }
        NodeCommand::Activate(args) => set_mode::run(&args, v1::NodeMode::Active, false, client, format).await,
        NodeCommand::MayStop(args) => may_stop::run(&args, client, format).await,
        NodeCommand::PrepareStop(args) => prepare_stop::run(&args, client, config, format).await,
        NodeCommand::Advertise(args) => advertise::run(args, client, format).await,
        NodeCommand::Replace(args) => replace::run(&args, client, format).await,
        NodeCommand::Remove(args) => remove::run(&args, client, format).await,
    }
}

async fn fetch_node(node: u64, client: &Client) -> Result<NodeDetails, CliError> {
    let described = client.admin().describe_node(NodeId(node)).await?;
    let missing = || CliError::IncompleteAnswer { what: "a description of a node" };
    Ok(NodeDetails {
        node: described.node.ok_or_else(missing)?.into(),
        progress: described.progress.unwrap_or_default().into(),
        stop_check: described.stop_check.unwrap_or_default().into(),
    })
}
