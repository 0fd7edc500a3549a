//! Tests the commands with which Kubernetes restarts nodes: `node prepare-stop` and `cluster may-upgrade`.

use std::process::Output;

use highwater_harness::wait_for;

use crate::support::node::stderr;
use crate::support::secure_cluster::SecureCluster;
use crate::support::text;

fn run(cluster: &SecureCluster, command: &str) -> Output {
    cluster.run(Some(&cluster.file("admin.toml")), &command.split(' ').collect::<Vec<_>>())
}

fn hook(cluster: &SecureCluster, node: u8, timeout: &str) -> Output {
    run(cluster, &format!("node prepare-stop --server {}:7400 --timeout {timeout}", cluster.host(node)))
}

#[test]
fn a_node_waits_only_for_what_waiting_can_mend() {
    let mut cluster = SecureCluster::start(3);
    cluster.admin(&["cluster", "status", "--wait", "healthy"]);
    cluster.admin(&["topic", "create", "pair", "--partitions", "3", "--replication-factor", "2"]);
    cluster.admin(&["topic", "create", "trio", "--partitions", "3"]);
    cluster.admin(&["cluster", "may-upgrade", "--nodes", "3"]);
    assert!(stderr(&run(&cluster, "cluster may-upgrade --nodes 2")).contains("node 3 would be dropped"));

    let prepared = hook(&cluster, 1, "100s");
    assert!(text(&prepared.stdout).contains("it leads nothing"), "{}", stderr(&prepared));
    assert!(stderr(&hook(&cluster, 2, "2s")).contains("node 2 must not stop yet"), "node 1 is about to stop");

    cluster.nodes.remove(0).1.stop("TERM").expect("it stops");
    assert!(!hook(&cluster, 1, "1h").status.success(), "nobody waits for a node that has ended");
    wait_for("the upgrade is refused", || {
        stderr(&run(&cluster, "cluster may-upgrade --if-exists --timeout 5s"))
            .contains("node 1 does not answer")
    });
    assert!(!hook(&cluster, 2, "2s").status.success());
    // As in an uninstall.
    for node in [3, 2] {
        assert!(text(&hook(&cluster, node, "100s").stdout).contains("all nodes that answer are stopping"));
    }
}
