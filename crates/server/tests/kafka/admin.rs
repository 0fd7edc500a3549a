//! Tests Kafka's administrative APIs: topics, configurations, the cluster, leaders and replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_harness::{eventually, soon};
use highwater_kafka_wire::messages::alter_configs::{AlterConfigsRequest, AlterConfigsResponse};
use highwater_kafka_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use highwater_kafka_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use highwater_kafka_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};
use highwater_kafka_wire::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreatableTopicResult,
    CreateTopicsRequest, CreateTopicsResponse,
};
use highwater_kafka_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use highwater_kafka_wire::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use highwater_kafka_wire::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use highwater_kafka_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use highwater_kafka_wire::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use highwater_kafka_wire::messages::describe_producers::{
    self, DescribeProducersRequest, DescribeProducersResponse,
};
use highwater_kafka_wire::messages::describe_quorum::{self, DescribeQuorumRequest, DescribeQuorumResponse};
use highwater_kafka_wire::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};
use highwater_kafka_wire::messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use highwater_kafka_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use highwater_kafka_wire::messages::list_config_resources::{
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use highwater_kafka_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_kafka_wire::messages::{alter_configs, elect_leaders};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1::ConfigSource;
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use highwater_types::limits::GROUPS_WITH_SETTINGS_MAX;
use tokio::time::sleep;
use uuid::Uuid;

use crate::support;
use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, append, batch, code, produce, with_kafka};

const TOPIC: i8 = 2;
const NODE: i8 = 4;
const GROUP: i8 = 32;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

async fn start() -> (TestNode, KafkaClient) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, with_kafka).await;
    let client = KafkaClient::connect(&node).await;
    (node, client)
}

/// Returns a topic to be created with the cluster's defaults.
fn topic(name: &str) -> CreatableTopic {
    CreatableTopic { name: name.to_owned(), num_partitions: -1, replication_factor: -1, ..Default::default() }
}

fn with_configs(topic: CreatableTopic, configs: &[(&str, &str)]) -> CreatableTopic {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
    };
    CreatableTopic { configs: configs.iter().map(config).collect(), ..topic }
}

async fn create(
    client: &mut KafkaClient,
    topics: Vec<CreatableTopic>,
) -> BTreeMap<String, CreatableTopicResult> {
    let request = CreateTopicsRequest { topics, timeout_ms: 30_000, validate_only: false };
    let response: CreateTopicsResponse = client.call(Api::CreateTopics, &request).await;
    response.topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect()
}

async fn describe(client: &mut KafkaClient, resource_type: i8, name: &str) -> DescribeConfigsResult {
    let resource =
        DescribeConfigsResource { resource_type, resource_name: name.to_owned(), configuration_keys: None };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: true,
        include_documentation: true,
    };
    let mut response: DescribeConfigsResponse = client.call(Api::DescribeConfigs, &request).await;
    response.results.remove(0)
}

/// Returns the value of a setting, and Kafka's number for its source.
async fn setting(client: &mut KafkaClient, resource_type: i8, resource: &str, name: &str) -> (String, i8) {
    let described = describe(client, resource_type, resource).await;
    let found = described.configs.into_iter().find(|config| config.name == name).expect("it is listed");
    (found.value.unwrap_or_default(), found.config_source)
}

/// Returns the configuration overrides of a topic.
async fn overrides(client: &mut KafkaClient, topic: &str) -> Vec<(String, String)> {
    const OF_THE_TOPIC: i8 = 1;
    let described = describe(client, TOPIC, topic).await;
    let own = described.configs.into_iter().filter(|config| config.config_source == OF_THE_TOPIC);
    own.map(|config| (config.name, config.value.unwrap_or_default())).collect()
}

