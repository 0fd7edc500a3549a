//! `highwater node drain`, `maintenance` and `activate`: change a node's mode and wait until it is in effect.

use std::time::Duration;

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text, say};
use highwater_client::{Client, v1};
use serde::Serialize;
use tokio::time::Instant;

use super::may_stop::{DEFAULT_TIMEOUT, until_safe};
use super::{ModeArgs, NodeDetails, fetch_node};
use crate::views::{NodeMode, NodeProgress, NodeView, stuck_lines};
use crate::wait::{PollResult, Wait};

/// Time after which a drain is considered stuck if no replica is moving. The cluster plans new moves every few
/// seconds.
const STUCK_AFTER: Duration = Duration::from_secs(10);

/// Printed after a node without replicas is activated.
const REFILL_HINT: &str = "it holds no replicas; the balancer moves some to it. If that is off, use `highwater reassign plan --balance \
     --file plan.json` and `highwater reassign apply plan.json`\n";

#[derive(Debug, Serialize)]
struct ModeChange {
    node_id: u64,
    mode: NodeMode,
    #[serde(flatten)]
    progress: NodeProgress,
}

/// With `force`, a node in maintenance may stop even if the cluster needs it.
pub(super) async fn run(
    args: &ModeArgs,
    mode: v1::NodeMode,
    force: bool,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let (node, began) = (args.node, Instant::now());
    let messages = Messages::new(node, mode);
    let wait = Wait::new(&args.wait, messages.unfinished.clone(), messages.hint.clone());
    let described = wait.call(set_mode(node, mode, client)).await?;
    // Do not wait for an unreachable node to become active, because it cannot lead any partitions until it is
    // started.
    let waits = args.wait.is_wanted() && (mode != v1::NodeMode::Active || described.node.is_reachable);
    let mut progress = described.progress;
    if waits {
        progress = wait_until_done(&wait, node, client).await?;
    }
    // The mode is set first. If two nodes enter maintenance at once, each check then counts the other node as stopped.
    if mode == v1::NodeMode::Maintenance && progress.is_done {
        let give_up_at = match args.wait.timeout() {
            _ if force || !waits => began,
            Some(timeout) => began + timeout,
            None => Instant::now() + DEFAULT_TIMEOUT,
        };
        match until_safe(node, give_up_at, client).await? {
            check if check.may_stop => {}
            check if force => say(&format!("warning: if node {node} stops, {}", check.summary())),
            check => {
                return Err(CliError::MustNotStop { node, dangers: check.dangers(), is_in_maintenance: true });
            }
        }
    }
    if format == OutputFormat::Json {
        return print_json(&ModeChange { node_id: node, mode: mode.into(), progress });
    }
    match (progress.is_done, described.node.is_reachable) {
        (false, false) if mode == v1::NodeMode::Active => print_text(&format!(
            "node {node} is active but does not answer: it leads again once it is started\n"
        )),
        (true, _) => match progress.unavailable() {
            None => {
                let rest = if mode == v1::NodeMode::Active {
                    refill_hint(&described.node, &wait, client).await
                } else {
                    ""
                };
                print_text(&format!("{}\n{rest}", messages.done))
            }
            Some(unavailable) => print_text(&format!(
                "node {node} has handed over all partitions that others can lead, and can be restarted; {unavailable}\n\
                 when it is up again: `highwater node activate {node}`\n"
            )),
        },
        (false, _) => {
            print_text(&format!("{}: {}\n{}\n", messages.accepted, progress.summary(), messages.hint))
        }
    }
}

/// Returns a hint if the node has no replicas and the cluster has partitions to move to it. Otherwise returns
/// an empty string.
async fn refill_hint(node: &NodeView, wait: &Wait, client: &Client) -> &'static str {
    if node.replicas > 0 {
        return "";
    }
    // Ignore an error, because the node is active even if this call fails.
    let status = wait.call(async { Ok(client.admin().cluster_status().await?) }).await;
    if status.is_ok_and(|status| status.partitions > 0) { REFILL_HINT } else { "" }
}

async fn set_mode(node: u64, mode: v1::NodeMode, client: &Client) -> Result<NodeDetails, CliError> {
    client.admin().set_node_mode(v1::SetNodeModeRequest { node_id: node, mode: mode.into() }).await?;
    fetch_node(node, client).await
}

async fn wait_until_done(wait: &Wait, node: u64, client: &Client) -> Result<NodeProgress, CliError> {
    let mut stuck_since: Option<Instant> = None;
    wait.until(async || {
        let NodeDetails { progress, stop_check, node: described } = fetch_node(node, client).await?;
        if progress.is_done {
            return Ok(PollResult::Done(progress));
        }
        if described.mode == NodeMode::Maintenance && !stop_check.may_stop {
            return Ok(PollResult::Pending(format!(
                "node {node}: {}; {}",
                progress.summary(),
                stop_check.summary()
            )));
        }
        if !progress.is_stuck() {
            stuck_since = None;
        } else if stuck_since.get_or_insert_with(Instant::now).elapsed() >= STUCK_AFTER {
            return Err(CliError::DrainStuck { node, stuck: stuck_lines(&progress.stuck) });
        }
        Ok(PollResult::Pending(format!("node {node}: {}", progress.summary())))
    })
    .await
}

/// Messages printed for a mode change.
struct Messages {
    accepted: String,
    unfinished: String,
    done: String,
    hint: String,
}

impl Messages {
    fn new(node: u64, mode: v1::NodeMode) -> Self {
        let back = format!("`highwater node activate {node}`");
        match mode {
            v1::NodeMode::Draining => Self {
                accepted: format!("node {node} is being drained"),
                unfinished: format!("node {node} is not drained"),
                done: format!(
                    "node {node} is drained and holds no replicas; remove it with `highwater node remove {node}`"
                ),
                hint: format!(
                    "the cluster continues: `highwater node drain {node}` shows the progress, {back} cancels it"
                ),
            },
            v1::NodeMode::Maintenance => Self {
                accepted: format!("node {node} is in maintenance"),
                unfinished: format!("node {node} still leads"),
                done: format!("node {node} leads nothing and can be restarted; when it is up again: {back}"),
                hint: format!(
                    "the cluster continues: `highwater node maintenance {node}` shows the progress, {back} cancels it"
                ),
            },
            v1::NodeMode::Active | v1::NodeMode::Unspecified => Self {
                accepted: format!("node {node} is active"),
                unfinished: format!("node {node} does not lead all its preferred partitions"),
                done: format!("node {node} is active and leads its preferred partitions"),
                hint: format!("the cluster continues: `highwater node describe {node}` shows the progress"),
            },
        }
    }
}
