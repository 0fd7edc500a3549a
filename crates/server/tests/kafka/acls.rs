//! Tests that the access rules that Kafka's tools add apply, and that these tools and Highwater's own administer the
//! same rules.

use highwater_kafka_wire::messages::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use highwater_kafka_wire::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse};
use highwater_kafka_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::group_service_client::GroupServiceClient;

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::{TestNode, batch, code, once_led, produce, with_kafka};

/// Kafka's codes for resource types, pattern types, operations and permissions.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const ALL: i8 = 2;
const DESCRIBE: i8 = 8;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Returns the error code for a topic.
async fn metadata(client: &mut KafkaClient, topic: &str) -> i16 {
    let topic = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let response: MetadataResponse = client.call(Api::Metadata, &request).await;
    response.topics[0].error_code
}

#[tokio::test]
async fn kafkas_tools_and_highwaters_own_administer_the_same_access_rules() {
    let node = SecureNode::start(&["clerk"]).await;
    let topic = v1::CreateTopicRequest { name: "orders-eu".to_owned(), partitions: 1, ..Default::default() };
    AdminServiceClient::new(node.channel(ADMIN).await).create_topic(topic).await.expect("created");
    let mut admin = KafkaClient::connect_as(&node, ADMIN).await;
    let mut clerk = KafkaClient::connect_as(&node, Client::User("clerk")).await;
    let denied = Kafka::TopicAuthorizationFailed.code();
    assert_eq!(metadata(&mut clerk, "orders-eu").await, denied);

    let allow = AclCreation {
        resource_type: TOPIC,
        resource_name: "orders-".to_owned(),
        resource_pattern_type: PREFIXED,
        principal: "User:clerk".to_owned(),
        host: "*".to_owned(),
        operation: DESCRIBE,
        permission_type: ALLOW,
    };
    let invalid = AclCreation { principal: "clerk".to_owned(), ..allow.clone() };
    let request = CreateAclsRequest { creations: vec![allow, invalid] };
    let created: CreateAclsResponse = admin.call(Api::CreateAcls, &request).await;
    let codes: Vec<i16> = created.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, Kafka::InvalidRequest.code()], "{created:?}");
    assert_eq!(metadata(&mut clerk, "orders-eu").await, 0);

    let mut access = node.access().await;
    let listed = access.list_access_rules(v1::ListAccessRulesRequest {}).await.expect("listed").into_inner();
    let [rule] = &listed.rules[..] else { panic!("{listed:?}") };
    assert_eq!((rule.user.as_str(), rule.name.as_str(), rule.prefix), ("clerk", "orders-", true));
    let deny = v1::AccessRule { name: "orders-eu".to_owned(), prefix: false, deny: true, ..rule.clone() };
    let request = v1::ChangeAccessRulesRequest { add: vec![deny], remove: Vec::new() };
    access.change_access_rules(request).await.expect("added");
    assert_eq!(metadata(&mut clerk, "orders-eu").await, denied);

    let request = DescribeAclsRequest {
        resource_type_filter: TOPIC,
        resource_name_filter: Some("orders-eu".to_owned()),
        pattern_type_filter: MATCH,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let described: DescribeAclsResponse = admin.call(Api::DescribeAcls, &request).await;
    let names: Vec<&str> = described.resources.iter().map(|resource| resource.resource_name.as_str()).collect();
    assert_eq!(names, ["orders-", "orders-eu"], "{described:?}");

    let filter = DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        principal_filter: Some("User:clerk".to_owned()),
        operation: ANY,
        permission_type: DENY,
        ..Default::default()
    };
    let request = DeleteAclsRequest { filters: vec![filter] };
    let deleted: DeleteAclsResponse = admin.call(Api::DeleteAcls, &request).await;
    assert_eq!(deleted.filter_results[0].matching_acls.len(), 1, "{deleted:?}");
    assert_eq!(metadata(&mut clerk, "orders-eu").await, 0);
}

