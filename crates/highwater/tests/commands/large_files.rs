//! Tests the memory that `diff` takes for the largest files.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::Stdio;

use crate::support::node::{started, stderr};

fn file(folder: &Path, contents: &str) -> String {
    fs::write(folder.join("large.toml"), contents).unwrap();
    folder.join("large.toml").display().to_string()
}

/// Returns the bytes of memory that `diff` has taken for a file, as a table or as JSON, whichever is more.
fn peak_of_diff(contents: &str) -> usize {
    let (folder, node) = started();
    let path = file(folder.path(), contents);
    let peak_with = |format| {
        let mut command = node.command(&["diff", &path, "--output", format]);
        let mut diff = command.stdout(Stdio::piped()).spawn().unwrap();
        // The plan is complete when its first byte comes, and the process then waits for the pipe.
        diff.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let status = fs::read_to_string(format!("/proc/{}/status", diff.id())).unwrap();
        diff.kill().and_then(|()| diff.wait()).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB")).unwrap();
        peak.trim().parse::<usize>().unwrap() << 10
    };
    peak_with("table").max(peak_with("json"))
}

#[test]
fn a_diff_of_as_many_queues_as_a_cluster_can_have_takes_at_most_twenty_times_their_file() {
    let queues: String = (0..190_000)
        .map(|number| format!("[queues.emails-{number}]\ndelivery_limit = 5\nmax_messages = 1000\n"))
        .collect();
    let peak = peak_of_diff(&queues);
    assert!(peak <= 20 * queues.len(), "{peak} bytes for a file of {}", queues.len());
}

/// Returns a section with `count` objects, whose names are as short as they can be.
fn densest(section: &str, count: usize, rest_of_line: &str) -> String {
    let signs: Vec<char> = ('a'..='z').chain('A'..='Z').chain('0'..='9').collect();
    let name = |number: usize| {
        String::from_iter([number / 62 / 62, number / 62 % 62, number % 62].map(|at| signs[at]))
    };
    let lines: String = (0..count).map(|number| format!("{}{rest_of_line}\n", name(number))).collect();
    format!("[{section}]\n{lines}")
}

/// The program's own memory is that for a file whose plan just fills a pipe.
fn assert_growth_of_at_most_twenty_times(section: &str, count: usize, rest_of_line: &str) {
    let small = densest(section, 8000, rest_of_line);
    let large = densest(section, count, rest_of_line);
    let growth = peak_of_diff(&large).saturating_sub(peak_of_diff(&small));
    assert!(growth <= 20 * (large.len() - small.len()), "{growth} more bytes for a file of {}", large.len());
}

#[test]
fn the_densest_file_of_queues_takes_at_most_twenty_times_its_size() {
    assert_growth_of_at_most_twenty_times("queues", 190_000, "={}");
}

#[test]
fn a_dense_file_of_quotas_takes_at_most_twenty_times_its_size() {
    assert_growth_of_at_most_twenty_times("client_ids", 100_000, ".quota.produce=1");
}

#[test]
fn a_file_with_more_rules_than_a_cluster_can_have_is_refused_before_it_is_planned() {
    let (folder, node) = started();
    let user = |number| format!("users.u{number}.allow = [{{ topic = 'orders', to = ['read', 'write'] }}]\n");
    let refused = node.run(&["diff", &file(folder.path(), &(0..5001).map(user).collect::<String>())]);
    assert!(stderr(&refused).contains("10000 access rules"), "{}", stderr(&refused));
}
