//! `highwater cluster init`: creates a cluster from nodes that are waiting to join one.
//!
//! The command first queries the state of every node, and changes nothing if there is a problem. An
//! interrupted run can be resumed by running the command again.

mod plan;

use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{print_json, print_text, say};
use highwater_client::{ClientConfig, Contact, NodeState};
use highwater_types::limits::NODES_PER_CLUSTER_MAX;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::plan::{ContactedNode, InitPlan};

/// Timeout for a node to open its data, and for all nodes to join the cluster.
const DEADLINE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster init --server node-1.example.com:7400",
    "highwater cluster init --voters node-1:7400,node-2:7400,node-3:7400",
))]
pub(crate) struct InitArgs {
    /// gRPC addresses of the cluster's first nodes. Up to three of them become voters in the cluster's
    /// metadata group [default: the node at --server and its seeds]
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    voters: Vec<String>,
}

pub(crate) async fn run(args: &InitArgs, config: &ClientConfig, format: OutputFormat) -> Result<(), CliError> {
    let is_named = !args.voters.is_empty();
    let nodes = contact_all(if is_named { &args.voters } else { &config.servers }, is_named, config).await?;
    let found = |problems| CliError::CannotInitialize { problems };
    let plan = InitPlan::plan(&nodes).map_err(found)?;
    if format == OutputFormat::Table {
        announce(&plan, &nodes)?;
    }
    let was_there = plan.is_done();
    carry_out(&plan, &nodes, config).await?;
    wait_until_members(&nodes, config).await?;
    let addresses: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    if format == OutputFormat::Json {
        let nodes = nodes.iter().map(|node| json!({ "node_id": node.who.node.0, "address": node.address }));
        return print_json(&json!({
            "cluster_id": plan.cluster.to_string(),
            "founded": plan.founder.is_some(),
            "changed": !was_there,
            "nodes": nodes.collect::<Vec<_>>(),
        }));
    }
    let done = if was_there { "nothing to do" } else { "done" };
    print_text(&format!("{done}; see `highwater cluster describe --server {}`\n", addresses.join(",")))
}

/// Queries the identity and state of all nodes, including the seeds of nodes that are not members yet. Returns
/// the nodes sorted by id.
async fn contact_all(
    addresses: &[String],
    is_named: bool,
    config: &ClientConfig,
) -> Result<Vec<ContactedNode>, CliError> {
    let mut nodes: Vec<ContactedNode> = Vec::new();
    let mut problems = Vec::new();
    let mut to_ask: Vec<(String, Option<String>)> =
        addresses.iter().map(|address| (address.trim().to_owned(), None)).collect();
    let mut asked = 0;
    while let Some((address, seed_of)) = to_ask.get(asked).cloned() {
        asked += 1;
        let contact = Contact::with_config(&address, config.clone())?;
        let who = match identify(&contact).await {
            Ok(who) => who,
            Err(error) => {
                let of = seed_of.map(|node| format!(", a seed of {node}")).unwrap_or_default();
                problems.push(format!("{address}{of}: {error}"));
                continue;
            }
        };
        if nodes.iter().any(|node| node.who.process == who.process) {
            continue;
        }
        let node = ContactedNode { address, who };
        // A node that is not a member yet may be waiting for one of its seeds to bootstrap the cluster, so
        // contact its seeds too. Members no longer need their seeds.
        let waits = match node.who.state {
            NodeState::Unborn => true,
            NodeState::Awaiting(_) => !node.who.is_founder,
            NodeState::Opening | NodeState::Member(_) => false,
        };
        if waits {
            for seed in &node.who.seeds {
                if !to_ask.iter().any(|(known, _)| known == seed) && to_ask.len() < NODES_PER_CLUSTER_MAX {
                    to_ask.push((seed.clone(), Some(node.to_string())));
                }
            }
        }
        match seed_of {
            Some(seed_of) if is_named && node.who.state == NodeState::Unborn => problems.push(format!(
                "{node} is a seed of {seed_of} but not among --voters: add it there, or remove it from the seeds"
            )),
            _ => nodes.push(node),
        }
    }
    if !problems.is_empty() {
        return Err(CliError::CannotInitialize { problems });
    }
    nodes.sort_by_key(|node| node.who.node);
    Ok(nodes)
}

/// Waits up to `DEADLINE` for the node to open its data, and returns the node's identity and state.
async fn identify(contact: &Contact) -> Result<highwater_client::Introduced, CliError> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let who = contact.identify().await?;
        if who.state != NodeState::Opening || Instant::now() >= deadline {
            return Ok(who);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn announce(plan: &InitPlan, nodes: &[ContactedNode]) -> Result<(), CliError> {
    let cluster = plan.cluster;
    let mut text = match plan.founder {
        Some(founder) => format!("creating cluster {cluster}\n  {} starts it\n", nodes[founder]),
        None if plan.is_done() => format!("cluster {cluster} is already initialized\n"),
        None => format!("cluster {cluster} already exists\n"),
    };
    for &index in &plan.joining {
        text.push_str(&format!("  {} joins it\n", nodes[index]));
    }
    print_text(&text)
}

/// Tells the joining nodes, one at a time, to join the cluster. Then tells the founder, if there is one, to
/// bootstrap the cluster.
async fn carry_out(plan: &InitPlan, nodes: &[ContactedNode], config: &ClientConfig) -> Result<(), CliError> {
    for &index in plan.joining.iter().chain(&plan.founder) {
        let node = &nodes[index];
        let founds = Some(index) == plan.founder;
        // Each node gets the addresses of all others. The founder's address comes first, because the founder
        // is the first node that can confirm that the cluster exists.
        let first = plan.founder.into_iter().chain(0..nodes.len());
        let mut ask: Vec<String> = Vec::new();
        for other in first.filter(|&other| other != index).map(|other| &nodes[other].address) {
            if !ask.contains(other) {
                ask.push(other.clone());
            }
        }
        let contact = Contact::with_config(&node.address, config.clone())?;
        let told = contact.give_birth(&node.who, plan.cluster, founds, &ask).await;
        told.map_err(|cause| CliError::NodeNotInitialized { node: node.to_string(), cause })?;
    }
    Ok(())
}

async fn wait_until_members(nodes: &[ContactedNode], config: &ClientConfig) -> Result<(), CliError> {
    let deadline = Instant::now() + DEADLINE;
    for node in nodes {
        let contact = Contact::with_config(&node.address, config.clone())?;
        let mut said = false;
        loop {
            let state = contact.identify().await.map(|who| who.state);
            if matches!(state, Ok(NodeState::Member(_))) {
                break;
            }
            if Instant::now() >= deadline {
                let seconds = DEADLINE.as_secs();
                return Err(CliError::NodeNotJoined { node: node.to_string(), seconds });
            }
            if !std::mem::replace(&mut said, true) {
                say(&format!("waiting for {node}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}
