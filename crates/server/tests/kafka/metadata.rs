//! Tests what Kafka clients learn first: the supported versions, the addresses of the nodes, and the topics.

use std::time::Duration;

use highwater_harness::{eventually_some, soon};
use highwater_kafka_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use highwater_kafka_wire::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use highwater_kafka_wire::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use highwater_kafka_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use highwater_kafka_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use highwater_kafka_wire::messages::get_telemetry_subscriptions::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use highwater_kafka_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_server::NodeConfig;
use tokio::time::sleep;

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, with_kafka};

async fn start(change: impl FnOnce(NodeConfig) -> NodeConfig) -> (TestNode, KafkaClient) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, |config| change(with_kafka(config))).await;
    let client = KafkaClient::connect(&node).await;
    (node, client)
}

/// Returns the metadata of a topic. `may_create` is the client's `allow.auto.create.topics`.
async fn describe(client: &mut KafkaClient, name: &str, may_create: bool) -> MetadataResponseTopic {
    let topic = MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: may_create,
        ..Default::default()
    };
    let mut response: MetadataResponse = client.call(Api::Metadata, &request).await;
    response.topics.remove(0)
}

/// Clients that are newer than the node begin with a version that it does not know. They retry with one that it lists.
#[tokio::test]
async fn an_unknown_version_of_the_first_request_is_answered_with_the_supported_ones() {
    let (_node, mut client) = start(|config| config).await;
    // The API's key, its version, a correlation id, no client id, and no tagged fields.
    client.send_bytes(b"\0\0\0\x0b\0\x12\0\x63\0\0\0\x07\xff\xff\0").await;
    let versions: ApiVersionsResponse = client.receive(Api::ApiVersions, 0).await;
    assert_eq!(versions.error_code, ErrorCode::UnsupportedVersion.code());
    let listed = versions.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version));
    let supported = Api::ALL.iter().map(|api| match api {
        // librdkafka compresses records only if the node also lists version 0, which it never uses.
        Api::Produce => (api.key(), 0, *api.versions().end()),
        _ => (api.key(), *api.versions().start(), *api.versions().end()),
    });
    assert!(listed.eq(supported), "{versions:?}");
}

#[tokio::test]
async fn clients_are_told_the_advertised_address() {
    let advertised = |config| NodeConfig { advertised_kafka: Some("localhost:19092".to_owned()), ..config };
    let (_node, mut client) = start(advertised).await;
    let metadata: MetadataResponse = client.call(Api::Metadata, &MetadataRequest::default()).await;
    let request = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
    let cluster: DescribeClusterResponse = client.call(Api::DescribeCluster, &request).await;
    let coordinator = eventually_some("the group has a coordinator", async || {
        let coordinator_keys = vec!["billing".to_owned()];
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        let mut found: FindCoordinatorResponse = client.call(Api::FindCoordinator, &request).await;
        let coordinator = found.coordinators.remove(0);
        (coordinator.error_code == ErrorCode::None.code()).then_some(coordinator)
    })
    .await;
    let (broker, described) = (&metadata.brokers[0], &cluster.brokers[0]);
    for (node, host, port) in [
        (broker.node_id, &broker.host, broker.port),
        (described.broker_id, &described.host, described.port),
        (coordinator.node_id, &coordinator.host, coordinator.port),
    ] {
        assert_eq!((node, host.as_str(), port), (1, "localhost", 19092));
    }
}