async fn change(client: &mut KafkaClient, resource_type: i8, name: &str, changes: &[(&str, i8, &str)]) -> i16 {
    let config = |(name, operation, value): &(&str, i8, &str)| AlterableConfig {
        name: (*name).to_owned(),
        config_operation: *operation,
        value: (*operation != DELETE).then(|| (*value).to_owned()),
    };
    let resource = AlterConfigsResource {
        resource_type,
        resource_name: name.to_owned(),
        configs: changes.iter().map(config).collect(),
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response: IncrementalAlterConfigsResponse = client.call(Api::IncrementalAlterConfigs, &request).await;
    response.responses[0].error_code
}

fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[tokio::test]
async fn each_topic_of_a_request_is_created_or_rejected_with_its_own_reason() {
    let (_node, mut client) = start().await;
    let placed = |partitions: &[(i32, i32)]| {
        let assignment = |(partition_index, broker): &(i32, i32)| CreatableReplicaAssignment {
            partition_index: *partition_index,
            broker_ids: vec![*broker],
        };
        partitions.iter().map(assignment).collect()
    };
    let created = create(
        &mut client,
        vec![
            topic("defaults"),
            CreatableTopic { num_partitions: 3, replication_factor: 1, ..topic("counts") },
            CreatableTopic { assignments: placed(&[(0, 1), (1, 1)]), ..topic("placed") },
            CreatableTopic { assignments: placed(&[(0, 9)]), ..topic("unknown-node") },
            CreatableTopic { assignments: placed(&[(1, 1)]), ..topic("gap") },
            CreatableTopic { assignments: placed(&[(0, 1)]), num_partitions: 1, ..topic("both") },
            CreatableTopic { num_partitions: 0, ..topic("none") },
            CreatableTopic { replication_factor: 5, ..topic("many-replicas") },
            with_configs(topic("wrong-value"), &[("retention.ms", "long")]),
            topic("not/a/name"),
            topic("twice"),
            topic("twice"),
        ],
    )
    .await;
    for (name, code, partitions) in [
        ("defaults", ErrorCode::None, 1),
        ("counts", ErrorCode::None, 3),
        ("placed", ErrorCode::None, 2),
        ("unknown-node", ErrorCode::InvalidReplicaAssignment, -1),
        ("gap", ErrorCode::InvalidReplicaAssignment, -1),
        ("both", ErrorCode::InvalidRequest, -1),
        ("none", ErrorCode::InvalidPartitions, -1),
        ("many-replicas", ErrorCode::InvalidReplicationFactor, -1),
        ("wrong-value", ErrorCode::InvalidConfig, -1),
        ("not/a/name", ErrorCode::InvalidTopic, -1),
        ("twice", ErrorCode::InvalidRequest, -1),
    ] {
        let topic = &created[name];
        assert_eq!((topic.error_code, topic.num_partitions), (code.code(), partitions), "{topic:?}");
        assert_eq!(topic.error_message.is_none(), code == ErrorCode::None, "{topic:?}");
        assert_eq!(topic.topic_id.is_nil(), code != ErrorCode::None, "{topic:?}");
    }
    assert_eq!(created["counts"].replication_factor, 1);
}

#[tokio::test]
async fn a_validated_topic_is_not_created_and_an_existing_one_is_reported() {
    let (_node, mut client) = start().await;
    let request = CreateTopicsRequest { topics: vec![topic("a")], timeout_ms: 30_000, validate_only: true };
    for _ in 0..2 {
        let response: CreateTopicsResponse = client.call(Api::CreateTopics, &request).await;
        assert_eq!((response.topics[0].error_code, response.topics[0].num_partitions), (0, 1));
    }
    assert_eq!(create(&mut client, vec![topic("a")]).await["a"].error_code, 0);
    let response: CreateTopicsResponse = client.call(Api::CreateTopics, &request).await;
    assert_eq!(response.topics[0].error_code, ErrorCode::TopicAlreadyExists.code());
}

#[tokio::test]
async fn partitions_are_added_and_never_removed() {
    let (node, mut client) = start().await;
    node.create("a", 2, &[]).await;
    let topic = |name: &str, count| CreatePartitionsTopic { name: name.to_owned(), count, assignments: None };
    for (validate_only, count, code) in [
        (true, 4, ErrorCode::None),
        (false, 4, ErrorCode::None),
        (false, 4, ErrorCode::InvalidPartitions),
        (false, 1, ErrorCode::InvalidPartitions),
    ] {
        let topics = vec![topic("a", count), topic("missing", 2)];
        let request = CreatePartitionsRequest { topics, timeout_ms: 30_000, validate_only };
        let response: CreatePartitionsResponse = client.call(Api::CreatePartitions, &request).await;
        let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [code.code(), ErrorCode::UnknownTopicOrPartition.code()], "{count}");
    }
}

