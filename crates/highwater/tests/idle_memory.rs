//! Tests how much memory a node needs for idle queues. Runs the binary, because the result depends on its allocator.

use std::ops::Range;

use highwater_client::{Client, NewQueue};
use highwater_harness::Process;
use tokio::task::JoinSet;

use crate::support::node::started;

/// What is left for each replica if 5,000 queues on three nodes may take 1 GiB, and each node needs 40 MiB for itself.
const REPLICA_KIB_MAX: usize = ((1 << 20) - 3 * (40 << 10)) / 15_000;
/// Number of queues that are created concurrently.
const AT_ONCE: usize = 20;

/// Returns a field of what the kernel reports about a node's process.
fn status(node: &Process, field: &str) -> String {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id())).expect("the node runs");
    status.lines().find_map(|line| line.strip_prefix(field)).expect("Linux reports it").trim().to_owned()
}

/// Returns the memory that a node has written to, in KiB.
pub(crate) fn anonymous_kib(node: &Process) -> usize {
    status(node, "RssAnon:").trim_end_matches("kB").trim().parse().expect("a number")
}

async fn create_queues(client: &Client, numbers: Range<usize>) {
    for first in numbers.step_by(AT_ONCE) {
        let mut created = JoinSet::new();
        for number in first..first + AT_ONCE {
            let admin = client.admin();
            created.spawn(async move {
                admin.create_queue(NewQueue::new(format!("idle-{number}"))).await.expect("a queue")
            });
        }
        created.join_all().await;
    }
}

#[tokio::test]
async fn an_idle_queue_stays_within_its_share_of_memory() {
    let (_folder, node) = started();
    let client = Client::connect([&node.address]).expect("an address");
    // The first queues also start the coordinators, and fill the node's buffers.
    create_queues(&client, 0..100).await;
    let before = anonymous_kib(&node.process);
    create_queues(&client, 100..700).await;
    let kib = (anonymous_kib(&node.process) - before) / 600;
    assert!(kib <= REPLICA_KIB_MAX, "{kib} KiB for each queue, at most {REPLICA_KIB_MAX} are allowed");
}

/// Where huge pages are always on, they make an idle partition take ten times the memory.
#[test]
fn a_node_uses_no_huge_pages() {
    let (_folder, node) = started();
    assert!(highwater_system::os::IS_PORTABLE || status(&node.process, "THP_enabled:") == "0");
}
