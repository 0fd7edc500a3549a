//! Tests readers that run on while a log loses its end, and other records get the same offsets.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

use futures_util::{StreamExt as _, stream};
use highwater_client::{Admin, Client, ClientError, ProducerRecord};
use highwater_harness::eventually_some;
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::subscribe_response::Message;
use highwater_server::NodeConfig;
use highwater_storage::disk::SimDisk;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::simulated::{Simulated, live, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{AnyNode, TestNode, bounds, code, describe, until_led};

const TOPIC: &str = "accounts";
/// The records below this offset survive.
const KEPT: i64 = 3;
/// The end of the log before the loss.
const END: i64 = 43;

/// A node whose records can be read with HTTP.
trait Readable: AnyNode {
    async fn get(&self, path: &str) -> (u16, String);

    /// Waits until the partition has a leader. Returns the page, or the text of the failure.
    async fn page(&self, query: &str) -> Result<Value, String> {
        let path = format!("/v1/topics/{TOPIC}/records?{query}");
        let answer = async || Some(self.get(&path).await).filter(|(status, _)| *status != 503);
        match eventually_some("a leader answers", answer).await {
            (200, body) => Ok(serde_json::from_str(&body).unwrap()),
            (_, body) => Err(body),
        }
    }
}

impl Readable for TestNode {
    async fn get(&self, path: &str) -> (u16, String) {
        self.http(path).await
    }
}

impl Readable for Simulated {
    async fn get(&self, path: &str) -> (u16, String) {
        self.http(path).await
    }
}

/// A reader that has stopped after one page.
struct Reader {
    way: &'static str,
    cursor: String,
    /// The offset of its next record, or `None` if it stands among the records that get lost.
    next: Option<i64>,
}

impl Reader {
    async fn after(node: &impl Readable, way: &'static str, query: &str, next: Option<i64>) -> Self {
        let page = node.page(&format!("{way}{query}")).await.unwrap();
        Self { way, cursor: page["cursor"].as_str().unwrap().to_owned(), next }
    }

    /// Returns readers of each kind, on both sides of [`KEPT`].
    async fn all(node: &impl Readable) -> Vec<Self> {
        let mut readers = Vec::new();
        for way in ["", "key=ada&"] {
            readers.push(Self::after(node, way, "limit=2", Some(2)).await);
            readers.push(Self::after(node, way, &format!("from={}", END - 1), None).await);
        }
        for way in ["newest_first=true&", "newest_first=true&key=ada&"] {
            readers.push(Self::after(node, way, &format!("from={KEPT}&limit=1"), Some(KEPT - 2)).await);
            readers.push(Self::after(node, way, "limit=1", None).await);
        }
        readers
    }

    async fn check(&self, node: &impl Readable) {
        let Self { way, cursor, next } = self;
        match (node.page(&format!("{way}cursor={cursor}")).await, next) {
            (Ok(page), Some(next)) => assert_eq!(page["records"][0]["offset"], next.to_string(), "{way}"),
            (Err(failure), None) => {
                let is_clear =
                    failure.contains("OFFSET_OUT_OF_RANGE") && failure.contains("without the cursor");
                assert!(is_clear, "{way}: {failure}");
            }
            (outcome, _) => panic!("'{way}' should go on at {next:?}, and got {:?}", outcome.map(drop)),
        }
        if !way.contains("newest_first") {
            let request = v1::ReadRequest { topic: TOPIC.into(), cursor: cursor.clone(), ..Default::default() };
            let read = RecordServiceClient::new(node.grpc().await).read(request).await;
            let first = read.map(|page| page.into_inner().records[0].offset).map_err(|status| code(&status));
            assert_eq!(first, next.ok_or("OFFSET_OUT_OF_RANGE".to_owned()), "{way}");
        }
    }
}

async fn create(node: &impl AnyNode, name: &str, durability: &str) {
    let configs = [("keyed", "true"), ("durability", durability)];
    let configs = configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let request = v1::CreateTopicRequest {
        name: name.to_owned(),
        partitions: 1,
        replication_factor: 1,
        configs,
        ..Default::default()
    };
    AdminServiceClient::new(node.grpc().await).create_topic(request).await.unwrap();
}

/// Each record takes pages of its own even if it is compressed, so a power cut certainly destroys some.
async fn write(node: &impl AnyNode, offsets: Range<i64>) {
    let mut client = RecordServiceClient::new(node.grpc().await);
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    for offset in offsets {
        let value: Vec<u8> = (0..1000).flat_map(|at| hasher.hash_one((offset, at)).to_le_bytes()).collect();
        let record = v1::NewRecord { key: Some("ada".into()), value: Some(value.into()), ..Default::default() };
        let request = v1::WriteRequest { topic: TOPIC.to_owned(), records: vec![record], ..Default::default() };
        assert_eq!(client.write(request).await.unwrap().into_inner().offsets, [offset]);
    }
}

/// Checks the readers while the log ends at `end`, and again when it has grown past all of them.
async fn check_all(node: &impl Readable, readers: &[Reader], end: i64) {
    for new in [end..end, end..END + 1] {
        write(node, new).await;
        for reader in readers {
            reader.check(node).await;
        }
    }
}

async fn start_with(bucket: &TempDir) -> (TestNode, Admin) {
    let storage_url = Some(format!("file://{}", bucket.path().display()).parse().unwrap());
    let data = tempfile::tempdir().unwrap();
    let node = TestNode::start_in(data, |config| NodeConfig { storage_url, http_api: true, ..config }).await;
    let admin = Client::connect([node.node.grpc_address().to_string()]).unwrap().admin();
    (node, admin)
}

async fn take_point(admin: &Admin) -> v1::RestorePoint {
    let set = [("backup.enable".to_owned(), "true".to_owned())].into();
    admin.alter_cluster_settings(v1::AlterClusterSettingsRequest { set, reset: Vec::new() }).await.unwrap();
    let mut request = v1::CreateRestorePointRequest::default();
    let point = async || {
        let created = admin.create_restore_point(&request).await.unwrap();
        request.since_ms = Some(created.since_ms);
        created.point
    };
    eventually_some("the bucket has the point", point).await
}

async fn restore(bucket: &TempDir, point: v1::RestorePoint) -> (TestNode, Admin) {
    let (node, admin) = start_with(bucket).await;
    let choice = v1::RestorePointChoice {
        cluster_id: point.cluster_id,
        number: Some(point.number),
        ..Default::default()
    };
    let request = v1::RestoreClusterRequest { choice: Some(choice), validate_only: false };
    admin.restore_cluster(&request).await.unwrap();
    until_led(&node, TOPIC).await;
    (node, admin)
}

#[tokio::test]
async fn after_a_restore_a_cursor_among_the_lost_records_fails_and_an_earlier_one_goes_on() {
    let bucket = tempfile::tempdir().unwrap();
    let (lost, admin) = start_with(&bucket).await;
    create(&lost, TOPIC, "fsync").await;
    write(&lost, 0..KEPT).await;
    let point = take_point(&admin).await;
    write(&lost, KEPT..END).await;
    let readers = Reader::all(&lost).await;
    lost.stop().await;

    let (restored, _) = restore(&bucket, point).await;
    check_all(&restored, &readers, KEPT).await;
}

#[tokio::test]
async fn a_cursor_of_a_restored_cluster_holds_only_in_the_clusters_that_continue_it() {
    let bucket = tempfile::tempdir().unwrap();
    let (lost, admin) = start_with(&bucket).await;
    create(&lost, TOPIC, "fsync").await;
    write(&lost, 0..KEPT).await;
    let early = take_point(&admin).await;
    write(&lost, KEPT..KEPT + 5).await;
    let late = take_point(&admin).await;
    lost.stop().await;

    let (first, admin) = restore(&bucket, early).await;
    write(&first, KEPT..KEPT + 2).await;
    let reader = Reader::after(&first, "", &format!("from={KEPT}&limit=1"), Some(KEPT + 1)).await;
    let of_first = take_point(&admin).await;
    first.stop().await;

    let (successor, _) = restore(&bucket, of_first).await;
    reader.check(&successor).await;
    // Its log has the cursor's offset, and only older epochs below it.
    let (second, _) = restore(&bucket, late).await;
    Reader { next: None, ..reader }.check(&second).await;
}

#[test]
fn after_a_power_cut_a_cursor_among_the_lost_records_fails_and_an_earlier_one_goes_on() {
    let disk = SimDisk::new(11);
    let readers = live(async {
        let node = Simulated::start(&disk, seeded(1)).await;
        create(&node, TOPIC, "memory").await;
        write(&node, 0..KEPT).await;
        // The shutdown syncs these records. A later change of the metadata would sync the next ones too.
        let node = node.restart(&disk, |config| config).await;
        create(&node, "other", "fsync").await;
        write(&node, KEPT..END).await;
        let readers = Reader::all(&node).await;
        disk.crash();
        readers
    });
    live(async {
        let node = Simulated::start(&disk, seeded(2)).await;
        let (_, end) = bounds(&mut node.log(), TOPIC, 0).await.unwrap();
        assert!((KEPT..END - 1).contains(&end), "the log ends at {end}");
        check_all(&node, &readers, end).await;
    });
}

#[test]
fn a_subscription_that_follows_its_leader_through_a_power_cut_skips_no_new_record() {
    live(async {
        let (cluster, mut nodes) = SimulatedCluster::start().await;
        create(&nodes[0], TOPIC, "memory").await;
        let led_by = describe(&nodes[0], TOPIC).await.partitions[0].replica_node_ids[0];
        let leader = nodes.remove(led_by as usize - 1);
        describe(&nodes[0], TOPIC).await;
        write(&leader, 0..END).await;

        let start = v1::SubscribeStart { topic: TOPIC.to_owned(), credit_bytes: 1 << 24, ..Default::default() };
        let request = v1::SubscribeRequest { message: Some(v1::subscribe_request::Message::Start(start)) };
        let requests = stream::iter([request]).chain(stream::pending());
        let mut pushes = nodes[0].log().subscribe(requests).await.unwrap().into_inner();
        let mut next = async || match pushes.message().await.unwrap().unwrap().message.unwrap() {
            Message::Push(push) => Ok(push.data.unwrap().next_offset),
            Message::Error(error) => Err(error.code),
        };
        while next().await.unwrap() < END {}

        let leader = cluster.cut_power(leader).await;
        let (_, end) = bounds(&mut leader.log(), TOPIC, 0).await.unwrap();
        assert!(end < END, "the log has lost nothing");
        write(&leader, end..END + 1).await;
        let mut outcome = Ok(END);
        // A heartbeat repeats the position.
        while outcome == Ok(END) {
            outcome = next().await;
        }
        assert_eq!(outcome, Err("OFFSET_OUT_OF_RANGE".to_owned()));
    });
}

#[tokio::test]
async fn after_a_restore_a_write_fails_if_its_condition_rests_on_lost_records() {
    let bucket = tempfile::tempdir().unwrap();
    let (lost, admin) = start_with(&bucket).await;
    create(&lost, TOPIC, "fsync").await;
    write(&lost, 0..KEPT).await;
    let accounts = async |node: &TestNode| {
        Client::connect([node.node.grpc_address().to_string()]).unwrap().keyed_topic(TOPIC).await.unwrap()
    };
    let (before, record) = (accounts(&lost).await, || [ProducerRecord::key_value("bob", "withdrew 80")]);
    let kept = before.history("bob").await.unwrap();
    let point = take_point(&admin).await;
    before.append(&kept.version, [ProducerRecord::key_value("bob", "deposited 100")]).await.unwrap();
    let stale = before.history("bob").await.unwrap();
    lost.stop().await;

    let (restored, _) = restore(&bucket, point).await;
    write(&restored, KEPT..KEPT + 2).await;
    let after = accounts(&restored).await;
    assert!(matches!(after.append(&stale.version, record()).await, Err(ClientError::Conflict { .. })));
    after.append(&kept.version, record()).await.unwrap();
}

/// Polls until a page ends at an offset. Returns the offset of the first record. The next poll commits the last page.
async fn poll_until(node: &Simulated, poll: &mut v1::PollRequest, end: i64) -> i64 {
    let (mut client, mut offsets) = (RecordServiceClient::new(node.channel()), Vec::new());
    while offsets.last() != Some(&(end - 1)) {
        let page = client.poll(poll.clone()).await.unwrap().into_inner();
        offsets.extend(page.records.iter().map(|record| record.offset));
        poll.token = page.token;
    }
    offsets[0]
}

#[test]
fn after_a_power_cut_a_group_skips_no_new_record_although_the_log_has_grown_past_its_offset() {
    live(async {
        let (cluster, mut nodes) = SimulatedCluster::start().await;
        create(&nodes[0], TOPIC, "memory").await;
        let led_by = describe(&nodes[0], TOPIC).await.partitions[0].replica_node_ids[0];
        let leader = nodes.remove(led_by as usize - 1);
        // Time and commits make the leader sync. So the member joins first, and does not commit before the power cut.
        let mut poll =
            v1::PollRequest { group: "polling".into(), topics: vec![TOPIC.into()], ..Default::default() };
        write(&leader, 0..1).await;
        poll_until(&nodes[0], &mut poll, 1).await;
        let page = RecordServiceClient::new(nodes[0].channel()).poll(poll.clone()).await.unwrap().into_inner();
        poll.token = page.token;
        write(&leader, 1..END).await;
        poll_until(&nodes[0], &mut poll, END).await;

        let leader = cluster.cut_power(leader).await;
        let (_, end) = bounds(&mut leader.log(), TOPIC, 0).await.unwrap();
        assert!(end < END, "the log has lost nothing");
        write(&leader, end..END + 1).await;
        assert!(poll_until(&nodes[0], &mut poll, END + 1).await <= end);
    });
}