#[tokio::test]
async fn topics_are_deleted_by_name_or_id() {
    let (node, mut client) = start().await;
    node.create("by-name", 1, &[]).await;
    node.create("twice", 1, &[]).await;
    let id = node.create("by-id", 1, &[]).await.parse().expect("an id");
    let named = |name: &str| DeleteTopicState { name: Some(name.to_owned()), topic_id: Uuid::nil() };
    let identified = |topic_id| DeleteTopicState { name: None, topic_id };
    let topics = vec![
        named("by-name"),
        identified(id),
        named("missing"),
        identified(Uuid::from_u128(7)),
        named("twice"),
        named("twice"),
        DeleteTopicState { name: Some("by-name".to_owned()), topic_id: id },
    ];
    let request = DeleteTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
    let response: DeleteTopicsResponse = client.call(Api::DeleteTopics, &request).await;
    let mut results: Vec<(Option<String>, i16)> =
        response.responses.into_iter().map(|topic| (topic.name, topic.error_code)).collect();
    results.sort_unstable();
    let expected = [
        (None, ErrorCode::UnknownTopicId),
        (Some("by-id"), ErrorCode::None),
        (Some("by-name"), ErrorCode::None),
        (Some("by-name"), ErrorCode::InvalidRequest),
        (Some("missing"), ErrorCode::UnknownTopicOrPartition),
        (Some("twice"), ErrorCode::InvalidRequest),
    ];
    let expected = expected.map(|(name, code)| (name.map(str::to_owned), code.code()));
    assert_eq!(results, expected);
    assert_eq!(overrides(&mut client, "twice").await, []);
}

#[tokio::test]
async fn records_are_deleted_up_to_an_offset_or_the_end() {
    let (node, mut client) = start().await;
    node.create("a", 2, &[]).await;
    node.create("compacted", 1, &[("cleanup.policy", "compact")]).await;
    let mut log = node.log().await;
    for partition in [0, 1] {
        for _ in 0..3 {
            append(&mut log, "a", partition, b"value").await;
        }
    }
    let topic = |name: &str, offsets: &[(i32, i64)]| {
        let partition = |(partition_index, offset): &(i32, i64)| DeleteRecordsPartition {
            partition_index: *partition_index,
            offset: *offset,
        };
        DeleteRecordsTopic { name: name.to_owned(), partitions: offsets.iter().map(partition).collect() }
    };
    let topics = vec![
        topic("a", &[(0, 2), (1, -1), (5, 0)]),
        topic("a", &[(0, 9), (1, -2)]),
        topic("compacted", &[(0, -1)]),
        topic("missing", &[(0, -1)]),
    ];
    let request = DeleteRecordsRequest { topics, timeout_ms: 30_000 };
    let response: DeleteRecordsResponse = client.call(Api::DeleteRecords, &request).await;
    let results: Vec<Vec<(i64, i16)>> = response
        .topics
        .iter()
        .map(|topic| topic.partitions.iter().map(|one| (one.low_watermark, one.error_code)).collect())
        .collect();
    let out_of_range = (-1, ErrorCode::OffsetOutOfRange.code());
    let unknown = (-1, ErrorCode::UnknownTopicOrPartition.code());
    let forbidden = (-1, ErrorCode::PolicyViolation.code());
    assert_eq!(
        results,
        [vec![(2, 0), (3, 0), unknown], vec![out_of_range, out_of_range], vec![forbidden], vec![unknown]]
    );
}

#[tokio::test]
async fn a_topics_configuration_is_described_replaced_and_changed() {
    let (_node, mut client) = start().await;
    let settings = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "1.0"), ("segment.ms", "100")];
    let created = create(&mut client, vec![with_configs(topic("a"), &settings)]).await;
    assert_eq!(created["a"].error_code, 0, "{created:?}");
    assert_eq!(overrides(&mut client, "a").await, pairs(&settings));

    let described = describe(&mut client, TOPIC, "a").await;
    let policy = described.configs.iter().find(|config| config.name == "cleanup.policy").expect("listed");
    let synonyms: Vec<&str> = policy.synonyms.iter().map(|synonym| synonym.name.as_str()).collect();
    assert_eq!(synonyms, ["cleanup.policy", "log.cleanup.policy"]);
    assert!(described.configs.iter().all(|config| config.documentation.is_some()));

    let changes =
        [("cleanup.policy", APPEND, "delete"), ("segment.ms", DELETE, ""), ("retention.ms", SET, "5")];
    assert_eq!(change(&mut client, TOPIC, "a", &changes).await, 0);
    let expected =
        [("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "1.0"), ("retention.ms", "5")];
    assert_eq!(overrides(&mut client, "a").await, pairs(&expected));

    let config = |name: &str, value: &str| alter_configs::AlterableConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    for (configs, validate_only, code) in [
        (vec![config("retention.ms", "soon")], false, ErrorCode::InvalidConfig),
        (vec![config("retention.ms", "6")], true, ErrorCode::None),
        (vec![config("retention.ms", "7")], false, ErrorCode::None),
    ] {
        let resource_name = "a".to_owned();
        let resource = alter_configs::AlterConfigsResource { resource_type: TOPIC, resource_name, configs };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only };
        let response: AlterConfigsResponse = client.call(Api::AlterConfigs, &request).await;
        assert_eq!(response.responses[0].error_code, code.code(), "{response:?}");
    }
    assert_eq!(overrides(&mut client, "a").await, pairs(&[("retention.ms", "7")]));
}

