//! `highwater partition`: shows a partition, transfers its leadership, or recovers it.

mod describe;
mod recover;
mod transfer;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_client::Client;

use crate::views::PartitionName;

#[derive(Debug, Subcommand)]
pub enum PartitionCommand {
    /// Show a partition's leader, offsets and replicas, including each replica's lag and any damage
    #[command(after_help = examples!("highwater partition describe orders-0"))]
    Describe {
        /// The partition in the form TOPIC-N, such as orders-0
        #[arg(value_name = "TOPIC-N")]
        partition: PartitionName,
    },
    /// Transfer leadership to another replica, which also becomes the preferred leader
    #[command(after_help = examples!("highwater partition transfer orders-0 --to 3"))]
    Transfer {
        /// The partition in the form TOPIC-N, such as orders-0
        #[arg(value_name = "TOPIC-N")]
        partition: PartitionName,
        /// Id of the node that becomes the leader
        #[arg(long, value_name = "NODE")]
        to: u64,
    },
    /// Make a partition continue from its most up-to-date replica, after half or more of its replicas are lost
    #[command(after_help = examples!("highwater partition recover orders-0"))]
    Recover {
        /// The partition in the form TOPIC-N, such as orders-0
        #[arg(value_name = "TOPIC-N")]
        partition: PartitionName,
        /// Do not ask for confirmation, even if acknowledged records may be lost
        #[arg(long)]
        yes: bool,
    },
}

pub async fn run(command: PartitionCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        PartitionCommand::Describe { partition } => describe::run(&partition, client, format).await,
        PartitionCommand::Transfer { partition, to } => transfer::run(&partition, to, client, format).await,
        PartitionCommand::Recover { partition, yes } => recover::run(&partition, yes, client, format).await,
    }
}
