//! Formats the results as text.

use std::time::Duration;

use highwater_benches::{MachineLimits, Samples, SyncRates};

use crate::contender::Contender;
use crate::workload::{Run, Workload};

/// Results for one contender and one value size, across all runs.
pub(crate) struct Row<'a> {
    contender: &'a Contender,
    name: String,
    workload: Workload,
    size: usize,
    rates: Samples,
    /// Server CPU time, in microseconds per MiB of values.
    cpu: Samples,
    /// Latency at the 50th and 99th percentiles, in milliseconds.
    latencies: [Samples; 2],
    /// Server throughput relative to a simple loop of writes and syncs, measured in the same round.
    of_disk: Samples,
}

impl<'a> Row<'a> {
    pub(crate) fn new(contender: &'a Contender, size: usize) -> Self {
        Self {
            contender,
            name: contender.name(),
            workload: contender.workload,
            size,
            rates: Samples::default(),
            cpu: Samples::default(),
            latencies: Default::default(),
            of_disk: Samples::default(),
        }
    }

    /// Adds the result of a run and the server's CPU time during the run. `synced` contains the disk's sync
    /// rates, measured in the same round.
    pub(crate) fn add(&mut self, run: &Run, cpu: Option<Duration>, synced: SyncRates) {
        let mebibyte = f64::from(1 << 20);
        let mib_per_second = run.records_per_second * self.size as f64 / mebibyte;
        self.rates.add(run.records_per_second);
        self.of_disk.add(match self.workload {
            Workload::Clients => run.records_per_second / synced.spaced_per_second,
            Workload::Partitions => mib_per_second / synced.shared_mib,
            _ => mib_per_second / synced.batches_mib,
        });
        let moved = (run.records * self.size) as f64 / mebibyte;
        cpu.into_iter().for_each(|cpu| self.cpu.add(cpu.as_secs_f64() * 1e6 / moved));
        for (samples, latency) in self.latencies.iter_mut().zip(run.latency.into_iter().flatten()) {
            samples.add(latency.as_secs_f64() * 1e3);
        }
    }
}

/// Formats the table of results, the ratios and the limits of the machine.
pub(crate) fn render(rows: &[Row], limits: &MachineLimits) -> String {
    let mut text =
        format!("medians [least - most]\nvalue B  {:<54} {:<32} broker CPU, µs/MiB\n", "", "records/s");
    for row in rows {
        let (rates, cpu) = (row.rates.to_string(), row.cpu.to_string());
        text += &format!("{:>7}  {:<54} {rates:<32} {cpu}\n", row.size, row.name);
        if row.workload == Workload::Paced {
            let [half, most] = &row.latencies;
            text += &format!("{:>7}  {:<54} ms p50 {half:.2}   p99 {most:.2}\n", "", "");
        }
    }
    text += "\nmedians of the ratios in each round [least - most]\n";
    for ours in rows {
        let is_rival = |row: &&Row| ours.contender.is_compared_with(row.contender) && row.size == ours.size;
        for theirs in rows.iter().filter(is_rival) {
            text += &ratio(ours, theirs);
        }
        let commit = match ours.workload {
            Workload::Batches => Some(("64 KiB", "bytes/s")),
            Workload::Partitions => Some(("1 MiB", "bytes/s")),
            Workload::Clients => Some(("4 KiB with pauses", "records/s")),
            _ => None,
        };
        if let Some((commit, unit)) = commit.filter(|_| ours.contender.is_ours()) {
            let names = format!("{} / {commit}, written and synced in a simple loop", ours.name);
            text += &format!("{:>7}  {names}\n{:>12}{unit} {:.2}\n", ours.size, "", ours.of_disk);
        }
    }
    text + &format!("\nthis machine's own limits, medians [least - most]\n{limits}")
}

fn ratio(ours: &Row, theirs: &Row) -> String {
    let cpu = ours.cpu.ratios_to(&theirs.cpu);
    let compared = match ours.workload {
        Workload::Paced => {
            let [half, most] = [0, 1].map(|which| ours.latencies[which].ratios_to(&theirs.latencies[which]));
            format!("p50 {half:.2}   p99 {most:.2}")
        }
        _ => format!("records/s {:.2}", ours.rates.ratios_to(&theirs.rates)),
    };
    let indent = "";
    format!("{:>7}  {} / {}\n{indent:>12}{compared}   CPU {cpu:.2}\n", ours.size, ours.name, theirs.name)
}