#[tokio::test]
async fn a_rule_is_removed_with_the_spelling_of_the_host_that_added_it() {
    let node = SecureNode::start(&[]).await;
    let (mut admin, host) = (KafkaClient::connect_as(&node, ADMIN).await, "0:0:0:0:0:0:0:1".to_owned());
    let rule = AclCreation {
        resource_type: TOPIC,
        resource_name: "orders".to_owned(),
        resource_pattern_type: LITERAL,
        principal: "User:clerk".to_owned(),
        host: host.clone(),
        operation: ALL,
        permission_type: ALLOW,
    };
    let creations = vec![AclCreation { host: "::2".to_owned(), ..rule.clone() }, rule];
    let _: CreateAclsResponse = admin.call(Api::CreateAcls, &CreateAclsRequest { creations }).await;
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        host_filter: Some(host),
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    }];
    let deleted: DeleteAclsResponse = admin.call(Api::DeleteAcls, &DeleteAclsRequest { filters }).await;
    let hosts: Vec<_> = deleted.filter_results[0].matching_acls.iter().map(|rule| &*rule.host).collect();
    assert_eq!(hosts, ["::1"]);
}

#[tokio::test]
async fn without_logins_a_denial_applies_to_every_protocol_until_it_is_removed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, |config| with_amqp(with_kafka(config))).await;
    node.create("orders", 1, &[]).await;
    node.create("orders-elsewhere", 1, &[]).await;
    let mut worker = AmqpClient::connect(&node).await;
    worker.declare("jobs", highwater_amqp_wire::Table::default()).await;
    let (mut kafka, log) = (KafkaClient::connect(&node).await, node.log().await);
    let groups = GroupServiceClient::new(node.connect().await);
    for group in ["billing", "payroll"] {
        let offsets = vec![v1::OffsetCommit { topic: "orders-elsewhere".to_owned(), ..Default::default() }];
        let commit = v1::CommitOffsetsRequest { group: group.to_owned(), offsets, ..Default::default() };
        once_led(async || groups.clone().commit_offsets(commit.clone()).await).await;
    }

    let deny = |topic: &str, host: &str| AclCreation {
        resource_type: TOPIC,
        resource_name: topic.to_owned(),
        resource_pattern_type: LITERAL,
        principal: "User:*".to_owned(),
        host: host.to_owned(),
        operation: ALL,
        permission_type: DENY,
    };
    let creations = vec![
        deny("orders", "127.0.0.1"),
        deny("jobs", "*"),
        deny("retired", "*"),
        deny("orders-elsewhere", "127.0.0.2"),
        AclCreation { resource_type: GROUP, ..deny("payroll", "*") },
    ];
    let created: CreateAclsResponse = kafka.call(Api::CreateAcls, &CreateAclsRequest { creations }).await;
    assert!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");

    assert_eq!(metadata(&mut kafka, "orders").await, Kafka::TopicAuthorizationFailed.code());
    assert_eq!(metadata(&mut kafka, "orders-elsewhere").await, 0);
    assert_eq!(worker.consume("jobs", 0).await, Err(403));
    let request = produce("orders", 0, batch(1, 10).into_bytes());
    let denied = log.clone().produce(request.clone()).await.expect_err("denied");
    assert_eq!(code(&denied), "ACCESS_DENIED");
    assert_eq!(denied.message(), "user ANONYMOUS has no right to write topic orders");
    let topic = v1::CreateTopicRequest { name: "retired".to_owned(), partitions: 1, ..Default::default() };
    assert_eq!(code(&node.admin().await.create_topic(topic).await.expect_err("denied")), "ACCESS_DENIED");
    let listed =
        groups.clone().list_groups(v1::ListGroupsRequest::default()).await.expect("listed").into_inner();
    assert_eq!(Vec::from_iter(listed.groups.iter().map(|group| &*group.group)), ["billing"]);

    let mut access = AccessServiceClient::new(node.connect().await);
    let remove =
        access.list_access_rules(v1::ListAccessRulesRequest {}).await.expect("listed").into_inner().rules;
    access
        .change_access_rules(v1::ChangeAccessRulesRequest { add: Vec::new(), remove })
        .await
        .expect("removed");
    assert_eq!(metadata(&mut kafka, "orders").await, 0);
    once_led(async || log.clone().produce(request.clone()).await).await;
}