#[tokio::test]
async fn a_nodes_configuration_has_the_values_that_it_uses() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, |config| {
        let mut config = with_kafka(config);
        config.default_partitions = 6;
        config
    });
    let mut client = KafkaClient::connect(&node.await).await;
    let described = describe(&mut client, NODE, "1").await;
    let value = |name: &str| described.configs.iter().find(|config| config.name == name)?.value.clone();
    for (name, expected) in [
        ("num.partitions", "6"),
        ("default.replication.factor", "1"),
        ("log.retention.ms", "604800000"),
        ("message.max.bytes", "1048588"),
        ("offsets.retention.minutes", "10080"),
    ] {
        assert_eq!(value(name).as_deref(), Some(expected), "{name}");
    }
    let can_change =
        |name: &str| described.configs.iter().any(|config| config.name == name && !config.read_only);
    assert!(can_change("log.retention.ms") && !can_change("num.partitions"));
    assert_eq!(describe(&mut client, NODE, "7").await.error_code, ErrorCode::InvalidRequest.code());
    // Kafka's reassignment tool removes throttles even if none are set.
    assert_eq!(change(&mut client, NODE, "1", &[("leader.replication.throttled.rate", DELETE, "")]).await, 0);
}

#[tokio::test]
async fn defaults_of_topics_are_changed_for_all_nodes_and_for_one() {
    const OF_THE_NODE: i8 = 2;
    const OF_ALL_NODES: i8 = 3;
    const BUILT_IN: i8 = 5;
    let (node, mut client) = start().await;
    node.create("a", 1, &[]).await;
    let mut log = node.log().await;
    let large = produce("a", 0, batch(1, 200).into_bytes());
    let size = "max.message.bytes";

    assert_eq!(change(&mut client, NODE, "", &[("message.max.bytes", SET, "100")]).await, 0);
    assert_eq!(setting(&mut client, TOPIC, "a", size).await, ("100".to_owned(), OF_ALL_NODES));
    assert_eq!(setting(&mut client, NODE, "", "message.max.bytes").await, ("100".to_owned(), OF_ALL_NODES));
    let described = support::describe(&node, "a").await;
    let found = described.configs.iter().find(|config| config.name == size).expect("it is listed");
    assert_eq!((found.value.as_str(), found.source()), ("100", ConfigSource::Cluster));
    eventually("large batches are rejected", async || {
        log.produce(large.clone()).await.is_err_and(|status| code(&status) == "MESSAGE_TOO_LARGE")
    })
    .await;

    assert_eq!(change(&mut client, NODE, "1", &[("message.max.bytes", SET, "1000")]).await, 0);
    assert_eq!(setting(&mut client, TOPIC, "a", size).await, ("1000".to_owned(), OF_THE_NODE));
    let node = TestNode::start_in(node.stop().await, with_kafka).await;
    let (mut client, mut log) = (KafkaClient::connect(&node).await, node.log().await);
    eventually("large batches are accepted", async || log.produce(large.clone()).await.is_ok()).await;

    for name in ["", "1"] {
        assert_eq!(change(&mut client, NODE, name, &[("message.max.bytes", DELETE, "")]).await, 0);
    }
    assert_eq!(setting(&mut client, TOPIC, "a", size).await, ("1048588".to_owned(), BUILT_IN));
    let changed = describe(&mut client, NODE, "").await.configs;
    assert!(changed.is_empty(), "{changed:?}");
}

