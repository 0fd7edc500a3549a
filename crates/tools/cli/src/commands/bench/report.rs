//! Result of a run, printed as a table or as JSON.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use super::schedule::Load;
use super::stats::StatsSnapshot;
use super::topic::BenchTopic;
use crate::args::OutputFormat;
use crate::error::CliError;
use crate::output::{Screen, Table, print_json, print_text, say};

/// Document printed by `--output json`. See `docs/reference/json-output.md` for its fields.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    bench: &'static str,
    topic: String,
    partitions: u32,
    replication_factor: u32,
    /// Whether the run finished normally: it was not interrupted, and no record failed.
    is_complete: bool,
    rate: Option<u64>,
    /// Number of records that were due but never sent, because the cluster was too slow.
    records_unsent: u64,
    records_failed: u64,
    pub(super) acknowledged: Option<Measured>,
    pub(super) read: Option<Measured>,
    #[serde(skip)]
    failure: Option<highwater_client::ClientError>,
    #[serde(skip)]
    wanted: Option<u64>,
}

#[derive(Debug, Serialize)]
pub(super) struct Measured {
    records: u64,
    bytes: u64,
    /// Time from the start of the run until the first record was acknowledged or read.
    first_ms: f64,
    /// Time from the start of the run until the last record was acknowledged or read.
    elapsed_ms: f64,
    records_per_second: u64,
    bytes_per_second: u64,
    latency_ms: Option<Latencies>,
}

#[derive(Debug, Serialize)]
struct Latencies {
    mean: f64,
    p50: f64,
    p95: f64,
    p99: f64,
    p99_9: f64,
    max: f64,
}

impl Report {
    pub(super) fn new(bench: &'static str, topic: &BenchTopic, load: &Load, is_interrupted: bool) -> Self {
        Self {
            bench,
            topic: topic.name.clone(),
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            is_complete: !is_interrupted,
            rate: load.rate,
            records_unsent: 0,
            records_failed: 0,
            acknowledged: None,
            read: None,
            failure: None,
            wanted: load.total().filter(|_| load.rate.is_some()),
        }
    }

    /// Adds the first failure and the numbers of failed and unsent records to the report.
    pub(super) fn count_failures(&mut self, counted: &StatsSnapshot) {
        self.records_failed = counted.failed;
        self.failure = counted.failure.clone();
        self.is_complete &= counted.failed == 0;
        if self.is_complete {
            self.records_unsent = self.wanted.map_or(0, |wanted| wanted.saturating_sub(counted.records));
        }
    }

    /// Prints the report.
    ///
    /// # Errors
    /// Returns an error if writing to stdout fails, or if records were not delivered.
    pub(super) fn print(self, format: OutputFormat) -> Result<(), CliError> {
        match format {
            OutputFormat::Json => print_json(&self)?,
            OutputFormat::Table => {
                print_text(&self.render(&Screen::stdout()))?;
                if self.records_unsent > 0 {
                    let rate = self.rate.unwrap_or_default();
                    say(&format!(
                        "the cluster is too slow for {rate} records/s: {} records were due but never sent",
                        self.records_unsent
                    ));
                }
            }
        }
        match self.failure {
            None => Ok(()),
            Some(cause) => {
                let arrived = self.acknowledged.map_or(0, |acknowledged| acknowledged.records);
                let (failed, total) = (self.records_failed, self.records_failed + arrived);
                Err(CliError::Undelivered { failed, total, cause })
            }
        }
    }

    fn render(&self, screen: &Screen) -> String {
        const HEADINGS: [&str; 10] =
            ["", "RECORDS", "RECORDS/S", "MB/S", "P50", "P95", "P99", "P99.9", "MAX", "FIRST AFTER"];
        let rows = [("acknowledged", &self.acknowledged), ("read", &self.read)];
        let rows: Vec<_> = rows.into_iter().filter_map(|(name, row)| Some((name, row.as_ref()?))).collect();
        if rows.iter().all(|(_, row)| row.records == 0) {
            return "nothing was measured\n".to_owned();
        }
        let mut table = Table::new(&HEADINGS).optional(&["P50", "P95", "P99", "P99.9", "MAX", "FIRST AFTER"]);
        for (name, row) in rows {
            table.row(row.cells(name));
        }
        table.render_on(screen)
    }
}

