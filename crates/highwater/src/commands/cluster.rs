//! `highwater cluster`: shows the cluster's health, id, nodes and settings, creates new clusters, and manages
//! their certificates.

pub(crate) mod init;
pub(crate) mod prepare;

use clap::Subcommand;
use highwater_admin_cli::commands::cluster::{describe, may_upgrade, revoke_certificates, settings, status};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_client::{Client, ClientConfig};

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the cluster's health, with problems first. Exits with status 1 if the cluster is unhealthy
    Status(status::StatusArgs),
    /// Check that the nodes can be restarted in turn, because all are up and in sync. Exits with status 1 if not
    MayUpgrade(may_upgrade::MayUpgradeArgs),
    /// Show the cluster's id, its nodes and the leader of its metadata group
    Describe,
    /// Show the settings that can be changed while the cluster runs
    Settings,
    /// Change cluster settings, for example to pause the balancer or to throttle moves
    Set(settings::SetArgs),
    /// Create a cluster from new nodes that are waiting to join one. Safe to repeat
    Init(init::InitArgs),
    /// Write configurations and certificates for the nodes of a cluster with TLS
    Prepare(Box<prepare::PrepareArgs>),
    /// Revoke the certificates of a user, for example of an administrator whose laptop was stolen
    RevokeCertificates(revoke_certificates::RevokeArgs),
}

pub(crate) async fn run(
    command: ClusterCommand,
    client: &Client,
    config: &ClientConfig,
    format: OutputFormat,
) -> Result<(), CliError> {
    match command {
        ClusterCommand::Status(args) => status::run(args, client, format).await,
        ClusterCommand::MayUpgrade(args) => may_upgrade::run(&args, client, config, format).await,
        ClusterCommand::Settings => settings::show(client, format).await,
        ClusterCommand::Set(args) => settings::set(args, client, format).await,
        ClusterCommand::Describe => describe::run(client, format).await,
        ClusterCommand::RevokeCertificates(args) => revoke_certificates::run(&args, client, format).await,
        // `init` connects to each node separately.
        ClusterCommand::Init(args) => init::run(&args, config, format).await,
        // Unreachable in practice, because `commands::run` handles `prepare` before it connects to a server.
        ClusterCommand::Prepare(args) => prepare::run(&args, format),
    }
}
