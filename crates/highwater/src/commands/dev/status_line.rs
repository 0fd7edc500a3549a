//! Status line at the bottom of a terminal running `dev`. It shows the rates of produced and consumed
//! records, the total size of all topics, and the lag of consumer groups. The values are read from the nodes'
//! `/metrics` once per second. Nothing is shown if stderr is not a terminal.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _};
use std::net::SocketAddr;
use std::time::Duration;

use highwater_cli::output::{ProgressBar, bytes, clear_live_line, counted};
use highwater_https::DirectGet;
use highwater_types::topic_name::{DELAYED_TOPIC, GROUPS_TOPIC, SCHEMAS_TOPIC, STRAGGLERS_TOPIC};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// Interval between updates.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for a node's response during an update. A paused node does not respond.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(900);
/// Maximum number of bytes read from a node's metrics.
const METRICS_BYTES_MAX: usize = 8 << 20;
/// Internal topics that are excluded from the totals.
const INTERNAL: [&str; 4] = [GROUPS_TOPIC, DELAYED_TOPIC, SCHEMAS_TOPIC, STRAGGLERS_TOPIC];

/// Status line of a running `dev`. Dropping this value removes the line.
#[derive(Debug)]
pub(super) struct StatusLine {
    task: JoinHandle<()>,
}

/// Metrics summed over all nodes.
#[derive(Debug, Default)]
struct Totals {
    /// Number of nodes that responded.
    nodes: usize,
    /// Number of records produced since the nodes started. `bytes_in`, `records_out` and `bytes_out` cover
    /// the same period.
    records_in: u64,
    bytes_in: u64,
    records_out: u64,
    bytes_out: u64,
    /// Total size of all replicas, in bytes.
    stored: u64,
    topics: BTreeSet<String>,
    groups: usize,
    lag: u64,
}

impl StatusLine {
    /// Shows the status of the nodes at these HTTP addresses. Returns `None` if stderr is not a terminal.
    /// Must be called within a Tokio runtime.
    pub(super) fn show(nodes: Vec<SocketAddr>) -> Option<Self> {
        io::stderr().is_terminal().then(|| Self { task: tokio::spawn(watch(nodes)) })
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        self.task.abort();
        // Clear the line here, before the process prints its last message. `abort` does not wait for the task,
        // so the task could clear the line too late.
        clear_live_line();
    }
}

async fn watch(nodes: Vec<SocketAddr>) {
    let bar = ProgressBar::new(None);
    let mut updates = interval(UPDATE_INTERVAL);
    updates.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before: Option<(Totals, Instant)> = None;
    loop {
        updates.tick().await;
        let (now, at) = (read_metrics(&nodes).await, Instant::now());
        bar.show(0, &line(before.as_ref().map(|(totals, then)| (totals, at - *then)), &now, nodes.len()));
        before = Some((now, at));
    }
}

async fn read_metrics(nodes: &[SocketAddr]) -> Totals {
    let mut answers = JoinSet::new();
    for &node in nodes {
        answers.spawn(timeout(ANSWER_TIMEOUT, async move {
            let address = &node.to_string();
            DirectGet { address, path: "/metrics", tls: None, login: None, bytes_max: METRICS_BYTES_MAX }
                .send()
                .await
        }));
    }
    let mut totals = Totals::default();
    while let Some(answer) = answers.join_next().await {
        if let Ok(Ok(Ok((_, text)))) = answer {
            totals.add(&text);
        }
    }
    totals
}

