//! `highwater node advertise`: tells a single node the port that a container engine has chosen for it.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

#[derive(Debug, Args)]
pub struct AdvertiseArgs {
    /// Address at which Kafka clients outside the container reach its port 9094
    #[arg(long, value_name = "HOST:PORT")]
    kafka_external: String,
}

pub(super) async fn run(args: AdvertiseArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let address = args.kafka_external;
    client.admin().advertise(v1::AdvertiseRequest { kafka_external_address: address.clone() }).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "kafka_external_address": address })),
        OutputFormat::Table => {
            print_text(&format!("until the node starts again, its external Kafka clients are told {address}\n"))
        }
    }
}
