//! Tests what consumers of an empty queue cost the nodes.

use std::time::Duration;

use highwater_amqp_wire::Table;
use tokio::time::sleep;

use crate::support::simulated::live_for;
use crate::support::simulated_cluster::SimulatedCluster;

/// Longer than two sessions.
const IDLE: Duration = Duration::from_secs(40);
const TAKES: &str = r#"highwater_requests_total{service="ShareGroupService",method="Take""#;

#[test]
fn idle_consumers_keep_their_sessions_without_calls_between_nodes() {
    live_for(IDLE, async {
        let (_cluster, nodes) = SimulatedCluster::start().await;
        let takes = async || {
            let mut lines = Vec::new();
            for node in &nodes {
                lines.extend(
                    node.http("/metrics")
                        .await
                        .1
                        .lines()
                        .filter(|line| line.starts_with(TAKES))
                        .map(str::to_owned),
                );
            }
            lines
        };
        let mut consumers = Vec::new();
        for node in &nodes {
            let mut consumer = node.amqp_client().await;
            consumer.declare("jobs", Table::default()).await;
            consumer.consume("jobs", 1).await.expect("a consumer");
            consumers.push(consumer);
        }
        let before = takes().await;
        sleep(IDLE).await;
        assert_eq!(takes().await, before);
        consumers[0].publish_together(&[("jobs", "work"); 3]).await;
        for consumer in &mut consumers {
            assert_eq!(consumer.delivery().await.body, "work");
        }
        assert_ne!(takes().await, before, "the metric counts these calls");
    });
}
