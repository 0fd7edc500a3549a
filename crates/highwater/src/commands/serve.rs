//! `highwater serve`: runs a node as a service, configured by a file, environment variables and flags.

mod renew_certificates;

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Table, print_json, print_text, say};
use highwater_cli::serve_config::LogFormat;
use highwater_cli::{examples, logging};
use highwater_server::{GRPC_PORT, Node, NodeCertificates, NodeConfig, StartOptions};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::renew_certificates::renew_certificates;
use super::SLOW_BUILD_WARNING;
use super::run_node::{self, Notices, StopOn};
use crate::settings::{EffectiveSetting, EffectiveSettings, Flags, Origin, describe_problems, example_file};
use highwater_admin_cli::commands::apply::ApplyAtStart;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater serve --example > node.toml",
    "highwater serve --config node.toml --check               # shows settings and errors",
    "highwater serve --config node.toml",
))]
pub(crate) struct ServeArgs {
    /// TOML file with the settings; `--example` prints one
    #[arg(long, env = "HIGHWATER_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Show all settings and the sources of their values, or all errors in the settings, without starting the
    /// node
    #[arg(long)]
    pub(crate) check: bool,
    /// Print a commented file with all settings and their defaults
    #[arg(long, conflicts_with_all = ["check", "config"])]
    example: bool,
    /// Stop gracefully when stdin is closed. `dev --nodes` and `tour` pass a pipe as stdin, so that their nodes
    /// stop if `dev` or `tour` is killed
    #[arg(long, hide = true)]
    stop_with_input: bool,
    #[command(flatten)]
    flags: Flags,
}

impl ServeArgs {
    pub(crate) fn resolve(&self) -> Result<EffectiveSettings, CliError> {
        let file = self.config.as_deref().filter(|path| !path.as_os_str().is_empty());
        EffectiveSettings::resolve(file, std::env::vars_os(), &self.flags)
            .map_err(|problems| CliError::Settings { problems: describe_problems(&problems) })
    }

    /// Returns the events that stop the node.
    fn stop_on(&self) -> StopOn {
        if self.stop_with_input { StopOn::SignalOrInputEnd } else { StopOn::Signal }
    }

    /// Handles `--example` and `--check`. Returns `None` if neither is set, in which case the caller must
    /// start a node.
    pub(crate) fn answer_query(&self, format: OutputFormat) -> Option<Result<(), CliError>> {
        if self.example {
            return Some(print_text(&example_file::text()));
        }
        self.check.then(|| {
            let effective = self.resolve()?;
            let certificates = load_certificates(&effective.config.node)?;
            certificates
                .as_ref()
                .map_or(Ok(()), NodeCertificates::check_hosts)
                .and_then(|()| highwater_server::open_bucket(&effective.config.node))
                .and_then(|_| highwater_server::open_restore_bucket(&effective.config.node))
                .and_then(|_| highwater_server::check_definitions(&effective.config.node))
                .map_err(|error| CliError::NodeStart(error.into()))?;
            let apply = effective.config.apply_file.as_deref().map(ApplyAtStart::read).transpose()?;
            file_warnings(certificates.as_ref(), apply.as_ref())
                .iter()
                .for_each(|warning| say(&format!("warning: {warning}")));
            show(&effective.rows, format)
        })
    }
}

/// Runs a node until the process receives a stop signal or the node fails.
pub(crate) async fn run(effective: EffectiveSettings, args: &ServeArgs) -> Result<(), CliError> {
    let config = effective.config;
    let notices = match config.log_format {
        LogFormat::Text => Notices::Text,
        LogFormat::Json => Notices::Log,
    };
    let certificates = load_certificates(&config.node)?;
    let apply = config.apply_file.as_deref().map(ApplyAtStart::read).transpose()?;
    // Logged at once, because the start may wait for other nodes for this very reason.
    file_warnings(certificates.as_ref(), apply.as_ref()).iter().for_each(|warning| tracing::warn!("{warning}"));
    let warnings = [
        exposure_warning(&config.node),
        exposed_data_warning(&config.node),
        SLOW_BUILD_WARNING.map(str::to_owned),
    ];
    let announce = |node: &Node| {
        announce(node, notices, config.is_standalone)?;
        for warning in warnings.into_iter().flatten() {
            match notices {
                Notices::Text => say(&format!("warning: {warning}")),
                Notices::Log => tracing::warn!("{warning}"),
            }
        }
        Ok(())
    };
    // Install the handler before the node starts, even if the node has no certificates to reload. Without a
    // handler, SIGHUP would terminate the process.
    let hangup = signal(SignalKind::hangup()).map_err(CliError::Start)?;
    let mut options = StartOptions::default();
    options.journal_dir = config.journal_dir;
    options.before_ready = apply.map(|apply| apply.run(&config.node.data));
    options.certificates.clone_from(&certificates);
    options.shown_settings =
        effective.rows.into_iter().filter_map(|row| Some((row.name.to_owned(), row.value?))).collect();
    options.recent_problems = Some(logging::recent_problems);
    let start = Node::start_with_options(config.node, options);
    tokio::select! {
        ended = run_node::run(start, notices, args.stop_on(), announce, async |_| std::future::pending().await) => ended,
        // A node that waits for its cluster may be waiting for a new certificate.
        never = renew_certificates(certificates, args, hangup) => match never {},
    }
}

