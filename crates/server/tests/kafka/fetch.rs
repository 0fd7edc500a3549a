//! Tests fetches over Kafka's protocol: long polls, size limits, fetch sessions and topic ids. Time is simulated, so
//! long polls do not delay the tests.

use std::time::Duration;

use bytes::Bytes;
use highwater_kafka_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use highwater_kafka_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_storage::disk::SimDisk;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;
use uuid::Uuid;

use crate::support::kafka_client::KafkaClient;
use crate::support::simulated::{Simulated, live, seeded};
use crate::support::{batch, produce};

/// Last version of `Fetch` that identifies topics by name.
const BY_NAME: i16 = 12;
/// Maximum time that the fetches wait for records.
const MAX_WAIT_MS: i32 = 5000;
const MAX_WAIT: Duration = Duration::from_millis(5000);
/// Upper bound for fetches that do not wait.
const AT_ONCE: Duration = Duration::from_secs(1);
const VALUE_BYTES: usize = 1000;

/// A node with the topic "orders". Each of its three partitions begins with one record.
struct Orders {
    simulated: Simulated,
    log: LogServiceClient<Channel>,
}

impl Orders {
    async fn start() -> Self {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 3, ..Default::default() };
        AdminServiceClient::new(simulated.channel()).create_topic(topic).await.expect("created");
        let log = LogServiceClient::new(simulated.channel());
        let mut orders = Self { simulated, log };
        for partition in 0..3 {
            orders.append(partition).await;
        }
        orders
    }

    /// Appends a batch with one record.
    async fn append(&mut self, partition: u32) {
        let request = produce("orders", partition, batch(1, VALUE_BYTES).into_bytes());
        self.log.produce(request).await.expect("written");
    }
}

/// Returns the size of the batches that [`Orders::append`] writes.
fn batch_bytes() -> usize {
    batch(1, VALUE_BYTES).into_bytes().len()
}

fn partition(partition: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }
}

fn orders(partitions: Vec<FetchPartition>) -> Vec<FetchTopic> {
    vec![FetchTopic { topic: "orders".to_owned(), partitions, ..Default::default() }]
}

/// Returns a request that waits for at least one byte.
fn request(topics: Vec<FetchTopic>) -> FetchRequest {
    FetchRequest { max_wait_ms: MAX_WAIT_MS, min_bytes: 1, topics, ..Default::default() }
}

/// Returns the response and the time that it took.
async fn fetch(client: &mut KafkaClient, request: &FetchRequest) -> (FetchResponse, Duration) {
    let start = Instant::now();
    let response = client.call_version(Api::Fetch, BY_NAME, request).await;
    (response, start.elapsed())
}

/// Returns the partitions in a response, each with the size of its records.
fn sizes(response: &FetchResponse) -> Vec<(i32, usize)> {
    let size = |partition: &PartitionData| {
        assert_eq!(partition.error_code, ErrorCode::None.code(), "{partition:?}");
        let records = partition.records.as_ref().expect("without records, the field is empty, not null");
        (partition.partition_index, records.0.iter().map(Bytes::len).sum::<usize>())
    };
    response.responses.iter().flat_map(|topic| &topic.partitions).map(size).collect()
}

