//! Tests the schema registry where it meets the cluster: several writers, a lost majority, rights and feature levels.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use highwater_harness::{eventually, soon};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::schema_service_client::SchemaServiceClient;
use highwater_proto::v1::{AccessOperation, ResourceKind};
use highwater_types::topic_name::SCHEMAS_TOPIC;
use tonic::transport::Channel;

use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{TestNode, batch, code, fetch, produce};

/// A record with one integer, `amount`.
pub(crate) fn record(name: &str) -> v1::SchemaDefinition {
    let text = format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"amount","type":"int"}}]}}"#);
    v1::SchemaDefinition { text, ..Default::default() }
}

/// Returns the id, or the error's code.
pub(crate) async fn register(
    channel: &Channel,
    subject: &str,
    definition: v1::SchemaDefinition,
) -> Result<u32, String> {
    let request = v1::RegisterSchemaRequest {
        subject: subject.to_owned(),
        definition: Some(definition),
        ..Default::default()
    };
    let answer = SchemaServiceClient::new(channel.clone()).register_schema(request).await;
    Ok(answer.map_err(|status| code(&status))?.into_inner().version.unwrap().id)
}

fn list_of(name: &str) -> v1::SchemaDefinition {
    v1::SchemaDefinition {
        text: format!(r#"{{"type":"array","items":"{name}"}}"#),
        references: vec![v1::SchemaReference { name: name.to_owned(), subject: name.to_owned(), version: 1 }],
        ..Default::default()
    }
}

async fn text_of(channel: &Channel, id: u32) -> Result<String, String> {
    let request = v1::GetSchemaRequest { id, ..Default::default() };
    let answer = SchemaServiceClient::new(channel.clone()).get_schema(request).await;
    Ok(answer.map_err(|status| code(&status))?.into_inner().definition.unwrap().text)
}

async fn subjects(channel: &Channel) -> Result<Vec<String>, String> {
    let answer =
        SchemaServiceClient::new(channel.clone()).list_subjects(v1::ListSubjectsRequest::default()).await;
    Ok(answer
        .map_err(|status| code(&status))?
        .into_inner()
        .subjects
        .into_iter()
        .map(|subject| subject.name)
        .collect())
}

#[tokio::test(start_paused = true)]
async fn writers_on_all_nodes_get_different_ids_and_a_lone_node_calls_none_unknown() {
    let (_cluster, mut nodes) = SimulatedCluster::start().await;
    let channels: Vec<_> = nodes.iter().map(|node| node.channel()).collect();
    let names: Vec<_> = (0..12).map(|number| format!("R{number}")).collect();
    let writers =
        names.iter().zip(channels.iter().cycle()).map(|(name, channel)| register(channel, name, record(name)));
    let ids: Vec<_> =
        soon("all are registered", join_all(writers)).await.into_iter().map(Result::unwrap).collect();
    assert_eq!(BTreeSet::from_iter(ids.clone()), BTreeSet::from_iter(1..=12));
    for channel in &channels {
        for (name, id) in names.iter().zip(&ids) {
            assert_eq!(text_of(channel, *id).await, Ok(record(name).text));
        }
        assert_eq!(text_of(channel, 13).await.unwrap_err(), "UNKNOWN_SCHEMA");
    }

    for node in nodes.split_off(1) {
        node.stop().await;
    }
    // The last node may still have the lease of a leader, and is then right to answer.
    let is_unavailable = async || {
        let (unknown, list) = tokio::join!(text_of(&channels[0], 13), subjects(&channels[0]));
        unknown.unwrap_err() == "UNAVAILABLE" && list.is_err()
    };
    eventually("the node no longer answers for the cluster", is_unavailable).await;
    assert_eq!(text_of(&channels[0], ids[0]).await, Ok(record("R0").text));
}

#[tokio::test]
async fn rights_to_a_topic_cover_its_subjects_with_their_references_and_nothing_else() {
    let node = SecureNode::start(&["clerk"]).await;
    let admin = node.channel(ADMIN).await;
    let clerk = node.channel(Client::User("clerk")).await;
    let secret = register(&admin, "Secret", record("Secret")).await.unwrap();
    let item = register(&admin, "Item", record("Item")).await.unwrap();
    let order = register(&admin, "orders-value", list_of("Item")).await.unwrap();
    assert_eq!(text_of(&clerk, order).await.unwrap_err(), "ACCESS_DENIED");

    node.allow("clerk", AccessOperation::Read, ResourceKind::Topic, "orders").await;
    assert_eq!(subjects(&clerk).await.unwrap(), ["orders-value"]);
    assert_eq!(text_of(&clerk, item).await, Ok(record("Item").text));
    assert_eq!(text_of(&clerk, secret).await.unwrap_err(), "ACCESS_DENIED");
    assert_eq!(register(&clerk, "orders-key", record("Key")).await.unwrap_err(), "ACCESS_DENIED");

    node.allow("clerk", AccessOperation::Write, ResourceKind::Topic, "orders").await;
    assert_eq!(register(&clerk, "orders-key", list_of("Secret")).await.unwrap_err(), "ACCESS_DENIED");
    node.allow("clerk", AccessOperation::Read, ResourceKind::Subject, "Secret").await;
    register(&clerk, "orders-key", list_of("Secret")).await.unwrap();
    node.deny("clerk", ResourceKind::Subject, "orders-value").await;
    assert_eq!(text_of(&clerk, item).await.unwrap_err(), "ACCESS_DENIED");

    node.allow("clerk", AccessOperation::Read, ResourceKind::Topic, "*").await;
    let raw = LogServiceClient::new(clerk).fetch(fetch(SCHEMAS_TOPIC, 0, 0)).await;
    assert_eq!(code(&raw.unwrap_err()), "ACCESS_DENIED");

    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let listed: DescribeAclsResponse =
        KafkaClient::connect_as(&node, ADMIN).await.call(Api::DescribeAcls, &any).await;
    let names: Vec<_> = listed.resources.into_iter().map(|resource| resource.resource_name).collect();
    assert_eq!(names, ["*", "orders"], "Kafka's clients see no rule for a subject");
}

#[tokio::test]
async fn clients_cannot_change_the_topic_and_a_restart_keeps_the_ids() {
    let node = TestNode::start().await;
    assert_eq!(register(&node.connect().await, "a", record("A")).await, Ok(1));
    let written = node.log().await.produce(produce(SCHEMAS_TOPIC, 0, batch(1, 9).into_bytes())).await;
    assert_eq!(code(&written.unwrap_err()), "INVALID_REQUEST");
    let delete = v1::DeleteTopicRequest { topic: SCHEMAS_TOPIC.to_owned(), ..Default::default() };
    node.admin().await.delete_topic(delete).await.unwrap_err();

    let node = node.restart().await;
    assert_eq!(register(&node.connect().await, "b", record("B")).await, Ok(2));
    assert_eq!(register(&node.connect().await, "c", record("A")).await, Ok(1));
}