fn load_certificates(config: &NodeConfig) -> Result<Option<NodeCertificates>, CliError> {
    NodeCertificates::load(config).map_err(|error| CliError::NodeStart(error.into()))
}

/// Returns the warnings about the files that the settings name.
fn file_warnings(certificates: Option<&NodeCertificates>, apply: Option<&ApplyAtStart>) -> Vec<String> {
    let hosts = certificates.and_then(NodeCertificates::warning);
    hosts.into_iter().chain(apply.into_iter().flat_map(ApplyAtStart::warnings)).collect()
}

fn show(rows: &[EffectiveSetting], format: OutputFormat) -> Result<(), CliError> {
    if format == OutputFormat::Json {
        let rows = rows.iter().map(|row| {
            json!({ "name": row.name, "value": row.value, "source": source_name(&row.origin), "place": row.origin.to_string() })
        });
        return print_json(&rows.collect::<Vec<_>>());
    }
    let mut table = Table::new(&["SETTING", "VALUE", "FROM"]);
    for row in rows {
        let value = row.value.as_deref().filter(|value| !value.is_empty()).unwrap_or("none");
        table.row(vec![row.name.to_owned(), value.to_owned(), row.origin.to_string()]);
    }
    print_text(&table.render())
}

fn source_name(origin: &Origin) -> &'static str {
    match origin {
        Origin::Default => "default",
        Origin::File { .. } => "file",
        Origin::Environment(_) => "environment",
        Origin::Flag(_) => "flag",
    }
}

/// Reports the node's addresses, together with commands to try next.
fn announce(node: &Node, notices: Notices, is_standalone: bool) -> Result<(), CliError> {
    let (id, data) = (node.id(), node.data().display());
    let (grpc, peer, http) = (node.grpc_address(), node.peer_address(), node.http_address());
    let kafka = node.kafka_address().map(|address| address.to_string());
    let amqp = node.amqp_address().map(|address| address.to_string());
    let management = node.management_address().map(|address| address.to_string());
    let version = env!("CARGO_PKG_VERSION");
    if notices == Notices::Log {
        tracing::info!(node = id.0, %grpc, %peer, %http, kafka, amqp, management, %data, version, "the node is running");
        return Ok(());
    }
    let server = if grpc.port() == GRPC_PORT && (grpc.ip().is_loopback() || is_standalone) {
        String::new()
    } else {
        format!(" --server {grpc}")
    };
    let kafka = kafka.map(|address| format!("\n  Kafka {address}")).unwrap_or_default();
    let amqp = amqp.map(|address| format!("\n  AMQP  {address}")).unwrap_or_default();
    let management = management.map(|address| format!("\n  /api  {address}")).unwrap_or_default();
    let ways_in = match node.kafka_external_address().filter(|_| is_standalone) {
        Some(external) => format!(
            "\nOther containers connect to these ports. From the host, Kafka's clients use port {}. The console is at \
             http://localhost:{}/.\n",
            external.port(),
            http.port()
        ),
        None => String::new(),
    };
    print_text(&format!(
        "highwater {version} is running as node {id}\n\
         \n  gRPC  {grpc}{kafka}{amqp}{management}\
         \n  peer  {peer}\
         \n  HTTP  http://{http}/readyz\
         \n  data  {data}\n{ways_in}\
         \nSee `highwater cluster describe{server}` and `highwater topic list{server}`.\n"
    ))
}

/// Returns a warning if every user of this machine can open files in the data directory, although clients have to log in.
/// The node creates this directory without such permissions, but earlier versions did not. It does not change them itself,
/// because other programs, such as a backup, may rely on them.
fn exposed_data_warning(config: &NodeConfig) -> Option<String> {
    const ACCESSIBLE_TO_OTHERS: u32 = 0o001;
    if config.insecure || config.tls.files().is_none() {
        return None;
    }
    let metadata = std::fs::metadata(&config.data).ok()?;
    let mode = metadata.mode() & 0o7777;
    // The node cannot change the directory of another owner, such as the volume of a container.
    let is_own = metadata.uid() == highwater_system::os::effective_user_id();
    (is_own && mode & ACCESSIBLE_TO_OTHERS != 0).then(|| {
        let data = config.data.display();
        format!(
            "every user of this machine can read the data in {data} (mode {mode:04o}): type `chmod o= {data}`"
        )
    })
}

/// Returns a warning if any of the node's listeners is reachable from other machines.
fn exposure_warning(config: &NodeConfig) -> Option<String> {
    if !config.insecure {
        return None;
    }
    let listeners = [("gRPC", config.grpc), ("peer", config.peer), ("HTTP", config.http)];
    let listeners = listeners
        .into_iter()
        .chain(config.kafka.into_iter().chain(config.kafka_external).map(|address| ("Kafka", address)));
    let listeners = listeners.chain(config.amqp.map(|address| ("AMQP", address)));
    let listeners = listeners.chain(config.management.map(|address| ("HTTP", address)));
    let exposed = listeners.filter(|(_, address)| !address.ip().is_loopback());
    let names: Vec<String> = exposed.map(|(name, address)| format!("{name} on {address}")).collect();
    (!names.is_empty()).then(|| {
        format!(
            "insecure: nobody has to log in, and other machines can reach {}; anyone who connects can read, write and \
             delete everything",
            names.join(", ")
        )
    })
}
