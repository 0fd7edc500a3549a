//! `highwater node describe`: shows a node, the replicas moving to or from it, and the work that remains before
//! its mode takes effect.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, Tone, print_json, print_text};
use highwater_client::Client;
use serde::Serialize;

use super::{NodeDetails, fetch_node};
use crate::views::{NodeProgress, NodeView, reassignment_table, render_node};

/// Output of `node describe --output json`.
#[derive(Debug, Serialize)]
struct DescribedNode {
    #[serde(flatten)]
    node: NodeView,
    progress: NodeProgress,
}

pub(super) async fn run(node: u64, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let NodeDetails { node, progress, .. } = fetch_node(node, client).await?;
    if format == OutputFormat::Json {
        return print_json(&DescribedNode { node, progress });
    }
    let screen = Screen::stdout();
    let mut text = render_node(&node, &screen);
    if !progress.is_done {
        text.push_str(&format!("{:<13}  {}\n", "to do", progress.summary()));
    }
    for stuck in &progress.stuck {
        let line = screen.wrap(&format!("{} cannot move: {}", stuck.name(), stuck.reason), 0);
        text.push_str(&format!("\n{}\n", screen.paint(line.trim_end(), Some(Tone::Bad))));
    }
    if !progress.moves.is_empty() {
        text.push('\n');
        text.push_str(&reassignment_table(&progress.moves).render_on(&screen));
    }
    print_text(&text)
}