#[tokio::test]
async fn a_missing_topic_is_created_if_the_node_and_the_client_allow_it() {
    let creates = |config| NodeConfig { auto_create_topics: true, default_partitions: 3, ..config };
    let (_node, mut client) = start(creates).await;
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(describe(&mut client, "orders", false).await.error_code, unknown);
    // Burrow would take an empty topic with this name as a sign that no group lags.
    assert_eq!(describe(&mut client, "__consumer_offsets", true).await.error_code, unknown);
    assert_eq!(describe(&mut client, "not/a/name", true).await.error_code, ErrorCode::InvalidTopic.code());
    soon("the new topic has leaders", async {
        loop {
            let topic = describe(&mut client, "orders", true).await;
            assert_eq!((topic.error_code, topic.partitions.len()), (ErrorCode::None.code(), 3), "{topic:?}");
            let codes: Vec<i16> = topic.partitions.iter().map(|partition| partition.error_code).collect();
            if codes == [ErrorCode::None.code(); 3] {
                return;
            }
            assert!(
                codes.iter().all(|code| [0, ErrorCode::LeaderNotAvailable.code()].contains(code)),
                "{codes:?}"
            );
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    let all: MetadataResponse = client.call(Api::Metadata, &MetadataRequest::default()).await;
    assert_eq!(all.topics.iter().map(|topic| topic.name.as_deref()).collect::<Vec<_>>(), [Some("orders")]);

    let (_node, mut client) = start(|config| config).await;
    assert_eq!(describe(&mut client, "orders", true).await.error_code, unknown);
}

/// Java's clients log a warning on every poll if this API is missing.
#[tokio::test]
async fn clients_get_an_id_for_their_metrics_and_are_asked_for_none() {
    let (_node, mut client) = start(|config| config).await;
    let mut request = GetTelemetrySubscriptionsRequest::default();
    let first: GetTelemetrySubscriptionsResponse = client.call(Api::GetTelemetrySubscriptions, &request).await;
    assert!(first.error_code == ErrorCode::None.code() && !first.client_instance_id.is_nil(), "{first:?}");
    assert!(first.requested_metrics.is_empty() && first.push_interval_ms > 0, "{first:?}");
    request.client_instance_id = first.client_instance_id;
    let next: GetTelemetrySubscriptionsResponse = client.call(Api::GetTelemetrySubscriptions, &request).await;
    assert_eq!(next, first);
}

#[tokio::test]
async fn node_1_can_be_broker_0_in_requests_and_in_responses() {
    let (_node, mut client) = start(|config| NodeConfig { broker_ids_from_zero: true, ..config }).await;
    let on = |name: &str, broker| CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![broker] }],
        ..Default::default()
    };
    let topics = vec![on("orders", 0), on("elsewhere", 1)];
    let request = CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
    let created: CreateTopicsResponse = client.call(Api::CreateTopics, &request).await;
    let codes: Vec<i16> = created.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [ErrorCode::None.code(), ErrorCode::InvalidReplicaAssignment.code()]);

    let request = MetadataRequest { topics: None, ..Default::default() };
    let metadata: MetadataResponse = client.call(Api::Metadata, &request).await;
    let partition = &metadata.topics[0].partitions[0];
    assert_eq!((metadata.controller_id, metadata.brokers[0].node_id, partition.leader_id), (0, 0, 0));
    assert_eq!((&partition.replica_nodes[..], &partition.isr_nodes[..]), (&[0][..], &[0][..]));

    let broker = DescribeConfigsResource {
        resource_type: 4,
        resource_name: "0".to_owned(),
        configuration_keys: Some(vec!["broker.id".to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![broker], ..Default::default() };
    let described: DescribeConfigsResponse = client.call(Api::DescribeConfigs, &request).await;
    assert_eq!(described.results[0].configs[0].value.as_deref(), Some("0"), "{described:?}");
}

#[tokio::test]
async fn the_features_are_listed_as_kafkas_tool_expects_them() {
    let (_node, mut client) = start(|config| config).await;
    let request = ApiVersionsRequest {
        client_software_name: "test".to_owned(),
        client_software_version: "1".to_owned(),
        ..Default::default()
    };
    let versions: ApiVersionsResponse = client.call_version(Api::ApiVersions, 4, &request).await;
    let finalized: Vec<_> = versions.finalized_features.iter().map(|feature| feature.name.as_str()).collect();
    assert_eq!(finalized, ["group.version", "metadata.version", "share.version", "transaction.version"]);
    assert!(
        versions.supported_features.iter().any(|feature| feature.name == "transaction.version"),
        "{versions:?}"
    );
    assert!(versions.finalized_features_epoch >= 0, "otherwise, clients ignore the levels");
}