/// Other projects' tests change some of these settings.
#[tokio::test]
async fn a_nodes_settings_are_changed_or_rejected_with_a_reason() {
    let (_node, mut client) = start().await;
    for (name, operation, value, error) in [
        ("background.threads", SET, "9", ErrorCode::None),
        ("log.cleaner.backoff.ms", SET, "15001", ErrorCode::None),
        ("log.flush.interval.messages", SET, "1234", ErrorCode::None),
        ("sasl.kerberos.min.time.before.relogin", SET, "58000", ErrorCode::None),
        ("log.cleanup.policy", APPEND, "compact", ErrorCode::None),
        ("num.partitions", SET, "1", ErrorCode::None),
        ("num.partitions", SET, "7", ErrorCode::InvalidRequest),
        ("log.retention.ms", SET, "soon", ErrorCode::InvalidConfig),
        ("log.segment.delete.delay.ms", SET, "5", ErrorCode::InvalidConfig),
        ("min.insync.replicas", SET, "1", ErrorCode::InvalidConfig),
        ("leader.replication.throttled.rate", SET, "fast", ErrorCode::InvalidConfig),
        ("retention.ms", SET, "5", ErrorCode::InvalidConfig),
        ("colour", SET, "red", ErrorCode::InvalidConfig),
    ] {
        let code = change(&mut client, NODE, "1", &[(name, operation, value)]).await;
        assert_eq!(code, error.code(), "{name}={value}");
    }
    let policy = setting(&mut client, NODE, "1", "log.cleanup.policy").await;
    assert_eq!(policy, ("delete,compact".to_owned(), 2));

    // This replaces all changed settings. The new value is the default, under the name of the topic setting.
    let config =
        alter_configs::AlterableConfig { name: "cleanup.policy".to_owned(), value: Some("delete".to_owned()) };
    let resource_name = "1".to_owned();
    let configs = vec![config];
    let resource = alter_configs::AlterConfigsResource { resource_type: NODE, resource_name, configs };
    let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
    assert_eq!(change(&mut client, NODE, "1", &[("log.cleanup.policy", DELETE, "")]).await, 0);
    let response: AlterConfigsResponse = client.call(Api::AlterConfigs, &request).await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    assert_eq!(setting(&mut client, NODE, "1", "background.threads").await, ("10".to_owned(), 5));
}

#[tokio::test]
async fn a_groups_settings_are_changed_listed_and_described() {
    const OF_THE_GROUP: i8 = 8;
    let timeout = "consumer.session.timeout.ms";
    let (node, mut client) = start().await;
    assert_eq!(setting(&mut client, GROUP, "billing", timeout).await, ("15000".to_owned(), 5));
    assert_eq!(change(&mut client, GROUP, "billing", &[(timeout, SET, "50000")]).await, 0);
    for (group, name, value, error) in [
        ("billing", "share.isolation.level", "read_committed", ErrorCode::None),
        ("billing", "share.isolation.level", "read_uncommitted", ErrorCode::InvalidConfig),
        ("", timeout, "50000", ErrorCode::InvalidRequest),
        ("billing", timeout, "5000", ErrorCode::InvalidConfig),
        ("billing", "retention.ms", "5", ErrorCode::InvalidConfig),
        ("billing", "share.auto.offset.reset", "by_duration:PT1H", ErrorCode::InvalidConfig),
    ] {
        let code = change(&mut client, GROUP, group, &[(name, SET, value)]).await;
        assert_eq!(code, error.code(), "{group} {name}={value}");
    }
    let request = ListConfigResourcesRequest { resource_types: vec![GROUP] };
    let listed: ListConfigResourcesResponse = client.call(Api::ListConfigResources, &request).await;
    let names = listed.config_resources.iter().map(|resource| resource.resource_name.as_str());
    assert_eq!(names.collect::<Vec<_>>(), ["billing"]);

    let node = TestNode::start_in(node.stop().await, with_kafka).await;
    let mut client = KafkaClient::connect(&node).await;
    let described = setting(&mut client, GROUP, "billing", timeout).await;
    assert_eq!(described, ("50000".to_owned(), OF_THE_GROUP));
    assert_eq!(change(&mut client, GROUP, "billing", &[(timeout, DELETE, "")]).await, 0);
    assert_eq!(setting(&mut client, GROUP, "billing", timeout).await, ("15000".to_owned(), 5));
}

/// A small request would otherwise have a huge response.
#[tokio::test]
async fn a_request_describes_a_limited_number_of_groups_that_need_not_exist() {
    let (_node, mut client) = start().await;
    let resource = |number: usize| DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: number.to_string(),
        configuration_keys: Some(vec!["consumer.session.timeout.ms".to_owned()]),
    };
    let resources = (0..GROUPS_WITH_SETTINGS_MAX + 2).map(resource).collect();
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let response: DescribeConfigsResponse = client.call(Api::DescribeConfigs, &request).await;
    let described = response.results.iter().take_while(|result| result.error_code == 0).count();
    assert_eq!(described, GROUPS_WITH_SETTINGS_MAX);
    assert_eq!(response.results.last().map(|result| result.error_code), Some(ErrorCode::InvalidRequest.code()));
}