impl Totals {
    /// Adds the metrics of one node. Ignores metrics that the status line does not show.
    fn add(&mut self, text: &str) {
        self.nodes += 1;
        for line in text.lines() {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            // Topic names contain no characters that are escaped in labels.
            let topic = labels.split_once("topic=\"").and_then(|(_, rest)| Some(rest.split_once('"')?.0));
            let Ok(value) = value.parse::<u64>() else { continue };
            if topic.is_some_and(|topic| INTERNAL.contains(&topic)) {
                continue;
            }
            match name {
                "highwater_topic_produced_records_total" => self.records_in += value,
                "highwater_topic_produced_bytes_total" => self.bytes_in += value,
                "highwater_topic_consumed_records_total" => self.records_out += value,
                "highwater_topic_consumed_bytes_total" => self.bytes_out += value,
                "highwater_group_topic_lag_records" => self.lag += value,
                "highwater_group_members" => self.groups += 1,
                "highwater_topic_log_bytes" => {
                    self.stored += value;
                    self.topics.extend(topic.map(str::to_owned));
                }
                _ => {}
            }
        }
    }
}

/// Formats the status line. `before` contains the previous totals and the time elapsed since then. When a node
/// restarts, its counters start at 0 again, so the rates are shown as 0 for one update.
fn line(before: Option<(&Totals, Duration)>, now: &Totals, nodes: usize) -> String {
    if now.nodes == 0 {
        return "no node answers".to_owned();
    }
    let mut parts = Vec::new();
    if now.nodes < nodes {
        parts.push(format!("{} of {nodes} nodes answer", now.nodes));
    }
    if let Some((before, since)) = before {
        let per_second = |now: u64, before: u64| {
            let micros = since.as_micros().max(1);
            u64::try_from(u128::from(now.saturating_sub(before)) * 1_000_000 / micros).unwrap_or(u64::MAX)
        };
        let flow = |name, records, data| format!("{name} {records} records/s {}/s", bytes(data));
        let records_in = per_second(now.records_in, before.records_in);
        let records_out = per_second(now.records_out, before.records_out);
        parts.push(flow("in", records_in, per_second(now.bytes_in, before.bytes_in)));
        parts.push(flow("out", records_out, per_second(now.bytes_out, before.bytes_out)));
    }
    parts.push(format!("{} of {}", counted(now.topics.len() as u64, "topic"), bytes(now.stored)));
    if now.groups > 0 {
        let groups = counted(now.groups as u64, "group");
        parts.push(format!("{groups} behind by {}", counted(now.lag, "record")));
    }
    parts.join("  |  ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics(records: u64, lag: u64) -> String {
        format!(
            "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n\
             # HELP highwater_topic_produced_records_total Records.\n\
             highwater_topic_produced_records_total{{topic=\"a\"}} {records}\n\
             highwater_topic_produced_records_total{{topic=\"__groups\"}} 1000000\n\
             highwater_topic_produced_bytes_total{{topic=\"a\"}} {}\n\
             highwater_topic_log_bytes{{topic=\"a\"}} 2000\n\
             highwater_topic_log_bytes{{topic=\"b\"}} 500\n\
             highwater_group_members{{group=\"a \\\"b\\\"\"}} 0\n\
             highwater_group_topic_lag_records{{group=\"a \\\"b\\\"\",topic=\"a\"}} {lag}\n\
             highwater_journal_sync_duration_seconds_sum 0.25\n",
            100 * records
        )
    }

    #[test]
    fn the_metrics_of_all_nodes_become_one_line() {
        let (mut before, mut now) = (Totals::default(), Totals::default());
        assert_eq!(line(None, &before, 2), "no node answers");
        before.add(&metrics(100, 0));
        now.add(&metrics(300, 7));
        assert_eq!(
            line(Some((&before, Duration::from_secs(2))), &now, 1),
            "in 100 records/s 10.0 kB/s  |  out 0 records/s 0 B/s  |  2 topics of 2.5 kB  |  1 group behind by 7 records"
        );
        assert_eq!(
            line(None, &before, 2),
            "1 of 2 nodes answer  |  2 topics of 2.5 kB  |  1 group behind by 0 records"
        );
        // The node restarted, so its counters are lower than before.
        assert!(line(Some((&now, Duration::from_secs(1))), &before, 1).starts_with("in 0 records/s 0 B/s"));
    }
}