impl Measured {
    /// Summarizes a run whose latencies were measured.
    pub(super) fn timed(counted: &StatsSnapshot) -> Self {
        let latency_ms = (counted.records > 0).then(|| Latencies::of(&counted.latencies));
        Self { latency_ms, ..Self::untimed(counted) }
    }

    /// Summarizes a run without latencies.
    pub(super) fn untimed(counted: &StatsSnapshot) -> Self {
        Self {
            records: counted.records,
            bytes: counted.bytes,
            first_ms: milliseconds(counted.first),
            elapsed_ms: milliseconds(counted.last),
            records_per_second: counted.records_per_second(),
            bytes_per_second: counted.bytes_per_second(),
            latency_ms: None,
        }
    }

    fn cells(&self, name: &str) -> Vec<String> {
        #[expect(clippy::cast_precision_loss, reason = "one decimal is shown")]
        let megabytes = self.bytes_per_second as f64 / 1e6;
        let mut cells = vec![
            name.to_owned(),
            self.records.to_string(),
            self.records_per_second.to_string(),
            format!("{megabytes:.1}"),
        ];
        match &self.latency_ms {
            Some(Latencies { p50, p95, p99, p99_9, max, .. }) => {
                cells.extend([p50, p95, p99, p99_9, max].map(|ms| format_latency(*ms)));
            }
            None => {
                cells.extend([const { String::new() }; 5]);
                cells.push(format_latency(self.first_ms));
            }
        }
        cells
    }
}

impl Latencies {
    fn of(micros: &Histogram<u64>) -> Self {
        let at = |quantile| milliseconds(Duration::from_micros(micros.value_at_quantile(quantile)));
        Self {
            mean: (micros.mean()).round() / 1000.0,
            p50: at(0.5),
            p95: at(0.95),
            p99: at(0.99),
            p99_9: at(0.999),
            max: milliseconds(Duration::from_micros(micros.max())),
        }
    }
}

fn milliseconds(duration: Duration) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "three decimals are kept")]
    let micros = duration.as_micros() as f64;
    micros / 1000.0
}

/// Formats a latency in milliseconds, or in seconds if it is at least 10 s.
fn format_latency(ms: f64) -> String {
    match ms {
        ms if ms < 10.0 => format!("{ms:.2} ms"),
        ms if ms < 100.0 => format!("{ms:.1} ms"),
        ms if ms < 10_000.0 => format!("{ms:.0} ms"),
        ms => format!("{:.1} s", ms / 1000.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::bench::stats::Stats;

    #[test]
    fn a_report_has_throughput_and_latency_percentiles() {
        let stats = Stats::new();
        for number in 0..1000 {
            let due = Duration::from_millis(number);
            stats.add_arrival(1000, due, due + Duration::from_micros(1500));
        }
        let topic =
            BenchTopic { name: "t".to_owned(), partitions: 1, replication_factor: 1, is_temporary: true };
        let load = Load { rate: Some(1000), records: None, duration: Some(Duration::from_secs(2)) };
        let mut report = Report::new("latency", &topic, &load, false);
        assert_eq!(report.render(&Screen::plain()), "nothing was measured\n");
        report.acknowledged = Some(Measured::timed(&stats.snapshot()));
        report.count_failures(&stats.snapshot());
        assert_eq!(report.records_unsent, 1000);
        assert_eq!(
            report.render(&Screen::plain()),
            "              RECORDS  RECORDS/S  MB/S  P50      P95      P99      P99.9    MAX\n\
             acknowledged  1000     999        1.0   1.50 ms  1.50 ms  1.50 ms  1.50 ms  1.50 ms\n"
        );
    }

    #[test]
    fn latencies_have_three_significant_digits() {
        for (ms, expected) in [
            (0.004, "0.00 ms"),
            (9.99, "9.99 ms"),
            (12.34, "12.3 ms"),
            (1234.5, "1234 ms"),
            (61_000.0, "61.0 s"),
        ] {
            assert_eq!(format_latency(ms), expected);
        }
    }
}