#[tokio::test]
async fn the_cluster_its_resources_and_its_partitions_are_listed() {
    let (node, mut client) = start().await;
    node.create("a", 2, &[]).await;
    node.create("b", 3, &[]).await;
    let request = DescribeClusterRequest { endpoint_type: 1, ..Default::default() };
    let cluster: DescribeClusterResponse = client.call(Api::DescribeCluster, &request).await;
    let port = node.node.kafka_address().expect("it listens").port();
    assert_eq!((cluster.controller_id, cluster.brokers.len()), (1, 1));
    assert_eq!((cluster.brokers[0].broker_id, cluster.brokers[0].port), (1, i32::from(port)));

    let resources: ListConfigResourcesResponse =
        client.call(Api::ListConfigResources, &ListConfigResourcesRequest::default()).await;
    let names = resources.config_resources.iter().map(|resource| resource.resource_name.as_str());
    assert_eq!(names.collect::<Vec<_>>(), ["a", "b", "1"]);

    let mut cursor = None;
    let mut pages = Vec::new();
    loop {
        let request =
            DescribeTopicPartitionsRequest { response_partition_limit: 2, cursor, ..Default::default() };
        let page: DescribeTopicPartitionsResponse = client.call(Api::DescribeTopicPartitions, &request).await;
        let partitions = page.topics.iter().flat_map(|topic| {
            let name = topic.name.clone().unwrap_or_default();
            topic.partitions.iter().map(move |partition| format!("{name}-{}", partition.partition_index))
        });
        pages.push(partitions.collect::<Vec<_>>().join(" "));
        cursor = page.next_cursor;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(pages, ["a-0 a-1", "b-0 b-1", "b-2"]);
    let cursor = Some(Cursor { topic_name: "a".to_owned(), partition_index: -1 });
    let topics =
        vec![highwater_kafka_wire::messages::describe_topic_partitions::TopicRequest { name: "a".to_owned() }];
    let invalid = DescribeTopicPartitionsRequest { topics, cursor, ..Default::default() };
    let rejected: DescribeTopicPartitionsResponse = client.call(Api::DescribeTopicPartitions, &invalid).await;
    assert_eq!(rejected.topics[0].error_code, ErrorCode::InvalidRequest.code());
}

#[tokio::test]
async fn replica_sizes_and_producers_are_shown() {
    let (node, mut client) = start().await;
    node.create("a", 1, &[]).await;
    append(&mut node.log().await, "a", 0, &[7; 1000]).await;
    let all = DescribeLogDirsRequest { topics: None };
    let mut response: DescribeLogDirsResponse = client.call(Api::DescribeLogDirs, &all).await;
    let directory = response.results.remove(0);
    assert_eq!((directory.topics.len(), directory.topics[0].name.as_str()), (1, "a"));
    assert!(directory.topics[0].partitions[0].partition_size > 1000, "{directory:?}");
    assert!(directory.total_bytes >= directory.usable_bytes && directory.usable_bytes > 0, "{directory:?}");
    let nothing = DescribeLogDirsRequest { topics: Some(Vec::new()) };
    let response: DescribeLogDirsResponse = client.call(Api::DescribeLogDirs, &nothing).await;
    assert_eq!(response.results[0].topics, []);

    let topic = describe_producers::TopicRequest { name: "a".to_owned(), partition_indexes: vec![0, 5] };
    let request = DescribeProducersRequest { topics: vec![topic] };
    let response: DescribeProducersResponse = client.call(Api::DescribeProducers, &request).await;
    let codes: Vec<i16> = response.topics[0].partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
}

#[tokio::test]
async fn replicas_stay_in_the_only_log_directory() {
    let (node, mut client) = start().await;
    node.create("a", 1, &[]).await;
    let request = DescribeLogDirsRequest { topics: None };
    let directories: DescribeLogDirsResponse = client.call(Api::DescribeLogDirs, &request).await;
    let own = directories.results[0].log_dir.clone();
    let dir = |path: &str| AlterReplicaLogDir {
        path: path.to_owned(),
        topics: vec![AlterReplicaLogDirTopic { name: "a".to_owned(), partitions: vec![0, 7] }],
    };
    for (path, codes) in [
        (own.as_str(), [ErrorCode::None, ErrorCode::ReplicaNotAvailable]),
        ("/elsewhere", [ErrorCode::LogDirNotFound; 2]),
    ] {
        let request = AlterReplicaLogDirsRequest { dirs: vec![dir(path)] };
        let response: AlterReplicaLogDirsResponse = client.call(Api::AlterReplicaLogDirs, &request).await;
        let results = response.results[0].partitions.iter().map(|partition| partition.error_code);
        assert_eq!(results.collect::<Vec<_>>(), codes.map(ErrorCode::code), "{path}");
    }
}

#[tokio::test]
async fn the_quorum_of_the_metadata_is_described() {
    let (_node, mut client) = start().await;
    let topic = |name: &str| describe_quorum::TopicData {
        topic_name: name.to_owned(),
        partitions: vec![describe_quorum::PartitionData { partition_index: 0 }],
    };
    let request = DescribeQuorumRequest { topics: vec![topic("__cluster_metadata"), topic("a")] };
    let response: DescribeQuorumResponse = client.call(Api::DescribeQuorum, &request).await;
    let [metadata, other] = &response.topics[..] else { panic!("{response:?}") };
    let quorum = &metadata.partitions[0];
    assert_eq!((response.error_code, quorum.error_code, quorum.leader_id), (0, 0, 1));
    let [voter] = &quorum.current_voters[..] else { panic!("{quorum:?}") };
    assert_eq!((voter.replica_id, voter.log_end_offset), (1, quorum.high_watermark));
    assert!(quorum.high_watermark > 0 && voter.last_caught_up_timestamp > 0, "{quorum:?}");
    assert_eq!(quorum.observers, []);
    assert_eq!(response.nodes.iter().map(|node| node.node_id).collect::<Vec<_>>(), [1]);
    assert_eq!(other.partitions[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
}

#[tokio::test]
async fn elections_and_moves_that_change_nothing_are_answered_as_in_kafka() {
    let (node, mut client) = start().await;
    node.create("a", 1, &[]).await;
    let partitions = || elect_leaders::TopicPartitions { topic: "a".to_owned(), partitions: vec![0] };
    for election_type in [0, 1] {
        let topic_partitions = Some(vec![partitions()]);
        let request = ElectLeadersRequest { election_type, topic_partitions, timeout_ms: 30_000 };
        let response: ElectLeadersResponse = client.call(Api::ElectLeaders, &request).await;
        let result = &response.replica_election_results[0].partition_result[0];
        assert_eq!(result.error_code, ErrorCode::ElectionNotNeeded.code());
    }
    let all = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    let response: ElectLeadersResponse = client.call(Api::ElectLeaders, &all).await;
    assert_eq!((response.error_code, response.replica_election_results), (0, Vec::new()));

    let partition = |replicas| ReassignablePartition { partition_index: 0, replicas };
    for (replicas, code) in [
        (Some(vec![1]), ErrorCode::None),
        (Some(vec![4]), ErrorCode::InvalidReplicaAssignment),
        (Some(Vec::new()), ErrorCode::InvalidReplicaAssignment),
        (None, ErrorCode::NoReassignmentInProgress),
    ] {
        let topics = vec![ReassignableTopic { name: "a".to_owned(), partitions: vec![partition(replicas)] }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let response: AlterPartitionReassignmentsResponse =
            client.call(Api::AlterPartitionReassignments, &request).await;
        assert_eq!(response.responses[0].partitions[0].error_code, code.code(), "{response:?}");
    }
    let request = ListPartitionReassignmentsRequest::default();
    let moving: ListPartitionReassignmentsResponse =
        client.call(Api::ListPartitionReassignments, &request).await;
    assert_eq!((moving.error_code, moving.topics), (ErrorCode::None.code(), Vec::new()));
}

/// Waits until the metadata contains these nodes.
async fn until_listed(client: &mut KafkaClient, nodes: &[i32]) {
    eventually("the metadata lists the nodes", async || {
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let metadata: MetadataResponse = client.call(Api::Metadata, &request).await;
        metadata.brokers.iter().map(|broker| broker.node_id).eq(nodes.iter().copied())
    })
    .await;
}

/// Starts a cluster of two nodes, and connects a client to the first one.
async fn start_two() -> ([TestNode; 2], KafkaClient) {
    let directory = || tempfile::tempdir().expect("a temporary directory");
    let first = TestNode::start_in(directory(), with_kafka).await;
    let seeds = vec![first.node.grpc_address().to_string()];
    let second = TestNode::start_in(directory(), |config| {
        let config = with_kafka(config);
        NodeConfig { node: NodeId(2), seeds, ..config }
    })
    .await;
    let mut client = KafkaClient::connect(&first).await;
    until_listed(&mut client, &[1, 2]).await;
    ([first, second], client)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_learn_of_a_node_that_joins_and_not_of_one_that_is_down() {
    let ([_first, second], mut client) = start_two().await;
    second.stop().await;
    until_listed(&mut client, &[1]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_can_be_deleted_on_one_node_right_after_it_was_set_on_another() {
    let timeout = "consumer.session.timeout.ms";
    let ([_first, second], mut client) = start_two().await;
    let mut other = KafkaClient::connect(&second).await;
    for round in 0..20 {
        assert_eq!(change(&mut client, GROUP, "billing", &[(timeout, SET, "50000")]).await, 0, "{round}");
        assert_eq!(change(&mut other, GROUP, "billing", &[(timeout, DELETE, "")]).await, 0, "{round}");
        eventually("the setting is gone", async || {
            setting(&mut client, GROUP, "billing", timeout).await.0 == "15000"
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_describes_the_quorum_of_the_metadata() {
    let (nodes, _) = start_two().await;
    let partitions = vec![describe_quorum::PartitionData { partition_index: 0 }];
    let request = DescribeQuorumRequest {
        topics: vec![describe_quorum::TopicData { topic_name: "__cluster_metadata".to_owned(), partitions }],
    };
    for node in &nodes {
        let mut client = KafkaClient::connect(node).await;
        let described = async {
            loop {
                let response: DescribeQuorumResponse = client.call(Api::DescribeQuorum, &request).await;
                if response.error_code == 0 && response.topics[0].partitions[0].error_code == 0 {
                    return response.topics[0].partitions[0].leader_id;
                }
                sleep(Duration::from_millis(20)).await;
            }
        };
        assert_eq!(soon("the node describes the quorum", described).await, 1);
    }
}

/// MirrorMaker and backup tools copy all settings that a topic reports.
#[tokio::test]
async fn a_topic_is_created_with_the_settings_of_another_and_with_the_values_that_tools_write() {
    let (node, mut client) = start().await;
    node.create("source", 1, &[]).await;
    let reported = describe(&mut client, TOPIC, "source").await.configs;
    let reported = reported.iter().filter_map(|config| Some((config.name.as_str(), config.value.as_deref()?)));
    let written = [
        ("preallocate", "False"),
        ("cleanup.policy", ""),
        ("max.message.bytes", "104857600"),
        ("leader.replication.throttled.replicas", ""),
    ];
    let topics = vec![
        with_configs(topic("copy"), &reported.collect::<Vec<_>>()),
        with_configs(topic("written"), &written),
    ];
    for created in create(&mut client, topics).await.values() {
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
    }
    assert_eq!(setting(&mut client, TOPIC, "written", "max.message.bytes").await.0, "104857600");
    let too_large = node
        .log()
        .await
        .produce(produce(
            "written",
            0,
            [&batch(1, 1).into_bytes()[..8], &(17_i32 << 20).to_be_bytes(), &vec![2; 17 << 20]].concat(),
        ))
        .await;
    assert_eq!(code(&too_large.expect_err("no batch can be that large")), "MESSAGE_TOO_LARGE");
}

#[tokio::test]
async fn the_reassignment_tool_sets_and_removes_its_throttles() {
    let (node, mut client) = start().await;
    node.create("a", 1, &[]).await;
    let replicas = |operation| {
        ["leader", "follower"].map(|side| (format!("{side}.replication.throttled.replicas"), operation))
    };
    for (name, operation) in replicas(SET).into_iter().chain(replicas(DELETE)) {
        assert_eq!(change(&mut client, TOPIC, "a", &[(&name, operation, "0:1,0:2")]).await, 0, "{name}");
    }
    let throttle = || node.node.broker().cluster().settings().replication_throttle(NodeId(1));
    let rates = |operation| {
        [
            ("leader.replication.throttled.rate", operation, "5000"),
            ("follower.replication.throttled.rate", operation, "7000"),
        ]
    };
    assert_eq!((change(&mut client, NODE, "1", &rates(SET)).await, throttle()), (0, Some(5000)));
    assert_eq!((change(&mut client, NODE, "1", &rates(DELETE)).await, throttle()), (0, None));
}
