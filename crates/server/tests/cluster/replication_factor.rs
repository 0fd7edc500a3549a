//! Tests that a topic gets the replicas that its user meant, and keeps those that work.

use highwater_broker::{ReassignmentGoal, TopicRef};
use highwater_client::NewQueue;
use highwater_harness::eventually;
use highwater_proto::v1::CreateTopicRequest;
use highwater_server::{FirstVoter, NodeConfig};
use highwater_storage::disk::SimDisk;
use highwater_types::NodeId;

use crate::support::simulated::{Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{code, describe};

#[tokio::test(start_paused = true)]
async fn no_topic_or_queue_gets_fewer_replicas_because_first_voters_are_late() {
    let disk = SimDisk::new(1);
    let voter = |id| FirstVoter { node: NodeId(id), address: format!("127.0.0.{id}:7400") };
    let node = Simulated::with_running_clock_on(&disk, |config| config).await;
    let node =
        node.restart(&disk, |config| NodeConfig { first_voters: (1..=3).map(voter).collect(), ..config }).await;
    let request = CreateTopicRequest { name: "orders".to_owned(), ..Default::default() };
    let refused = node.admin().create_topic(request).await.expect_err("two nodes are missing");
    assert_eq!(code(&refused), "UNAVAILABLE");
    assert!(refused.message().contains("node 2 of cluster.first_voters has not joined"), "{refused}");
    let refused =
        node.client(seeded(1)).admin().create_queue(NewQueue::new("jobs")).await.expect_err("the same");
    assert!(refused.to_string().contains("has not joined"), "{refused}");
    node.create_replicated("scratch", 1, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_plan_for_fewer_replicas_drops_those_that_do_not_work() {
    let (_cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 6).await;
    nodes.pop().expect("three").stop().await;
    let goal = ReassignmentGoal::Replicate(TopicRef::named("orders"), 2);
    let moves = nodes[0].node.broker().admin().plan_reassignment(goal).await.expect("possible").plan.moves;
    assert_eq!(moves.iter().filter(|planned| !planned.replicas.contains(&NodeId(3))).count(), 6, "{moves:?}");
}

#[tokio::test(start_paused = true)]
async fn a_change_that_some_partitions_have_completed_can_be_cancelled() {
    let (_cluster, mut nodes) = SimulatedCluster::start().await;
    let third = nodes.pop().expect("three");
    nodes[0].create("orders", 6).await;
    let admin = nodes[0].node.broker().admin();
    let plan = || admin.plan_reassignment(ReassignmentGoal::Replicate(TopicRef::named("orders"), 2));
    eventually("the topic is created", async || plan().await.is_ok()).await;
    let plan = plan().await.expect("possible").plan;
    third.stop().await;
    let waiting = plan.moves.iter().filter(|planned| planned.replicas.contains(&NodeId(3))).count();
    assert!((1..6).contains(&waiting), "{plan:?}");
    admin.apply_reassignment(plan, false).await.expect("applied");
    eventually("only moves that need node 3 remain", async || {
        admin.list_reassignments().await.0.len() == waiting
    })
    .await;
    admin.cancel_reassignments(None).await.expect("cancelled");
    assert!(
        describe(&nodes[0], "orders")
            .await
            .partitions
            .iter()
            .all(|partition| partition.replica_node_ids.len() == 3)
    );
}
