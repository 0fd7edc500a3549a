//! Tests what a cluster does about ordinary slips and changes: an unmounted disk, new addresses, a full disk, and a topic that
//! was deleted by mistake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Admin, Client, ClientConfig};
use highwater_harness::{eventually, free_address, soon, until};
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_server::{Node, NodeConfig, NodeData, NodeEnvironment};
use highwater_storage::disk::{SimDisk, SplitDisk};
use highwater_types::{ErrorCode, NodeId};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::support::clusters::leader;
use crate::support::{
    TestNode, append, bounds, busy_upkeep, describe, http_get, once_led, three_nodes, until_healthy, until_led,
};

fn admin(node: &TestNode) -> Admin {
    Client::with_config(ClientConfig::new([node.node.grpc_address().to_string()])).expect("an address").admin()
}

fn empty() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

fn deletion(topic: &str) -> v1::DeleteTopicRequest {
    v1::DeleteTopicRequest { topic: topic.to_owned(), topic_id: String::new() }
}

fn undeletion(topic: &str, new_name: &str) -> v1::UndeleteTopicRequest {
    v1::UndeleteTopicRequest { topic: topic.to_owned(), topic_id: String::new(), new_name: new_name.to_owned() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_directory_waits_for_consent_while_the_old_one_has_an_only_replica() {
    let mut nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    nodes[0].create_replicated("lone", 3, 1, &[]).await;
    let partitions = describe(&nodes[0], "lone").await.partitions;
    let partition =
        partitions.iter().find(|one| one.replica_node_ids == [3]).expect("one for each node").partition;
    append(&mut nodes[0].log().await, "lone", partition, b"kept").await;
    let (admin, seeds) = (admin(&nodes[0]), vec![nodes[0].node.grpc_address().to_string()]);
    let third = |config| NodeConfig { node: NodeId(3), seeds: seeds.clone(), ..config };
    let consent = v1::ReplaceNodeRequest { node_id: 3, incarnation: String::new() };
    let refused = admin.replace_node(consent.clone()).await.expect_err("it runs");
    assert!(refused.to_string().contains("nothing to replace"), "{refused}");
    #[expect(clippy::async_yields_async, reason = "the start goes on in the background")]
    let boot_unmounted = async |mount_point: &TempDir, peer: SocketAddr| {
        let (grpc, http) = (free_address(), free_address());
        let config = third(NodeConfig {
            grpc,
            http,
            peer,
            ..NodeConfig::local(mount_point.path().join("data")).on_free_ports()
        });
        let environment = soon("its ports are free", async {
            loop {
                match NodeEnvironment::machine(&config).await {
                    Ok(environment) => return environment,
                    Err(_) => sleep(Duration::from_millis(50)).await,
                }
            }
        })
        .await;
        let starting = tokio::spawn(Node::start_with(config, environment));
        eventually("it says why it waits", async || {
            let reason = http_get(http, "/readyz").await.1;
            reason.contains("this is its only replica") && reason.contains("`highwater node replace 3`")
        })
        .await;
        let client =
            Client::with_config(ClientConfig::new([grpc.to_string(), seeds[0].clone()])).expect("addresses");
        client.admin().describe_topic("lone", false).await.expect("a client goes on to its next server");
        starting
    };

    let disk = nodes.pop().expect("three").stop().await;
    let (first, second) = (empty(), empty());
    let waiting = boot_unmounted(&first, free_address()).await;
    let intact = TestNode::start_in(disk, third).await;
    let refused = soon("the newcomer gives up", waiting).await.expect("no panic").err().expect("a twin now");
    assert!(refused.to_string().contains("is already running"), "{refused}");
    until_healthy(&nodes[0], 3).await;
    assert_eq!(append(&mut nodes[0].log().await, "lone", partition, b"more").await, 1);

    let peer = intact.node.peer_address();
    intact.stop().await;
    let waiting = boot_unmounted(&second, peer).await;
    eventually("it answers pings, but does not count as reachable", async || {
        let third = admin.cluster_status().await.expect("a status").nodes.remove(2);
        third.last_seen_ms.is_some_and(|ms| ms < 500) && !third.is_reachable
    })
    .await;
    admin.replace_node(consent).await.expect("it is silent");
    let _joined = soon("the newcomer joins", waiting).await.expect("no panic").expect("with consent");
    eventually("the partition is called lost", async || {
        let unavailable =
            admin.cluster_status().await.expect("a status").unavailable.unwrap_or_default().partitions;
        matches!(&unavailable[..], [lost] if lost.is_lost && lost.reason.contains("its only replica is gone"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_whose_addresses_have_all_changed_find_each_other_through_one_seed() {
    let nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    append(&mut nodes[0].log().await, "orders", 0, b"before").await;
    let mut directories = Vec::new();
    for node in nodes {
        directories.push(node.stop().await);
    }
    let mut moved: Vec<TestNode> = Vec::new();
    for (id, directory) in (1..).zip(directories) {
        let seeds = moved.first().map(|seed| seed.node.grpc_address().to_string()).into_iter().collect();
        let elsewhere = SocketAddr::from(([127, 0, 0, 2], 0));
        moved.push(
            TestNode::start_in(directory, |config| NodeConfig {
                node: NodeId(id),
                seeds,
                grpc: elsewhere,
                peer: elsewhere,
                ..config
            })
            .await,
        );
    }
    until_healthy(&moved[2], 3).await;
    assert_eq!(append(&mut moved[2].log().await, "orders", 0, b"after").await, 1);
    eventually("clients are told the new addresses", async || {
        let nodes = admin(&moved[1]).describe_cluster().await.expect("described").nodes;
        nodes.iter().all(|node| node.address.starts_with("127.0.0.2:"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_full_disk_hands_over_all_leadership_and_gets_its_partitions_back() {
    let disk = SimDisk::new(1);
    let data = NodeData::Disk(Arc::new(disk.for_process()));
    let mut nodes =
        vec![TestNode::start_on(|config| config, async |parts| NodeEnvironment { data, ..parts }).await];
    let seed = nodes[0].node.grpc_address().to_string();
    for id in 2..=3 {
        nodes.push(TestNode::join(id, &seed).await);
    }
    until_healthy(&nodes[0], 3).await;
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    let partitions = describe(&nodes[0], "orders").await.partitions;
    let partition = partitions.iter().position(|one| one.replica_node_ids[0] == 1).expect("one for each node");
    assert_eq!(leader(&nodes, "orders", partition).await, 1);

    disk.set_capacity(Some(disk.owned_bytes()));
    eventually("others lead", async || {
        let status = admin(&nodes[1]).cluster_status().await.expect("a status");
        let leads = status.nodes[0].report.as_ref().map(|report| report.leaders);
        leads == Some(0)
            && status.controller_node_id > Some(1)
            && status.unavailable.unwrap_or_default().count == 0
    })
    .await;
    append(&mut nodes[1].log().await, "orders", partition as u32, &[7; 100_000]).await;
    disk.set_capacity(None);
    assert_eq!(leader(&nodes, "orders", partition).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_report_of_a_node_names_its_journal_disk_while_only_that_is_full() {
    let (main, journal) = (SimDisk::new(3), SimDisk::new(4));
    let disks = SplitDisk::new(Arc::new(main.for_process()), Arc::new(journal.for_process()), "journal");
    let data = NodeData::Disk(Arc::new(disks));
    let node = TestNode::start_on(|config| config, async |parts| NodeEnvironment { data, ..parts }).await;
    let full_disks = async || {
        let mut faults = node.node.broker().admin().node_report().await.faults;
        faults.retain(|fault| fault.kind == "disk_full");
        faults
    };

    journal.set_capacity(Some(journal.owned_bytes()));
    let faults = full_disks().await;
    assert!(matches!(&faults[..], [fault] if fault.next.contains("data.journal_dir")), "{faults:?}");

    journal.set_capacity(None);
    assert!(full_disks().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_topic_comes_back_with_its_records_and_offsets_after_a_restart() {
    let node = TestNode::start_in(empty(), busy_upkeep).await;
    let topic_id = node.create("orders", 1, &[]).await;
    append(&mut node.log().await, "orders", 0, b"one").await;
    let mut groups = GroupServiceClient::new(node.connect().await);
    let offsets = vec![v1::OffsetCommit { topic: "orders".to_owned(), offset: 1, ..Default::default() }];
    let commit = v1::CommitOffsetsRequest { group: "billing".to_owned(), offsets, ..Default::default() };
    once_led(async || groups.commit_offsets(commit.clone()).await).await;
    let committed = async |node: &TestNode| {
        let mut groups = GroupServiceClient::new(node.connect().await);
        let fetch = v1::FetchOffsetsRequest { group: "billing".to_owned(), ..Default::default() };
        let fetched = once_led(async || groups.fetch_offsets(fetch.clone()).await).await;
        fetched.offsets.into_iter().map(|one| (one.topic, one.offset)).collect::<Vec<_>>()
    };
    admin(&node).delete_topic(deletion("orders")).await.expect("deleted");
    node.create("orders", 1, &[]).await;
    let node = node.restart().await;
    assert_eq!(committed(&node).await, []);

    let taken = admin(&node).undelete_topic(undeletion("orders", "")).await.expect_err("the name is taken");
    assert_eq!(taken.code(), Some(ErrorCode::TopicAlreadyExists));
    let back = admin(&node).undelete_topic(undeletion("orders", "earlier")).await.expect("it is kept");
    assert_eq!(back.topic_id, topic_id);
    until_led(&node, "earlier").await;
    assert_eq!(bounds(&mut node.log().await, "earlier", 0).await, Ok((0, 1)));
    assert_eq!(committed(&node).await, [("earlier".to_owned(), Some(1))]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_ends_the_grace_period_but_not_the_protection() {
    let disk = SimDisk::new(2);
    let data = NodeData::Disk(Arc::new(disk.for_process()));
    let node = TestNode::start_on(busy_upkeep, async |parts| NodeEnvironment { data, ..parts }).await;
    let admin = admin(&node);
    node.create("ledger", 1, &[("deletion.protection", "true")]).await;
    let refused = admin.delete_topic(deletion("ledger")).await.expect_err("protected");
    assert!(refused.to_string().contains("deletion.protection"), "{refused}");
    let topic_id = node.create("orders", 1, &[]).await;
    append(&mut node.log().await, "orders", 0, &[7; 1000]).await;
    admin.delete_topic(deletion("orders")).await.expect("deleted");
    let kept = admin.list_deleted_topics().await.expect("listed");
    assert_eq!(
        kept.iter().map(|topic| topic.kept_until_ms - topic.deleted_at_ms).collect::<Vec<_>>(),
        [6 * 3_600_000]
    );

    disk.set_capacity(Some(disk.owned_bytes() + (1 << 20)));
    until("its files are erased", || disk.files().iter().all(|file| !file.contains(&topic_id))).await;
    let gone = admin.undelete_topic(undeletion("orders", "")).await.expect_err("erased");
    assert_eq!(gone.code(), Some(ErrorCode::UnknownTopicOrPartition));
}