/// Returns the metadata of the topic "orders".
async fn describe(client: &mut KafkaClient) -> MetadataResponseTopic {
    let topic = MetadataRequestTopic { name: Some("orders".to_owned()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let mut response: MetadataResponse = client.call(Api::Metadata, &request).await;
    response.topics.remove(0)
}

#[test]
fn a_fetch_waits_for_records_until_its_deadline() {
    live(async {
        let mut topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        let at_end = request(orders(vec![partition(0, 1)]));
        let (response, took) = fetch(&mut client, &at_end).await;
        assert_eq!(sizes(&response), [(0, 0)]);
        assert!(took >= MAX_WAIT, "{took:?}");

        let append = async {
            sleep(AT_ONCE).await;
            topic.append(0).await;
        };
        let ((response, took), ()) = tokio::join!(fetch(&mut client, &at_end), append);
        assert_eq!(sizes(&response), [(0, batch_bytes())]);
        assert!((AT_ONCE..MAX_WAIT).contains(&took), "{took:?}");
    });
}

/// With `fetch.min.bytes=0`, a consumer does not want to wait.
#[test]
fn a_fetch_for_no_bytes_does_not_wait() {
    live(async {
        let topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        let at_end = FetchRequest { min_bytes: 0, ..request(orders(vec![partition(0, 1)])) };
        let (response, took) = fetch(&mut client, &at_end).await;
        assert_eq!(sizes(&response), [(0, 0)]);
        assert!(took < AT_ONCE, "{took:?}");
    });
}

#[test]
fn a_response_at_a_size_limit_is_sent_at_once_and_has_at_least_one_batch() {
    live(async {
        let mut topic = Orders::start().await;
        topic.append(0).await;
        let mut client = topic.simulated.kafka_client();
        let one = batch_bytes();
        for (max_bytes, partition_max_bytes, expected) in [
            (1, 1 << 20, [one, 0, 0]),
            (1 << 20, 1, [one, 0, 0]),
            (2 * one, one, [one, one, 0]),
            (1 << 20, one, [one, one, one]),
        ] {
            let [max_bytes, partition_max_bytes] =
                [max_bytes, partition_max_bytes].map(|bytes| i32::try_from(bytes).expect("small"));
            let partition = |index| FetchPartition { partition_max_bytes, ..partition(index, 0) };
            let wanted = orders((0..3).map(partition).collect());
            let (response, took) =
                fetch(&mut client, &FetchRequest { min_bytes: i32::MAX, max_bytes, ..request(wanted) }).await;
            let found: Vec<usize> = sizes(&response).into_iter().map(|(_, bytes)| bytes).collect();
            assert_eq!(found, expected, "{max_bytes} bytes, {partition_max_bytes} of each partition");
            assert!(took < AT_ONCE, "{took:?}");
        }
    });
}

#[test]
fn a_fetch_session_returns_only_partitions_with_news() {
    live(async {
        let mut topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        let all = orders((0..3).map(|index| partition(index, 1)).collect());
        let (started, _) = fetch(&mut client, &FetchRequest { session_epoch: 0, ..request(all) }).await;
        assert!(started.session_id > 0);
        assert_eq!(sizes(&started), [(0, 0), (1, 0), (2, 0)]);

        let session_id = started.session_id;
        let next = |session_epoch, topics| FetchRequest { session_id, session_epoch, ..request(topics) };
        let (response, took) = fetch(&mut client, &next(1, Vec::new())).await;
        assert_eq!((response.session_id, response.responses.len()), (session_id, 0));
        assert!(took >= MAX_WAIT, "otherwise, the client would send requests in a tight loop: {took:?}");

        topic.append(1).await;
        let (response, _) = fetch(&mut client, &next(2, Vec::new())).await;
        assert_eq!(sizes(&response), [(1, batch_bytes())]);

        for index in 0..3 {
            topic.append(index).await;
        }
        let forgotten =
            ForgottenTopic { topic: "orders".to_owned(), partitions: vec![0], ..Default::default() };
        let changed = next(3, orders(vec![partition(1, 2)]));
        let changed = FetchRequest { forgotten_topics_data: vec![forgotten], ..changed };
        let (response, _) = fetch(&mut client, &changed).await;
        let one = batch_bytes();
        assert_eq!(sizes(&response), [(2, one), (1, one)], "the one that has waited longer comes first");

        let mut other = topic.simulated.kafka_client();
        for (client, session_epoch, error) in [
            (&mut client, 9, ErrorCode::InvalidFetchSessionEpoch),
            (&mut other, 4, ErrorCode::FetchSessionIdNotFound),
        ] {
            let (response, _) = fetch(client, &next(session_epoch, Vec::new())).await;
            assert_eq!(response.error_code, error.code());
        }
    });
}

#[test]
fn newer_clients_identify_topics_by_id() {
    live(async {
        let topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        let id = describe(&mut client).await.topic_id;
        let missing = Uuid::from_u128(1);
        let wanted =
            |topic_id| FetchTopic { topic_id, partitions: vec![partition(0, 0)], ..Default::default() };
        let both = request(vec![wanted(missing), wanted(id)]);
        let response: FetchResponse = client.call(Api::Fetch, &both).await;
        let results = response.responses.iter().map(|topic| (topic.topic_id, topic.partitions[0].error_code));
        let expected = [(missing, ErrorCode::UnknownTopicId), (id, ErrorCode::None)];
        assert_eq!(results.collect::<Vec<_>>(), expected.map(|(id, error)| (id, error.code())));
    });
}

#[test]
fn a_client_with_another_leader_epoch_gets_no_records() {
    live(async {
        let topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        let epoch = describe(&mut client).await.partitions[0].leader_epoch;
        for (current_leader_epoch, error) in [
            (epoch - 1, ErrorCode::FencedLeaderEpoch),
            (epoch, ErrorCode::None),
            (epoch + 1, ErrorCode::UnknownLeaderEpoch),
        ] {
            let wanted = FetchPartition { current_leader_epoch, ..partition(0, 0) };
            let (response, _) = fetch(&mut client, &request(orders(vec![wanted]))).await;
            assert_eq!(response.responses[0].partitions[0].error_code, error.code());
        }
    });
}

/// librdkafka has no fetch sessions. It rotates the partitions in its requests, so that none of them starves.
#[test]
fn a_fetch_without_a_session_is_filled_in_the_order_of_the_request() {
    live(async {
        let topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        for order in [[2, 0, 1], [1, 2, 0]] {
            let wanted = orders(order.map(|index| partition(index, 0)).into());
            let (response, _) = fetch(&mut client, &FetchRequest { max_bytes: 1, ..request(wanted) }).await;
            assert_eq!(sizes(&response), [(order[0], batch_bytes()), (order[1], 0), (order[2], 0)]);
        }
    });
}

#[test]
fn a_busy_session_notices_records_a_seek_and_a_deletion_in_its_idle_partitions_at_once() {
    live(async {
        let mut topic = Orders::start().await;
        let mut client = topic.simulated.kafka_client();
        let all = orders((0..3).map(|index| partition(index, 1)).collect());
        let session_id =
            fetch(&mut client, &FetchRequest { session_epoch: 0, ..request(all) }).await.0.session_id;
        let mut next = async |session_epoch, moved| {
            let request = FetchRequest { session_id, session_epoch, ..request(orders(vec![moved])) };
            let (response, took) = fetch(&mut client, &request).await;
            assert!(took < Duration::from_millis(200), "{took:?}");
            response
        };
        let soon = || sleep(Duration::from_millis(20));
        for (epoch, moved, written) in [(1, partition(0, 1), 1), (2, partition(1, 2), 2)] {
            let (response, ()) = tokio::join!(next(epoch, moved), async {
                soon().await;
                topic.append(written).await;
            });
            assert_eq!(sizes(&response), [(written.cast_signed(), batch_bytes())]);
        }
        // The client has not advanced in partition 2, and goes back in partition 0.
        assert_eq!(sizes(&next(3, partition(0, 0)).await), [(0, batch_bytes()), (2, batch_bytes())]);
        assert_eq!(sizes(&next(4, partition(0, 1)).await), [(2, batch_bytes())]);

        let (response, _) = tokio::join!(next(5, partition(2, 2)), async {
            soon().await;
            let request = v1::DeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() };
            AdminServiceClient::new(topic.simulated.channel()).delete_topic(request).await.expect("deleted")
        });
        assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    });
}
