//! Output of `cluster status`: problems and notices with advice on what to do, followed by the nodes.

use highwater_cli::output::{Screen, Tone, bytes, counted};
use highwater_diagnosis::{Backup, Balancing, ClusterStatus};

use super::node::node_table;
use super::{cluster_label, ids};

pub(crate) fn render_status(status: &ClusterStatus, screen: &Screen) -> String {
    let (word, tone) = if status.is_healthy { ("healthy", Tone::Good) } else { ("unhealthy", Tone::Bad) };
    let count = match status.problems.len() {
        0 => String::new(),
        count => format!(": {}", counted(count as u64, "problem")),
    };
    let mut text = format!("{}{count}\n\n", screen.paint(word, Some(tone)));
    for (findings, tone) in [(&status.problems, Tone::Bad), (&status.notices, Tone::Notice)] {
        for finding in findings {
            let message = screen.wrap(&finding.message, 2);
            text.push_str(&screen.paint(message.trim_end_matches('\n'), Some(tone)));
            text.push('\n');
            text.push_str(&screen.wrap(&finding.next, 6));
        }
        if !findings.is_empty() {
            text.push('\n');
        }
    }
    text.push_str(&facts(status, screen));
    text.push('\n');
    text.push_str(&node_table(&status.nodes).render_on(screen));
    text
}

fn facts(status: &ClusterStatus, screen: &Screen) -> String {
    let leader = match status.controller_node_id {
        Some(node) => format!("led by node {node}"),
        None => "without a leader".to_owned(),
    };
    let version = format!("version {}, feature level {}", status.metadata_version, status.feature_level);
    let voters = match status.metadata_voter_ids.as_slice() {
        [] => String::new(),
        voters => format!(", voters {}", ids(voters)),
    };
    let all_well = status.unavailable.count + status.under_replicated.count + status.quarantined.count == 0;
    let partitions = match status.partitions {
        0 => "none yet: `highwater topic create NAME`".to_owned(),
        1 if all_well => "1, with a leader and all of its replicas".to_owned(),
        count if all_well => format!("{count}, each with a leader and all of its replicas"),
        count => count.to_string(),
    };
    let fact = |name, text: String| screen.fact(name, 12, &text);
    [
        fact("cluster", cluster_label(&status.cluster_name, &status.cluster_id)),
        fact("metadata", format!("{leader}{voters}; {version}")),
        fact("partitions", partitions),
        status
            .backup
            .iter()
            .map(|backup| fact("bucket", bucket(backup)) + &fact("backup", backup.summary()))
            .collect(),
        // A single node has nothing to balance.
        status
            .balancing
            .iter()
            .filter(|_| status.nodes.len() > 1)
            .map(|balancing| balancer(balancing, screen))
            .collect(),
    ]
    .concat()
}

fn bucket(backup: &Backup) -> String {
    let sizes = [(backup.cold_bytes, "only there"), (backup.backlog_bytes, "to upload")]
        .into_iter()
        .filter(|(size, _)| *size > 0);
    sizes.fold(backup.bucket.clone(), |text, (size, what)| format!("{text}; {} {what}", bytes(size)))
}

fn balancer(balancing: &Balancing, screen: &Screen) -> String {
    let state = match balancing {
        Balancing { is_balanced: true, .. } => "on, with nothing to move",
        Balancing { is_enabled: true, .. } => "on",
        _ => "off: `highwater cluster set balance.enable=true` turns it on",
    };
    let pinned = match balancing.pinned_partitions {
        count @ 1.. if balancing.is_enabled => {
            format!("; leaves alone {} that an operator placed", counted(count.into(), "partition"))
        }
        _ => String::new(),
    };
    let activities = balancing.activities.iter().map(|activity| screen.fact("", 12, activity));
    std::iter::once(screen.fact("balancer", 12, &format!("{state}{pinned}"))).chain(activities).collect()
}
