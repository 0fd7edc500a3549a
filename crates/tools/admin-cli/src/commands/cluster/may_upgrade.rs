//! `highwater cluster may-upgrade`: asks whether the nodes can be restarted in turn. Changes nothing, and works with the
//! nodes of every version, because it runs before they are upgraded.

use std::io;
use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, print_json, print_text};
use highwater_client::{Client, ClientConfig};
use highwater_server::FEATURE_LEVEL_OLDEST;
use highwater_types::address::host_and_port;
use highwater_types::time_text::parse_duration;
use serde_json::json;
use tokio::net::lookup_host;

use crate::views::ClusterStatus;
use crate::wait::{PollResult, Wait};

#[derive(Debug, Args)]
#[command(after_help = examples!("highwater cluster may-upgrade --nodes 3 --timeout 2m"))]
pub struct MayUpgradeArgs {
    /// Number of nodes after the upgrade. Fails if a member has a higher id, and so would be dropped
    #[arg(long, value_name = "N")]
    nodes: Option<u64>,
    /// Succeed if none of the servers' host names resolves, as before the first installation in Kubernetes
    #[arg(long)]
    if_exists: bool,
    /// Wait up to this time for nodes that are down or behind
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
}

pub async fn run(
    args: &MayUpgradeArgs,
    client: &Client,
    config: &ClientConfig,
    format: OutputFormat,
) -> Result<(), CliError> {
    let exists = !args.if_exists || any_may_exist(&config.servers).await;
    if exists {
        let hint = "`highwater cluster status` says what to do about it".to_owned();
        let wait = Wait::within(Some(args.timeout), "an upgrade would be unsafe".to_owned(), hint);
        wait.until(async || {
            let status = ClusterStatus::from(client.admin().cluster_status().await?);
            if status.feature_level < FEATURE_LEVEL_OLDEST {
                return Err(CliError::TooOldForRollingUpgrade {
                    level: status.feature_level,
                    needed: FEATURE_LEVEL_OLDEST,
                });
            }
            let mut members = status.nodes.iter().map(|node| node.node_id);
            if let Some(node) = members.find(|node| args.nodes.is_some_and(|nodes| *node > nodes)) {
                return Err(CliError::DropsMember { node });
            }
            Ok(obstacle(&status).map_or(PollResult::Done(()), PollResult::Pending))
        })
        .await?;
    }
    match format {
        OutputFormat::Json => print_json(&json!({ "may_upgrade": true, "exists": exists })),
        OutputFormat::Table if exists => {
            print_text("the upgrade may begin: all nodes answer, and are in sync\n")
        }
        OutputFormat::Table => print_text("the upgrade may begin: no node is running\n"),
    }
}

async fn any_may_exist(servers: &[String]) -> bool {
    for server in servers {
        let address = server.rsplit_once("//").map_or(server.as_str(), |(_, address)| address);
        // The resolver also calls a malformed address an unknown name.
        let is_name = |host: &str| {
            !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        };
        if !host_and_port(address).is_some_and(|(host, _)| is_name(host) && host != "unix" && !is_numeric(host))
            || !lookup_host(address).await.is_err_and(|error| is_unknown_name(&error))
        {
            return true;
        }
    }
    false
}

fn is_numeric(host: &str) -> bool {
    host.chars().all(|c| c.is_ascii_digit() || c == '.')
}

/// During an outage of DNS, or while a name has no address, a cluster may exist although no name resolves. Only the text
/// of the error tells.
fn is_unknown_name(error: &io::Error) -> bool {
    // What glibc, musl and macOS say for EAI_NONAME.
    let texts = ["not known", "does not resolve"];
    texts.iter().any(|text| error.to_string().contains(text))
}

/// Returns why the restart of a node could stop writes.
fn obstacle(status: &ClusterStatus) -> Option<String> {
    if let Some(node) = status.nodes.iter().find(|node| !node.is_reachable && !node.is_vacated) {
        return Some(format!("node {} does not answer", node.node_id));
    }
    let behind = status.unavailable.count + status.under_replicated.count;
    let behind = (behind > 0)
        .then(|| format!("not all replicas are in sync in {}", counted(behind.into(), "partition")));
    behind.or_else(|| status.controller_node_id.is_none().then(|| "the metadata has no leader".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_of_dns_is_no_sign_of_a_missing_cluster() {
        for (text, is_unknown) in [
            ("Name or service not known", true),
            ("Name does not resolve", true),
            ("Temporary failure in name resolution", false),
            ("Try again", false),
            ("No address associated with hostname", false),
            ("Name has no usable address", false),
        ] {
            let error = io::Error::other(format!("failed to lookup address information: {text}"));
            assert_eq!(is_unknown_name(&error), is_unknown, "{text}");
        }
    }
}
