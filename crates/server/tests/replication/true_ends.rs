//! Tests that an answer which claims an end includes every acknowledged record, although it comes from a leader that is
//! new or has been replaced. An error is right too. Time is simulated.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream;
use highwater_broker::TopicRef;
use highwater_client::{
    ConsumerConfig, NewQueue, ProducerConfig, ProducerRecord, StartPosition, TransactionConfig,
};
use highwater_harness::{eventually, eventually_some, soon};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use highwater_proto::v1;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use highwater_records::split_batches;
use highwater_types::{Offset, PartitionIndex};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::support::simulated::{Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{data, describe, fetch};

const TOPIC: &str = "orders";
/// Last version of `Fetch` that identifies topics by name.
const BY_NAME: i16 = 12;
const READ_COMMITTED: i8 = 1;
/// Much shorter than the time in which a new leader with a slow disk does not know the end.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The ways to ask for the end. Those that read begin at the given offset.
#[derive(Debug, Clone, Copy)]
enum Way {
    ListOffsets,
    KafkaListOffsets,
    Fetch(i64),
    KafkaFetch(i64),
    HalfClosedSubscribe { from: i64, follows_leaders: bool },
    RustBatches(i64),
    RustLag(i64),
}

fn ways() -> Vec<Way> {
    let reading = |from| {
        let subscribe = |follows_leaders| Way::HalfClosedSubscribe { from, follows_leaders };
        [
            Way::Fetch(from),
            Way::KafkaFetch(from),
            subscribe(true),
            subscribe(false),
            Way::RustBatches(from),
            Way::RustLag(from),
        ]
    };
    [Way::ListOffsets, Way::KafkaListOffsets].into_iter().chain(reading(0)).chain(reading(1)).collect()
}

impl Way {
    /// Returns the offset that a client takes for the end, or `None` if it gets no such answer.
    async fn end(self, node: &Simulated) -> Option<i64> {
        match self {
            Self::ListOffsets => {
                let ends = node.client(seeded(1)).admin().log_ends(TOPIC, &[PartitionIndex(0)]).await.ok()?;
                Some(ends[0].last_stable.offset().0)
            }
            Self::KafkaListOffsets => {
                let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
                let topics = vec![ListOffsetsTopic { name: TOPIC.to_owned(), partitions }];
                let request =
                    ListOffsetsRequest { topics, isolation_level: READ_COMMITTED, ..Default::default() };
                let response: ListOffsetsResponse = node.kafka_client().call(Api::ListOffsets, &request).await;
                let found = &response.topics[0].partitions[0];
                (found.error_code == 0).then_some(found.offset)
            }
            Self::Fetch(from) => {
                let read = fetched(node, from).await?;
                read.high_watermark_is_exact.then_some(read.high_watermark)
            }
            Self::KafkaFetch(from) => kafka_end(node, from).await,
            Self::HalfClosedSubscribe { from, follows_leaders } => {
                last_push(node, from, follows_leaders).await.map(|data| data.next_offset)
            }
            Self::RustBatches(from) | Self::RustLag(from) => {
                let config = ConsumerConfig::starting_at(StartPosition::Offset(Offset(from)));
                let mut consumer = node.client(seeded(1)).consumer(TOPIC, &[], config).await.ok()?;
                loop {
                    let batch = consumer.next_batch().await.ok()??;
                    let is_last = match self {
                        Self::RustLag(_) => consumer.lag()[0].lag == Some(0),
                        _ => batch.next_offset == batch.high_watermark,
                    };
                    if is_last {
                        return Some(batch.next_offset.0);
                    }
                }
            }
        }
    }
}

async fn fetched(node: &Simulated, from: i64) -> Option<v1::RecordData> {
    data(node.log().fetch(fetch(TOPIC, 0, from)).await.ok()?.into_inner().results.remove(0)).ok()
}

async fn kafka_end(node: &Simulated, fetch_offset: i64) -> Option<i64> {
    let (position, end) = kafka_position_and_end(node, fetch_offset).await?;
    (position >= end).then_some(position)
}

async fn kafka_position_and_end(node: &Simulated, fetch_offset: i64) -> Option<(i64, i64)> {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
    let request = FetchRequest { topics, isolation_level: READ_COMMITTED, ..Default::default() };
    let mut response: FetchResponse = node.kafka_client().call_version(Api::Fetch, BY_NAME, &request).await;
    let read = response.responses.remove(0).partitions.remove(0);
    let last = read.records.unwrap_or_default().0.into_iter().flat_map(split_batches).last();
    let position = last.map_or(fetch_offset, |batch| batch.expect("a batch").next_offset().0);
    (read.error_code == 0).then_some((position, read.last_stable_offset))
}

/// Returns the last push of a half-closed subscription, if it ends without any error.
async fn last_push(node: &Simulated, from: i64, follows_leaders: bool) -> Option<v1::RecordData> {
    let start = v1::SubscribeStart {
        topic: TOPIC.to_owned(),
        position: Some(v1::StartPosition { position: Some(v1::start_position::Position::Offset(from)) }),
        credit_bytes: 1 << 20,
        follows_leaders: Some(follows_leaders),
        ..Default::default()
    };
    let request = v1::SubscribeRequest { message: Some(v1::subscribe_request::Message::Start(start)) };
    let mut pushes = node.log().subscribe(stream::iter([request])).await.ok()?.into_inner();
    let mut last = None;
    while let Some(response) = pushes.message().await.ok()? {
        let Some(v1::subscribe_response::Message::Push(push)) = response.message else { return None };
        last = push.data;
    }
    last
}

async fn write(node: &Simulated, records: usize) {
    let producer = node.client(seeded(7)).producer(ProducerConfig::default()).expect("a producer");
    for _ in 0..records {
        producer.send(TOPIC, ProducerRecord::value("paid")).await.expect("buffered");
    }
    producer.close().await.expect("acknowledged");
}

async fn take(node: &Simulated) -> Option<v1::TakeResponse> {
    let request = v1::TakeRequest { queue: TOPIC.to_owned(), wait_ms: Some(0), ..Default::default() };
    Some(WorkServiceClient::new(node.channel()).take(request).await.ok()?.into_inner())
}

/// A cluster, with the leader of the topic set apart.
struct Scene {
    cluster: SimulatedCluster,
    leader: Simulated,
    others: Vec<Simulated>,
}

fn id(node: &Simulated) -> u8 {
    u8::try_from(node.node.id().0).expect("1 to 3")
}

impl Scene {
    /// The topic is empty, and belongs to a queue.
    async fn begin() -> Self {
        let (cluster, mut others) = SimulatedCluster::start().await;
        others[0].client(seeded(1)).admin().create_queue(NewQueue::new(TOPIC)).await.expect("created");
        let leader = eventually_some("the preferred replica leads", async || {
            let partition = describe(&others[0], TOPIC).await.partitions.remove(0);
            partition.leader_node_id.filter(|leader| *leader == partition.replica_node_ids[0])
        })
        .await;
        let leader = others.remove(usize::try_from(leader).expect("small") - 1);
        Self { cluster, leader, others }
    }

    fn isolate_leader(&self) {
        self.others.iter().for_each(|other| self.cluster.cut([id(&self.leader), id(other)]));
    }

    /// Kills the leader once it has acknowledged five records, before the others learn that these are committed. Their
    /// disks are so slow that the next leader needs a while to find that out. Returns the other nodes.
    async fn lose_leader_after_five_records(self, sync_ms: u64) -> (SimulatedCluster, Vec<Simulated>) {
        for other in &self.others {
            self.cluster.disks[usize::from(id(other) - 1)].set_sync_delay(sync_ms..sync_ms + 1);
        }
        write(&self.leader, 5).await;
        self.isolate_leader();
        let disk = &self.cluster.disks[usize::from(id(&self.leader) - 1)];
        self.leader.kill(disk).await;
        (self.cluster, self.others)
    }

    /// Asserts that the isolated leader names no end at all.
    async fn claims_no_end(&self) {
        let ask = async |way: Way| {
            (way, timeout(Duration::from_secs(15), way.end(&self.leader)).await.ok().flatten())
        };
        let mut claims = join_all(ways().into_iter().map(ask)).await;
        claims.retain(|(_, end)| end.is_some());
        assert!(claims.is_empty(), "{claims:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_leader_claims_no_end() {
    let scene = Scene::begin().await;
    write(&scene.leader, 1).await;
    for way in ways() {
        assert_eq!(way.end(&scene.leader).await, Some(1), "{way:?}");
    }
    scene.isolate_leader();
    write(&scene.others[0], 5).await;
    assert_eq!(fetched(&scene.leader, 0).await.expect("it serves what it has").next_offset, 1);
    assert_eq!(kafka_position_and_end(&scene.leader, 0).await, Some((1, 2)));
    scene.claims_no_end().await;
}

#[tokio::test(start_paused = true)]
async fn a_replaced_leader_claims_no_end_at_a_transaction_that_has_been_committed_since() {
    let scene = Scene::begin().await;
    write(&scene.leader, 1).await;
    let client = scene.others[0].client(seeded(2));
    let mut producer = client.transactional_producer(TransactionConfig::new("till")).await.expect("a producer");
    let mut transaction = producer.begin().await.expect("begun");
    transaction.send(TOPIC, ProducerRecord::value("open")).await.expect("buffered").await.expect("stored");
    scene.isolate_leader();
    soon("it is committed", transaction.commit()).await.expect("committed");
    assert_eq!(fetched(&scene.leader, 1).await, None, "a reader must look for the next leader");
    scene.claims_no_end().await;
}

#[tokio::test(start_paused = true)]
async fn the_first_end_from_a_new_leader_includes_what_its_predecessor_acknowledged() {
    let scene = Scene::begin().await;
    write(&scene.leader, 1).await;
    eventually("all replicas have applied it", async || {
        let applied = |node: &Simulated| {
            node.node.broker().partitions().last_stable_offset(&TopicRef::named(TOPIC), PartitionIndex(0))
        };
        scene.others.iter().all(|node| applied(node) == Some(Offset(1)))
    })
    .await;
    let (_cluster, nodes) = scene.lose_leader_after_five_records(600).await;
    let first_end = async |way: Way| loop {
        for node in &nodes {
            if let Some(end) = way.end(node).await {
                return (way, end);
            }
        }
        sleep(RETRY_INTERVAL).await;
    };
    let first_watermark = async {
        loop {
            match fetched(&nodes[0], 0).await {
                Some(read) => return read.high_watermark,
                None => sleep(RETRY_INTERVAL).await,
            }
        }
    };
    let all = async { tokio::join!(first_watermark, join_all(ways().into_iter().map(first_end))) };
    let (first_watermark, mut ends) = soon("each way leads to an end", all).await;
    assert_eq!(first_watermark, 1, "the new leader is behind at first");
    ends.retain(|(_, end)| *end != 6);
    assert!(ends.is_empty(), "{ends:?}");
}

#[tokio::test(start_paused = true)]
async fn a_queue_is_not_empty_at_a_replaced_leader() {
    let scene = Scene::begin().await;
    assert_eq!(take(&scene.leader).await.expect("an answer").messages, []);
    let mut amqp = scene.leader.amqp_client().await;
    assert_eq!(amqp.count(TOPIC).await, Ok((0, 0)));
    scene.isolate_leader();
    write(&scene.others[0], 5).await;
    let (taken, counted) = tokio::join!(take(&scene.leader), amqp.count(TOPIC));
    assert!(taken.is_none() && counted.is_err(), "{taken:?}, {counted:?}");
}

#[tokio::test(start_paused = true)]
async fn a_queue_is_not_empty_at_a_new_leader() {
    let scene = Scene::begin().await;
    let (mut counter, mut getter) = (scene.others[0].amqp_client().await, scene.others[1].amqp_client().await);
    assert!(getter.get(TOPIC).await.is_none());
    let (_cluster, nodes) = scene.lose_leader_after_five_records(100).await;
    let taken = eventually_some("a worker gets an answer", async || take(&nodes[0]).await);
    let (counted, got, taken) = tokio::join!(counter.count(TOPIC), getter.get(TOPIC), taken);
    // The other two may have come first.
    assert!(counted.is_ok_and(|(messages, _)| messages >= 3), "{counted:?}");
    assert!(got.is_some() && taken.messages.len() == 1, "{taken:?}");
}

#[tokio::test(start_paused = true)]
async fn an_end_at_an_open_transaction_says_that_records_are_held_back() {
    let node = Simulated::with_running_clock(|config| config).await;
    let client = node.client(seeded(2));
    client.admin().create_queue(NewQueue::new(TOPIC)).await.expect("created");
    let start = v1::SubscribeStart { topic: TOPIC.to_owned(), credit_bytes: 1 << 20, ..Default::default() };
    let (requests, sent) = mpsc::unbounded_channel();
    requests
        .send(v1::SubscribeRequest { message: Some(v1::subscribe_request::Message::Start(start)) })
        .expect("open");
    let subscribed = node.log().subscribe(UnboundedReceiverStream::new(sent)).await;
    let mut pushes = subscribed.expect("subscribed").into_inner();
    let mut held_back = async || match pushes.message().await.expect("no error")?.message {
        Some(v1::subscribe_response::Message::Push(push)) => push.data.map(|data| data.held_back),
        other => panic!("{other:?}"),
    };
    assert_eq!(held_back().await, Some(0));

    let mut producer = client.transactional_producer(TransactionConfig::new("till")).await.expect("a producer");
    let mut transaction = producer.begin().await.expect("begun");
    transaction.send(TOPIC, ProducerRecord::value("open")).await.expect("buffered").await.expect("stored");
    write(&node, 2).await;
    drop(requests);
    assert_eq!([held_back().await, held_back().await], [Some(3), None]);
    assert_eq!(client.table(TOPIC).await.expect("a table").held_back(), 3);
    let taken = take(&node).await.expect("an answer");
    assert_eq!((taken.messages.len(), taken.held_back), (0, 3));
}
