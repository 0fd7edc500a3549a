//! Tests that the audit log contains each administrative request, with its user and what it changes, regardless
//! of the protocol. It also contains each denied operation.
//!
//! The test replaces the logging of its process, so it runs in a process of its own.

use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse,
};
use highwater_kafka_wire::messages::create_topics::{
    CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use highwater_kafka_wire::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use tracing_subscriber::filter::LevelFilter;

use crate::support::captured_log::CapturedLog;
use crate::support::kafka_client::KafkaClient;
use crate::support::own_process::passed_in_own_process;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

#[tokio::test]
async fn every_protocol_logs_who_changed_what() {
    if passed_in_own_process(every_protocol_logs_who_changed_what) {
        return;
    }
    let log = CapturedLog::start(LevelFilter::INFO);
    let node = SecureNode::start(&["clerk"]).await;

    let mut grpc = AdminServiceClient::new(node.channel(ADMIN).await);
    let create = v1::CreateTopicRequest {
        name: "orders".to_owned(),
        partitions: 1,
        ..v1::CreateTopicRequest::default()
    };
    grpc.create_topic(create).await.expect("created");
    let delete = v1::DeleteTopicRequest { topic: "orders".to_owned(), ..v1::DeleteTopicRequest::default() };
    grpc.delete_topic(delete).await.expect("deleted");
    let undelete = v1::UndeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() };
    grpc.undelete_topic(undelete).await.expect("it is back");
    let set = [("deletion.protection".to_owned(), "true".to_owned())].into();
    let protect = v1::AlterTopicConfigsRequest { topic: "orders".to_owned(), set, ..Default::default() };
    grpc.alter_topic_configs(v1::AlterTopicConfigsRequest { validate_only: true, ..protect.clone() })
        .await
        .expect("valid");
    grpc.alter_topic_configs(protect).await.expect("protected");
    let delete = v1::DeleteTopicRequest { topic: "orders".to_owned(), ..v1::DeleteTopicRequest::default() };
    grpc.delete_topic(delete).await.expect_err("it is protected");
    node.set_password("clerk", "secret").await;
    let mut queues = QueueServiceClient::new(node.channel(ADMIN).await);
    let create = v1::CreateQueueRequest { name: "jobs".to_owned(), ..v1::CreateQueueRequest::default() };
    queues.create_queue(create).await.expect("created");
    queues
        .purge_queue(v1::PurgeQueueRequest { name: "jobs".to_owned(), ..Default::default() })
        .await
        .expect("purged");
    queues
        .delete_queue(v1::DeleteQueueRequest { name: "jobs".to_owned(), ..Default::default() })
        .await
        .expect("deleted");
    let remove = v1::RemoveGroupMemberRequest { group: "billing".to_owned(), member: "biller-1".to_owned() };
    let mut groups = GroupServiceClient::new(node.channel(ADMIN).await);
    groups.remove_group_member(remove).await.expect_err("there is no such group");

    let mut kafka = KafkaClient::connect_as(&node, ADMIN).await;
    let invoices = CreatableTopic {
        name: "invoices".to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let create = CreateTopicsRequest { topics: vec![invoices], ..Default::default() };
    let created: CreateTopicsResponse = kafka.call(Api::CreateTopics, &create).await;
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    let invoices = DeleteTopicState { name: Some("invoices".to_owned()), ..Default::default() };
    let delete = DeleteTopicsRequest { topics: vec![invoices], ..Default::default() };
    let deleted: DeleteTopicsResponse = kafka.call(Api::DeleteTopics, &delete).await;
    assert_eq!(deleted.responses[0].error_code, 0, "{deleted:?}");
    let quotas: AlterClientQuotasResponse =
        kafka.call(Api::AlterClientQuotas, &AlterClientQuotasRequest::default()).await;
    assert!(quotas.entries.is_empty(), "{quotas:?}");

    let mut clerk = AdminServiceClient::new(node.channel(Client::User("clerk")).await);
    let delete = v1::DeleteTopicRequest { topic: "payments".to_owned(), ..v1::DeleteTopicRequest::default() };
    clerk.delete_topic(delete).await.expect_err("the user has no rights");

    let log = log.text();
    let is_denial = |line: &str| line.contains("highwater::audit") && line.contains("access denied");
    let denials: Vec<&str> = log.lines().filter(|line| is_denial(line)).collect();
    let names_all = |line: &str| line.contains("user=\"clerk\"") && line.contains("to=delete topic payments");
    assert!(matches!(denials[..], [line] if names_all(line)), "{denials:?}\n{log}");
    let refusals: Vec<&str> = log.lines().filter(|line| line.contains("request refused")).collect();
    let names_cause = |line: &str| line.contains("refused=delete topic orders") && line.contains("protect");
    assert!(matches!(refusals[..], [line] if names_cause(line)), "{refusals:?}");
    for change in [
        "create topic orders",
        "delete topic orders",
        "undelete topic orders",
        "alter-configs topic orders",
        "delete records of topic jobs",
        "SetUser",
        "create topic jobs",
        "delete topic jobs",
        r#"remove member "biller-1" of group "billing""#,
        "create topic invoices",
        "delete topic invoices",
        "AlterClientQuotas",
    ] {
        let lines: Vec<&str> = log
            .lines()
            .filter(|line| line.contains("highwater::audit") && line.contains(&format!("change={change}")))
            .collect();
        assert!(matches!(lines[..], [line] if line.contains("user=\"admin\"")), "{change}: {lines:?}\n{log}");
    }
}
