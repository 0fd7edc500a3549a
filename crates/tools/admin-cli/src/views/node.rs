//! Output of `node list` and `node describe`.

use std::time::Duration;

use highwater_cli::output::{Cell, Screen, Table, Tone, bytes, span};
use highwater_diagnosis::DAMAGED_AT_START;
use highwater_diagnosis::{MetadataRole, NodeMode, NodeView};

/// Returns the node's state in one or two words.
fn state(node: &NodeView) -> Cell {
    if node.is_vacated {
        return Cell::toned(if node.is_reachable { "disk full" } else { "dead" }, Some(Tone::Notice));
    }
    let mode = match node.mode {
        NodeMode::Active if node.is_reachable && node.read_only_reason.is_some() => {
            return Cell::toned("read only", Some(Tone::Bad));
        }
        NodeMode::Active if node.is_reachable => return Cell::toned("up", Some(Tone::Good)),
        NodeMode::Active => "",
        NodeMode::Maintenance => "maintenance",
        NodeMode::Draining if node.replicas == 0 => "drained",
        NodeMode::Draining => "draining",
        NodeMode::Unknown => "unknown mode",
    };
    match (node.is_reachable, mode) {
        (true, mode) => Cell::toned(mode, Some(Tone::Notice)),
        (false, "") => Cell::toned("unreachable", Some(Tone::Bad)),
        (false, mode) => Cell::toned(format!("unreachable, {mode}"), Some(Tone::Bad)),
    }
}

fn role(node: &NodeView) -> &'static str {
    match node.metadata_role {
        MetadataRole::Voter => "voter",
        MetadataRole::Learner => "learner",
        MetadataRole::Missing => "joining",
        MetadataRole::Unknown => "?",
    }
}

fn uptime(node: &NodeView) -> String {
    node.uptime_ms.map_or_else(String::new, |ms| span(Duration::from_millis(ms)))
}

fn disk(node: &NodeView) -> String {
    match (node.disk_free_bytes, node.disk_free_percent()) {
        (Some(free), Some(percent)) => format!("{} ({percent}%)", bytes(free)),
        _ => String::new(),
    }
}

pub(crate) fn render_node(node: &NodeView, screen: &Screen) -> String {
    let mut facts: Vec<(&str, Cell)> = Vec::new();
    let mut fact = |name, text: String| facts.push((name, text.into()));
    fact("node", node.node_id.to_string());
    fact("metadata", role(node).to_owned());
    fact("leads", counted_or_unknown(node.leaders));
    fact("replicas", format!("{}, preferred as leader of {}", node.replicas, node.preferred_leaders));
    if let (Some(total), Some(data)) = (node.disk_total_bytes, node.data_bytes) {
        fact("disk", format!("{} free of {}, its data takes {}", disk(node), bytes(total), bytes(data)));
    }
    if let Some(version) = &node.server_version {
        fact("version", format!("{version}, up for {}", uptime(node)));
    }
    let held = node
        .feature_level_held_below()
        .map(|newest| format!(", held below {newest} by cluster.feature_level_max"));
    fact("feature level", format!("up to {}{}", node.feature_level_supported, held.unwrap_or_default()));
    fact("rack", node.rack.clone().unwrap_or_else(|| "none".to_owned()));
    fact("address", format!("{}, for nodes {}", node.address, node.peer_address));
    fact("incarnation", node.incarnation.clone());
    facts.insert(1, ("state", state(node)));
    let mut bad = |name, text: String| facts.insert(2, (name, Cell::toned(text, Some(Tone::Bad))));
    if let Some(error) = &node.error {
        let ago =
            node.last_seen_ms.map(|ms| format!(", last heard of {} ago", span(Duration::from_millis(ms))));
        bad("no answer", format!("{error}{}", ago.unwrap_or_default()));
    }
    if let Some(reason) = &node.read_only_reason {
        bad("read only", reason.clone());
    }
    if let Some(count) = node.quarantined.filter(|count| *count > 0) {
        bad("quarantined", count.to_string());
    }
    let line = |(name, cell): (&str, Cell)| format!("{name:<13}  {}\n", cell.paint(screen));
    let ways = ways_back(node).into_iter().map(|way| screen.wrap(&way, 2));
    let ways: String = ways.collect();
    facts.into_iter().map(line).chain((!ways.is_empty()).then(|| format!("\nwhat to do:\n{ways}"))).collect()
}

/// Lists the alternatives for which the status has no room.
fn ways_back(node: &NodeView) -> Vec<String> {
    let id = node.node_id;
    let is_damaged = node.error.as_deref().is_some_and(|error| error.starts_with(DAMAGED_AT_START));
    if is_damaged || node.read_only_reason.is_some() {
        let usual = match node.only_replicas {
            0 => "keep it running: it recovers once the other nodes are up and have all its data",
            _ => {
                "copy what can still be read from the topics with only this replica, and delete them: it then recovers"
            }
        };
        let snapshots = "if all disks came back from snapshots, stop all nodes and run `highwater recover --snapshot` on each";
        let alone =
            "if there are no other nodes, check its data with `highwater inspect`, and restore a backup";
        return [usual, snapshots, alone].map(str::to_owned).into();
    }
    if node.is_reachable {
        return Vec::new();
    }
    vec![
        "if it is running, check the network, its certificate and its cluster.seeds".to_owned(),
        "if its disk is lost, start it with an empty one".to_owned(),
        format!(
            "if its machine is lost, write a file for another with `highwater cluster prepare --move {id} HOST`"
        ),
        format!("to do without it, run `highwater node drain {id}`, then `highwater node remove {id}`"),
    ]
}

pub(crate) fn node_table(nodes: &[NodeView]) -> Table {
    let headings = [
        "NODE",
        "STATE",
        "LEADS",
        "REPLICAS",
        "QUARANTINED",
        "DISK FREE",
        "METADATA",
        "RACK",
        "VERSION",
        "UP",
        "ADDRESS",
    ];
    let optional = &["UP", "METADATA", "VERSION", "RACK", "DISK FREE", "QUARANTINED"];
    let mut table = Table::new(&headings).optional(optional);
    for node in nodes {
        let quarantined = node.quarantined.filter(|count| *count > 0).map(|count| count.to_string());
        table.row(vec![
            node.node_id.to_string().into(),
            state(node),
            counted_or_unknown(node.leaders).into(),
            node.replicas.to_string().into(),
            Cell::toned(quarantined.unwrap_or_default(), Some(Tone::Bad)),
            disk(node).into(),
            role(node).to_owned().into(),
            node.rack.clone().unwrap_or_default().into(),
            node.server_version.clone().unwrap_or_default().into(),
            uptime(node).into(),
            node.address.clone().into(),
        ]);
    }
    table
}

fn counted_or_unknown(count: Option<u32>) -> String {
    count.map_or_else(|| "?".to_owned(), |count| count.to_string())
}
