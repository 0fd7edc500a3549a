//! Metrics for the process and its build. Their names match those of Prometheus' own client libraries. If a
//! simulation runs several nodes in one process, all of them report the same values.

use std::io;

use highwater_system::os;

use super::family::Family;

/// Returns the process metrics, which are available even before the node has started.
pub(super) fn families(is_ready: bool) -> Vec<Family> {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let mut families = vec![
        Family::gauge("highwater_build_info", "Version of the program, as a label. The value is always 1.")
            .with(vec![("version", version)], 1),
        Family::gauge(
            "highwater_ready",
            "1 if the node serves reads and writes, 0 if it is starting, catching up, stopping or read-only. /readyz \
             returns the reason.",
        )
        .value(u64::from(is_ready)),
    ];
    match of_process() {
        Ok(process) => families.extend(process),
        Err(error) => tracing::debug!(%error, "the process cannot be measured"),
    }
    families
}

fn of_process() -> io::Result<Vec<Family>> {
    let process = os::process_usage()?;
    Ok(vec![
        Family::counter(
            "process_cpu_seconds_total",
            "Total user and system CPU time of the process, in seconds.",
        )
        .fraction(process.cpu_seconds),
        Family::gauge(
            "process_resident_memory_bytes",
            "Resident memory size of the process, including mapped segments, in bytes.",
        )
        .if_known(process.resident_bytes, Family::value),
        Family::gauge(
            "highwater_memory_bytes",
            "Resident memory size of the process without mapped segments, in bytes. The kernel can reclaim \
             mapped segments at any time.",
        )
        .if_known(process.anonymous_bytes, Family::value),
        Family::gauge("process_virtual_memory_bytes", "Virtual memory size of the process, in bytes.")
            .if_known(process.virtual_bytes, Family::value),
        Family::gauge("process_open_fds", "Number of open file descriptors.").value(process.files),
        Family::gauge("process_max_fds", "Maximum number of open file descriptors.").value(process.files_max),
        Family::gauge(
            "process_start_time_seconds",
            "Start time of the process, in seconds since the Unix epoch.",
        )
        .if_known(process.started_at_seconds, Family::fraction),
    ])
}
