//! `highwater recover`: restores a cluster that has permanently lost a majority of its voters, using the data
//! of one stopped node.
//!
//! The command reports how up to date the node's data is, and makes the node the only voter in each of its Raft
//! groups. With `--snapshot`, it prepares one node of a cluster whose disks have all come back from snapshots.

mod report;
mod stopped_node;

use std::path::PathBuf;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{print_json, print_text, say};
use highwater_types::{Clock as _, ClusterId, SystemClock, SystemRandom};
use serde_json::json;

use self::report::Report;
use self::stopped_node::StoppedNode;
use highwater_admin_cli::confirm::confirm_by_word;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("what").required(true))]
#[command(after_help = examples!(
    "highwater recover --inspect --data /var/lib/highwater    # on every survivor",
    "highwater recover --unsafe --data /var/lib/highwater     # on the one with the most data",
    "highwater recover --snapshot --data /var/lib/highwater   # on every node, after restoring all volumes",
))]
pub(crate) struct RecoverArgs {
    /// Data directory of the stopped node
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Journal directory of the stopped node, if it has one (data.journal_dir)
    #[arg(long, value_name = "DIR")]
    journal_dir: Option<PathBuf>,
    /// Show how up to date the node's copy of each partition is, to find the surviving node with the most data.
    /// Changes nothing in the directory, except that it runs the same crash recovery as every node start
    #[arg(long, group = "what")]
    inspect: bool,
    /// Make this node the only member of a new cluster that keeps the node's data. Records that exist only on
    /// other nodes are lost
    #[arg(long = "unsafe", group = "what")]
    is_unsafe: bool,
    /// All nodes have come back from snapshots of their disks. Run this on each before you start any. Each partition
    /// then continues with its most complete replica
    #[arg(long, group = "what")]
    snapshot: bool,
    /// Do not ask for confirmation
    #[arg(long, requires = "is_unsafe")]
    yes: bool,
}

pub(crate) async fn run(args: &RecoverArgs, format: OutputFormat) -> Result<(), CliError> {
    let mut node = StoppedNode::open(&args.data, args.journal_dir.as_deref())?;
    let done = match args.snapshot {
        true => accept_snapshot(format, &node).await,
        false => report_and_recover(args, format, &mut node).await,
    };
    let closed = node.close().await;
    done.and(closed)
}

async fn accept_snapshot(format: OutputFormat, node: &StoppedNode) -> Result<(), CliError> {
    node.accept_snapshot().await?;
    let id = node.identity().node;
    match format {
        OutputFormat::Json => print_json(&json!({ "node_id": id.0 })),
        OutputFormat::Table => print_text(&format!(
            "done: node {id} continues from this snapshot\n\n\
             Run this command on every other node too, and then start all of them. Each partition waits for all its \
             replicas.\n"
        )),
    }
}

async fn report_and_recover(
    args: &RecoverArgs,
    format: OutputFormat,
    node: &mut StoppedNode,
) -> Result<(), CliError> {
    let report = Report::of(node)?;
    if args.inspect {
        return match format {
            OutputFormat::Json => print_json(&report.to_json()),
            OutputFormat::Table => print_text(&report.render()),
        };
    }
    // With `--output json`, stdout is reserved for the result. The report is printed to stderr, because the
    // user must read it before confirming.
    let shown = format!("{}{}", report.render(), report.warning());
    match format {
        OutputFormat::Json => say(&shown),
        OutputFormat::Table => print_text(&shown)?,
    }
    node.check()?;
    let what = format!("Node {} will become the only voter of all its groups.", report.node);
    confirm_by_word(&what, &format!("node {}", report.node), args.yes)?;
    let (fresh, now) = (ClusterId::draw(&SystemRandom), SystemClock.now());
    let record = node.recover(fresh, now).await?;
    if format == OutputFormat::Json {
        return print_json(&json!({
            "cluster_id": record.cluster.to_string(),
            "cluster_id_before": report.cluster.to_string(),
            "groups": report.to_json()["groups"],
        }));
    }
    print_text(&format!(
        "done: node {} is the only member of cluster {}\n\n\
         Start it. Then, for every other node: back up its data directory, empty the directory, and start the node with \
         node {} as its seed. It joins as a new member and gets its replicas back. A node that is started with its old data \
         is rejected and exits.\n",
        report.node, record.cluster, report.node
    ))
}
