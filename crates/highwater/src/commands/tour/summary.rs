//! The table printed at the end of the tour.

use std::time::Duration;

use highwater_checker::{Report, Violation};
use highwater_cli::output::{Table, bytes};
use tokio::time::Instant;

use super::producers::Produced;
use super::record;

/// Results of the tour.
#[derive(Debug)]
pub(super) struct Summary {
    acknowledged: u64,
    acknowledged_bytes: u64,
    given_up: u64,
    read: u64,
    report: Report,
    /// For each partition led by the killed node, the time from the kill to the first acknowledgement of a
    /// record sent after it. `None` if no such record was acknowledged.
    unavailable: Vec<Option<Duration>>,
}

impl Summary {
    /// Creates the summary. `read` is the number of records read back. `killed` is the time at which a node was
    /// killed, and `led` contains the partitions that it led.
    pub(super) fn new(produced: &[Produced], read: u64, report: Report, killed: Instant, led: &[u32]) -> Self {
        let acknowledged = || produced.iter().flat_map(|partition| &partition.acknowledged);
        let unavailable = |partition: &Produced| {
            let first = partition.acknowledged.iter().find(|record| record.sent_at > killed);
            first.map(|first| first.acknowledged_at - killed)
        };
        Self {
            acknowledged: acknowledged().count() as u64,
            acknowledged_bytes: acknowledged().map(|record| record::bytes_of(record.number)).sum(),
            given_up: produced.iter().map(|partition| partition.given_up).sum(),
            read,
            report,
            unavailable: produced.iter().filter(|of| led.contains(&of.partition)).map(unavailable).collect(),
        }
    }

    pub(super) fn is_promise_kept(&self) -> bool {
        self.report.is_empty()
    }

    /// Returns the table, followed by a description of all violations.
    pub(super) fn text(&self, took: Duration) -> String {
        let mut table = Table::new(&["", "", ""]);
        let mut row = |name: &str, value: String, remark: String| {
            table.row(vec![format!("  {name}"), value, remark]);
        };
        let seconds = |time: Option<Duration>| {
            time.map_or("never".to_owned(), |time| format!("{:.2} s", time.as_secs_f64()))
        };
        let first = self.unavailable.iter().copied().flatten().min();
        let last = if self.unavailable.contains(&None) {
            None
        } else {
            self.unavailable.iter().copied().flatten().max()
        };
        let remark = if self.unavailable.len() > 1 {
            format!("in the last of its {} partitions: {}", self.unavailable.len(), seconds(last))
        } else {
            String::new()
        };
        row("first ack after the kill", seconds(first), remark);
        row("acknowledged", format!("{} records", self.acknowledged), bytes(self.acknowledged_bytes));
        row("read back", format!("{} records", self.read), String::new());
        if self.given_up > 0 {
            row("given up by the producer", self.given_up.to_string(), "never acknowledged".to_owned());
        }
        let count = |violation| self.report.count(violation).to_string();
        row("lost", count(Violation::Lost), "acknowledged, but missing".to_owned());
        row("duplicated", count(Violation::Duplicated), String::new());
        row("out of order", count(Violation::Reordered), String::new());
        row("changed", count(Violation::Corrupted), String::new());
        let (table, report) = (table.render(), &self.report);
        format!("{table}\n{report}in {:.1} s; nothing is left behind\n", took.as_secs_f64())
    }
}
