//! Imports RabbitMQ's definitions at each start, before the node is ready.
//!
//! The node already serves gRPC meanwhile, because the other nodes of a new cluster join through it.

use std::path::PathBuf;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_definitions::{DefinitionsFile, ImportOptions, Kind, Report, parse};
use highwater_gateway::access::Login;
use highwater_management::ManagementSession;
use highwater_types::wording::escaped;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::config::NodeConfig;
use crate::error::StartError;
use crate::http::Health;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Only the metadata leader imports at once. Another node does so when nothing has happened for this long. Otherwise,
/// each would hash a plain password with its own salt, and end the logins that the first one has accepted.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);
/// After `highwater cluster init`, no setting says how many nodes are about to join. They do so within this time.
const JOIN_PATIENCE: Duration = Duration::from_secs(10);
/// More nodes than this give a queue no further replica by default.
const USUAL_REPLICAS: u32 = 3;

/// Checks [`NodeConfig::definitions`] as far as that is possible without the cluster.
///
/// # Errors
/// Returns an error with all problems of the file.
pub fn check_definitions(config: &NodeConfig) -> Result<(), StartError> {
    let Some(import) = ImportAtStart::read(config)? else { return Ok(()) };
    let problems = DefinitionsFile::read(&import.file, &import.options).report.problems;
    if problems.is_empty() { Ok(()) } else { Err(import.refused(problems.lines())) }
}

pub(super) struct ImportAtStart {
    path: PathBuf,
    file: Vec<u8>,
    options: ImportOptions,
}

impl ImportAtStart {
    /// Fails only if nothing can be read, so that the import itself names all other problems together.
    pub(super) fn read(config: &NodeConfig) -> Result<Option<Self>, StartError> {
        let Some(path) = config.definitions.clone() else { return Ok(None) };
        let options = ImportOptions {
            skips_unsupported: config.skips_unsupported_definitions,
            ..ImportOptions::default()
        };
        let mut import = Self { path, file: Vec::new(), options };
        import.file = std::fs::read(&import.path).map_err(|error| import.refused(vec![error.to_string()]))?;
        parse(&import.file).map_err(|problems| import.refused(problems.lines()))?;
        Ok(Some(import))
    }

    /// Waits for the cluster without a timeout, and shows the reason as the node's health.
    pub(super) async fn run(&self, node: &Node, session: &ManagementSession) -> Result<(), StartError> {
        let cluster = node.broker.cluster();
        let waits =
            |reason: &str| node.readiness.set(Health::Waiting(format!("importing the definitions: {reason}")));
        let started = Instant::now();
        let (mut changes, mut progressed) = (0, started);
        waits("in progress");
        // A node with damaged data can change nothing, and never becomes ready.
        while cluster.read_only().is_none() {
            // Queues get as many replicas as there are nodes at their creation.
            let may_grow = node.config.first_voters.is_empty()
                && !node.config.founds()
                && started.elapsed() < JOIN_PATIENCE;
            let is_complete = cluster
                .has_first_nodes(node.config.default_replication_factor.or(may_grow.then_some(USUAL_REPLICAS)));
            let leads = cluster.describe().is_ok_and(|cluster| cluster.controller == Some(node.id()));
            let is_dry_run = !is_complete || (!leads && progressed.elapsed() < LEADER_PATIENCE);
            let options = ImportOptions { is_dry_run, ..self.options.clone() };
            match session.import(&self.file, &options).await.map_err(BrokerError::from) {
                Ok(report) if report.problems.is_empty() && (!is_dry_run || report.changes() == 0) => {
                    self.log(&report, node.config.login());
                    break;
                }
                Ok(_) if !is_complete => {
                    waits("waiting for all of cluster.first_voters, and for topic.replication_factor nodes");
                    progressed = Instant::now();
                }
                Ok(report) if !report.problems.is_empty() => return Err(self.refused(report.problems.lines())),
                Ok(report) if report.changes() != changes => {
                    (changes, progressed) = (report.changes(), Instant::now())
                }
                Ok(_) => {}
                Err(error) if error.code.is_retriable() => waits(&error.message),
                Err(error) => return Err(self.refused(vec![error.message])),
            }
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    fn log(&self, report: &Report, login: Login) {
        for skipped in &report.skipped {
            tracing::warn!("the import has skipped {}", escaped(skipped));
        }
        for note in &report.notes {
            tracing::warn!("{}", escaped(note));
        }
        if login == Login::NotRequired && report.counts.contains_key(&Kind::User) {
            tracing::warn!("{}", Report::NOT_ENFORCED);
        }
        tracing::info!(file = %self.path.display(), changes = report.changes(), "the definitions are imported");
    }

    fn refused(&self, problems: Vec<String>) -> StartError {
        StartError::Definitions { path: self.path.clone(), problems }
    }
}
