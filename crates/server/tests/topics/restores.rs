//! What the restore of one topic costs. Its results are tested in `tests/e2e/backup`.

use std::time::Duration;

use futures_util::future::join_all;
use highwater_client::{Admin, Client};
use highwater_harness::eventually;
use highwater_proto::v1;
use highwater_server::NodeConfig;
use highwater_system::os::thread_cpu_time;

use crate::support::TestNode;

async fn start_with(bucket: &tempfile::TempDir) -> (TestNode, Admin) {
    let storage_url = Some(format!("file://{}", bucket.path().display()).parse().expect("an address"));
    let data = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(data, |config| NodeConfig { storage_url, ..config }).await;
    let admin = Client::connect([node.node.grpc_address().to_string()]).expect("an address").admin();
    (node, admin)
}

/// Restores one topic of another cluster. Returns the CPU time of 50 further calls, which report the progress.
async fn cpu_time_of_polls(saved_topics: usize) -> Duration {
    let bucket = tempfile::tempdir().expect("a temporary directory");
    let (source, admin) = start_with(&bucket).await;
    let names: Vec<_> = (0..saved_topics).map(|number| format!("topic-{number}")).collect();
    for names in names.chunks(16) {
        join_all(names.iter().map(|name| source.create(name, 1, &[]))).await;
    }
    let set = [("backup.enable".to_owned(), "true".to_owned())].into();
    let enable = v1::AlterClusterSettingsRequest { set, reset: Vec::new() };
    admin.alter_cluster_settings(enable).await.expect("changed");
    let mut create = v1::CreateRestorePointRequest::default();
    let has_point = async || {
        let created = admin.create_restore_point(&create).await.expect("backup is on");
        create.since_ms = Some(created.since_ms);
        created.point.is_some()
    };
    eventually("the bucket has a point", has_point).await;
    source.stop().await;

    let (target, admin) = start_with(&bucket).await;
    let request = v1::RestoreTopicRequest { topic: names[0].clone(), ..Default::default() };
    admin.restore_topic(&request).await.expect("restored");
    // The node serves its calls on this thread.
    let before = thread_cpu_time();
    for _ in 0..50 {
        admin.restore_topic(&request).await.expect("reported");
    }
    let spent = thread_cpu_time() - before;
    target.stop().await;
    spent
}

/// Otherwise, the pause in a move from Kafka would grow with the square of the topics.
#[tokio::test]
async fn a_call_to_restore_a_topic_costs_no_more_for_the_other_topics_in_its_point() {
    let (alone, among_many) = (cpu_time_of_polls(1).await, cpu_time_of_polls(400).await);
    assert!(among_many < 3 * alone, "{among_many:?} with 400 topics, and {alone:?} with one");
}
