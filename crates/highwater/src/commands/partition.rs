//! `highwater partition`: shows a partition and transfers its leadership.

mod describe;
mod transfer;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_client::Client;

use crate::views::PartitionName;

#[derive(Debug, Subcommand)]
pub(crate) enum PartitionCommand {
    /// Show a partition's leader, offsets and replicas, including each replica's lag and any damage
    Describe {
        /// The partition in the form TOPIC-N, such as orders-0
        #[arg(value_name = "TOPIC-N")]
        partition: PartitionName,
    },
    /// Transfer leadership to another replica, which also becomes the preferred leader
    Transfer {
        /// The partition in the form TOPIC-N, such as orders-0
        #[arg(value_name = "TOPIC-N")]
        partition: PartitionName,
        /// Id of the node that becomes the leader
        #[arg(long, value_name = "NODE")]
        to: u64,
    },
}

pub(crate) async fn run(
    command: PartitionCommand,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    match command {
        PartitionCommand::Describe { partition } => describe::run(&partition, client, format).await,
        PartitionCommand::Transfer { partition, to } => transfer::run(&partition, to, client, format).await,
    }
}
