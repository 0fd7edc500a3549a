//! Tests that a cluster of real processes looks after itself. Each node has a file system of its own, which needs root.
#![allow(clippy::print_stdout, reason = "the output shows what the cluster has done")]

use std::path::PathBuf;
use std::process::Command;

use highwater_harness::{Machines, TestNode, skip_outside_ci, wait_for};

use crate::operations::load::Load;
use crate::operations::{Shell, TIMEOUT};
use crate::support::BINARY;

/// A file system in memory, unmounted on drop.
struct Disk(PathBuf);

impl Disk {
    fn mount(path: PathBuf) -> Option<Self> {
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=800m", "tmpfs"]).arg(&path).output();
        mounted.is_ok_and(|output| output.status.success()).then(|| Self(path))
    }

    /// Takes every free block, as another program would.
    fn fill(&self) {
        let mut ballast =
            std::fs::File::options().create(true).append(true).open(self.0.join("ballast")).expect("a file");
        std::io::copy(&mut std::io::repeat(1), &mut ballast).expect_err("the disk is finite");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A failure leaves an empty mount behind, which the test cannot mend.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
fn three_nodes_grow_to_five_one_dies_one_disk_fills_and_the_cluster_ends_healthy_and_balanced() {
    let machines = Machines::new(5);
    let disks: Option<Vec<Disk>> = machines.ids().map(|id| Disk::mount(machines.disk(id))).collect();
    let Some(disks) = disks else {
        return skip_outside_ci("no file system can be mounted: run the test as root");
    };
    let mut nodes: Vec<TestNode> = (1..=3).map(|id| machines.voter(BINARY, id).spawned()).collect();
    let shell = Shell { servers: machines.servers(1..=5) };
    shell.wait_until_healthy();
    shell.ok("cluster set balance.delay.ms=2s balance.dead.node.ms=8s");
    shell.ok("topic create orders --partitions 10");
    let load = Load::start("orders", &shell.servers);
    // Waits until the cluster is healthy and balanced, and its nodes have these numbers of replicas.
    let settles = |replicas: &[u64], voters: usize| {
        wait_for("the cluster settles", || {
            let status = shell.json(&format!("cluster status --wait balanced --timeout {TIMEOUT}"));
            let counts = |field: &str| -> Vec<_> {
                status["nodes"]
                    .as_array()
                    .expect("nodes")
                    .iter()
                    .map(|node| node[field].as_u64().unwrap_or(0))
                    .collect()
            };
            let leaders: Vec<u64> = counts("leaders")
                .into_iter()
                .zip(replicas)
                .filter(|(_, held)| **held > 0)
                .map(|(led, _)| led)
                .collect();
            counts("replicas") == replicas
                && status["metadata_voter_ids"].as_array().map(Vec::len) == Some(voters)
                && leaders.iter().all(|led| leaders.iter().all(|other| led.abs_diff(*other) <= 1))
        });
        println!("{}", String::from_utf8_lossy(&shell.run("cluster status").stdout));
    };

    let seeds = machines.servers(1..=3);
    nodes.extend((4..=5).map(|id| machines.node(BINARY, id).option("--cluster-seeds", &seeds).spawned()));
    settles(&[6; 5], 5);
    nodes[0].kill().expect("killed");
    wait_for("node 1 has no replicas", || shell.of_node(1, "replicas") == Some(0));
    disks[1].fill();
    settles(&[0, 0, 10, 10, 10], 3);
    assert!(nodes[1].log_tail(500).contains("the disk is full"), "{}", nodes[1].log_tail(40));

    // Only Linux keeps the space for this start from other programs.
    if !highwater_system::os::IS_PORTABLE {
        nodes[1].kill().expect("killed");
        disks[1].fill();
        nodes[1].spawn().expect("the binary runs");
        let second = Shell { servers: machines.grpc(2) };
        wait_for("node 2 starts on its full disk", || second.run("node list").status.success());
    }
    load.settle();
}
