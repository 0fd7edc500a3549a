//! Reads the resource usage of this process from `/proc`; see `man 5 proc`.

use std::fs::{read_dir, read_to_string};
use std::io;

use crate::os::ProcessUsage;

/// Number of clock ticks per second: the kernel's `USER_HZ`, which is the same on all machines. `/proc` reports
/// CPU times and the start time in clock ticks.
const TICKS_PER_SECOND: f64 = 100.0;
/// Field indexes in `/proc/self/stat`, counted from the first field after the program name.
const USER_TICKS: usize = 11;
const SYSTEM_TICKS: usize = 12;
const START_TICKS: usize = 19;

/// Returns the current usage. Fails if `/proc` is missing or has another format.
pub fn process_usage() -> io::Result<ProcessUsage> {
    let read = |file: &str| read_to_string(format!("/proc/{file}"));
    let (stat, status) = (read("self/stat")?, read("self/status")?);
    let (limits, machine) = (read("self/limits")?, read("stat")?);
    let files = read_dir("/proc/self/fd")?.count() as u64;
    parse(&stat, &status, &limits, &machine, files)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "/proc has an unknown format"))
}

fn parse(stat: &str, status: &str, limits: &str, machine: &str, files: u64) -> Option<ProcessUsage> {
    // The program name is in parentheses and can contain any character.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let seconds = |field: usize| Some(fields.get(field)?.parse::<f64>().ok()? / TICKS_PER_SECOND);
    let bytes = |name: &str| Some(first_number(status, name)?.saturating_mul(1024));
    Some(ProcessUsage {
        cpu_seconds: seconds(USER_TICKS)? + seconds(SYSTEM_TICKS)?,
        started_at_seconds: Some(first_number(machine, "btime")? as f64 + seconds(START_TICKS)?),
        virtual_bytes: bytes("VmSize:"),
        resident_bytes: bytes("VmRSS:"),
        anonymous_bytes: bytes("RssAnon:"),
        files,
        // The value is "unlimited" if there is no limit.
        files_max: first_number(limits, "Max open files").unwrap_or(u64::MAX),
    })
}

/// Returns the first number in the line that starts with `name`.
fn first_number(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed_whatever_the_name_of_the_program() {
        let stat = "42 (a) b (c)) S 1 42 42 0 -1 4194560 900 0 3 0 250 50 0 0 20 0 9 0 12345 99 7 184 1 1";
        let status = "Name:\thighwater\nVmSize:\t  200 kB\nVmRSS:\t     100 kB\nRssAnon:\t      40 kB\n";
        let limits = "Limit                     Soft Limit           Hard Limit           Units     \n\
                      Max open files            1024                 524288               files     \n";
        let process = parse(stat, status, limits, "cpu 1 2\nbtime 1000\n", 7);
        let expected = ProcessUsage {
            cpu_seconds: 3.0,
            started_at_seconds: Some(1123.45),
            virtual_bytes: Some(200 << 10),
            resident_bytes: Some(100 << 10),
            anonymous_bytes: Some(40 << 10),
            files: 7,
            files_max: 1024,
        };
        assert_eq!(process, Some(expected));
        let unlimited = limits.replace("1024  ", "unlimited");
        assert_eq!(parse(stat, status, &unlimited, "btime 1", 0).map(|p| p.files_max), Some(u64::MAX));
        assert_eq!(parse("42 (a) S 1", status, limits, "btime 1", 0), None);
    }
}
