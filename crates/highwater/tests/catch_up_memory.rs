//! Tests how much memory a node needs while it catches up. Runs the binary, because the result depends on its allocator.

use std::process::Stdio;

use highwater_harness::{Machines, program, wait_for};

use crate::support::{BINARY, text};

/// Half of the node's budget. The rest is for its pools.
const MIB_MAX: usize = 128;

#[test]
fn a_node_that_is_behind_in_many_partitions_stays_within_its_memory() {
    let machines = Machines::new(3);
    let start = |node| machines.voter(BINARY, node).option("--memory-bytes-max", "256MiB").spawned();
    let command = |line: &str| {
        let mut command = program(BINARY);
        command.args(line.split(' ')).args(["--server", &machines.servers(1..=2)]);
        command
    };
    let ok = |line| {
        let output = command(line).output().expect("the binary runs");
        assert!(output.status.success(), "{line}: {}", text(&output.stderr));
    };
    let until_healthy = "cluster status --wait healthy --timeout 120s";
    let mut nodes = [1, 2, 3].map(start);
    for line in [until_healthy, "topic create big --partitions 48", until_healthy] {
        ok(line);
    }
    nodes[2].kill().expect("killed");
    ok("bench produce --topic big --records 1500 --value-size 200KiB");

    let (returned, mut peak_kib) = (start(3), 0);
    let mut status = command(until_healthy).stdout(Stdio::null()).spawn().expect("the binary runs");
    wait_for("it has caught up", || {
        peak_kib = peak_kib.max(crate::idle_memory::anonymous_kib(&returned));
        status.try_wait().expect("it is a child").is_some()
    });
    assert!(status.wait().expect("it has ended").success());
    assert!(peak_kib >> 10 <= MIB_MAX, "it used {} MiB", peak_kib >> 10);
}
