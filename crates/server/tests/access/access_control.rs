//! Tests that every call, in every protocol, rejects clients that have not logged in and users without the
//! required rights.

use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use highwater_harness::{HttpRequest, soon};
use highwater_kafka_wire::messages::create_topics::{
    CreatableTopic, CreateTopicsRequest, CreateTopicsResponse,
};
use highwater_kafka_wire::messages::delete_topics::{
    DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use highwater_kafka_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use highwater_kafka_wire::messages::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use highwater_kafka_wire::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use highwater_kafka_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use highwater_kafka_wire::{Api, ErrorCode as Kafka, Reader, Request as KafkaRequest};
use highwater_proto::internal::v1 as internal;
use highwater_proto::internal::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::{DESCRIPTORS, v1};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tracing_subscriber::filter::LevelFilter;

use crate::support::amqp_client::AmqpClient;
use crate::support::captured_log::CapturedLog;
use crate::support::kafka_client::KafkaClient;
use crate::support::own_process::passed_in_own_process;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::{self, append};

const CLERK: Client = Client::User("clerk");

/// The calls for which a login is enough. They list only what the user is allowed to see, or return only replies to the
/// user's own requests, or a link with the user's own rights. `schemas.rs` tests the rights to a schema's id.
const OPEN_TO_USERS: [&str; 17] = [
    "/highwater.v1.AccessService/CreateConsoleLink",
    "/highwater.v1.MonitorService/GetMetricHistory",
    "/highwater.v1.MonitorService/ListLags",
    "/highwater.v1.TransactionService/ListTransactions",
    "/highwater.v1.AdminService/ListDeletedTopics",
    "/highwater.v1.AdminService/DescribeCluster",
    "/highwater.v1.AdminService/ListTopics",
    "/highwater.v1.GroupService/ListGroups",
    "/highwater.v1.QueueService/ListQueues",
    "/highwater.v1.QueueService/ListQueueSettings",
    "/highwater.v1.QueueService/ReceiveReplies",
    "/highwater.v1.RabbitMqService/ListExchanges",
    "/highwater.v1.RabbitMqService/ListVirtualHosts",
    "/highwater.v1.SchemaService/GetSchema",
    "/highwater.v1.SchemaService/GetSchemaSettings",
    "/highwater.v1.SchemaService/ListSchemaVersions",
    "/highwater.v1.SchemaService/ListSubjects",
];

/// Codec that passes on encoded messages unchanged.
#[derive(Default)]
struct Encoded;

impl Codec for Encoded {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Returns the path of every method in the API.
fn methods() -> Vec<String> {
    let files = FileDescriptorSet::decode(DESCRIPTORS).expect("valid").file;
    let mut methods = Vec::new();
    for file in files {
        for service in &file.service {
            let paths = service
                .method
                .iter()
                .map(|method| format!("/{}.{}/{}", file.package(), service.name(), method.name()));
            methods.extend(paths);
        }
    }
    methods
}

/// Returns a request that requires a permission. For most methods, an empty message is enough.
fn request(path: &str) -> Bytes {
    let topics = || vec!["orders".to_owned()];
    let encoded = match path.rsplit('/').next().unwrap_or_default() {
        "Fetch" => v1::FetchRequest { partitions: vec![v1::FetchPartition::default()], ..Default::default() }
            .encode_to_vec(),
        "DescribeTopics" => v1::DescribeTopicsRequest { names: topics(), ..Default::default() }.encode_to_vec(),
        "DeleteTopic" => {
            v1::DeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() }.encode_to_vec()
        }
        "UndeleteTopic" => {
            v1::UndeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() }.encode_to_vec()
        }
        "GetSchemaVersion" => {
            v1::GetSchemaVersionRequest { subject: "orders-value".to_owned(), ..Default::default() }
                .encode_to_vec()
        }
        "ListDefinitions" => {
            v1::ListDefinitionsRequest { kind: "users".to_owned(), ..Default::default() }.encode_to_vec()
        }
        "DeleteDefinition" => {
            v1::DeleteDefinitionRequest { kind: "users".to_owned(), ..Default::default() }.encode_to_vec()
        }
        "SetDefinition" => {
            v1::SetDefinitionRequest { kind: "vhosts".to_owned(), definition: r#"{"name": "shop"}"#.to_owned() }
                .encode_to_vec()
        }
        "ProduceStream" => {
            v1::ProduceStreamRequest { request: Some(Default::default()), ..Default::default() }.encode_to_vec()
        }
        "Multiplex" => {
            let call = Some(v1::multiplex_request::Call::Read(Default::default()));
            v1::MultiplexRequest { id: 1, call }.encode_to_vec()
        }
        "CommitStream" => {
            v1::CommitStreamRequest { request: Some(Default::default()), ..Default::default() }.encode_to_vec()
        }
        "Subscribe" => {
            let start = v1::subscribe_request::Message::Start(Default::default());
            v1::SubscribeRequest { message: Some(start) }.encode_to_vec()
        }
        "TakeMessages" => {
            let start = v1::take_messages_request::Message::Start(Default::default());
            v1::TakeMessagesRequest { message: Some(start) }.encode_to_vec()
        }
        _ => Vec::new(),
    };
    encoded.into()
}

/// Returns the status code if a call is rejected because of a missing login or right, or `None` otherwise.
async fn refusal(channel: &Channel, path: &str) -> Option<Code> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("connected");
    let messages = Request::new(stream::iter([request(path)]));
    let called = client.streaming(messages, path.parse().expect("a path"), Encoded).await;
    let answer = match called {
        Ok(response) => response.into_inner().message().await,
        Err(status) => Err(status),
    };
    match answer {
        Err(status) => {
            Some(status.code()).filter(|code| matches!(code, Code::Unauthenticated | Code::PermissionDenied))
        }
        // Streams that carry many requests report an error for each request.
        Ok(answer) => {
            let text = answer.unwrap_or_default();
            let is_denied = String::from_utf8_lossy(&text).contains("has no right to");
            is_denied.then_some(Code::PermissionDenied)
        }
    }
}

#[tokio::test]
async fn each_grpc_method_refuses_strangers_and_users_without_rights() {
    let node = SecureNode::start(&["clerk"]).await;
    let (stranger, clerk) = (node.channel(Client::Stranger).await, node.channel(CLERK).await);
    let methods = methods();
    assert!(methods.len() > 40, "{methods:?}");
    for path in &methods {
        assert!(refusal(&stranger, path).await.is_some(), "{path} as a stranger");
        let is_open = OPEN_TO_USERS.contains(&path.as_str());
        let expected = (!is_open).then_some(Code::PermissionDenied);
        assert_eq!(refusal(&clerk, path).await, expected, "{path} as a user");
    }
}

/// Returns an empty request and its version. Finds the request by trying all short byte strings of zeros and
/// ones, because an empty list is encoded as 0 in older versions and as 1 in newer ones.
fn empty_request(api: Api) -> (i16, Bytes) {
    for number in api.versions() {
        let version = api.version(number).expect("supported");
        for (length, ones) in
            (0..64).flat_map(|length| (0_u64..1 << length.min(8)).map(move |ones| (length, ones)))
        {
            // The lists are near the beginning or near the end.
            let mut body: Vec<u8> = (0..length).map(|bit| u8::from(ones >> bit & 1 == 1)).collect();
            for _ in 0..2 {
                let request = Bytes::from(body.clone());
                if KafkaRequest::read(api, version, Reader::new(request.clone())).is_ok() {
                    return (number, request);
                }
                body.reverse();
            }
        }
    }
    panic!("no request for {api:?} consists of zeros and ones")
}

#[tokio::test]
async fn each_kafka_api_serves_only_clients_that_have_logged_in() {
    let node = SecureNode::start(&[]).await;
    for &api in Api::ALL {
        let (version, body) = empty_request(api);
        let is_open = matches!(api, Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate);
        let mut stranger = KafkaClient::connect_as(&node, Client::Stranger).await;
        stranger.send_encoded(api, version, &body).await;
        assert_eq!(stranger.receive_encoded().await.is_some(), is_open, "{api:?} as a stranger");
        // With acks=0, the node does not respond to a produce request.
        if api != Api::Produce {
            let mut admin = KafkaClient::connect_as(&node, ADMIN).await;
            admin.send_encoded(api, version, &body).await;
            assert!(admin.receive_encoded().await.is_some(), "{api:?} as the administrator");
        }
    }
}

#[tokio::test]
async fn strangers_cannot_occupy_the_memory_for_requests() {
    let node = SecureNode::start(&[]).await;
    let beginning = (1_i32 << 20).to_be_bytes();
    let mut stranger = KafkaClient::connect_as(&node, Client::Stranger).await;
    stranger.send_bytes(&beginning).await;
    let answer = soon("the node does not wait for the rest", stranger.receive_encoded()).await;
    assert_eq!(answer, None);
}

#[tokio::test]
async fn the_first_request_after_a_login_may_be_large() {
    let node = SecureNode::start(&[]).await;
    node.set_password("clerk", "s3cret:word").await;
    let mut client = KafkaClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(log_in(&mut client, "clerk", "s3cret:word").await, 0);
    // The node ignores bytes after the last field.
    let (version, mut body) = (0, vec![0; 4]);
    body.resize(2 << 20, 0);
    client.send_encoded(Api::Metadata, version, &body).await;
    assert!(client.receive_encoded().await.is_some(), "the node closed the connection");
}

/// Logs in with a password, using the `PLAIN` mechanism. Returns the error code.
async fn log_in(client: &mut KafkaClient, user: &str, password: &str) -> i16 {
    let request = SaslHandshakeRequest { mechanism: "PLAIN".to_owned() };
    let answer: SaslHandshakeResponse = client.call(Api::SaslHandshake, &request).await;
    assert_eq!(answer.error_code, 0, "{:?}", answer.mechanisms);
    let request = SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0{password}").into() };
    let answer: SaslAuthenticateResponse = client.call(Api::SaslAuthenticate, &request).await;
    answer.error_code
}

async fn metadata(client: &mut KafkaClient, topic: &str) -> i16 {
    let topic = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    let mut response: MetadataResponse = client.call(Api::Metadata, &request).await;
    response.topics.remove(0).error_code
}

#[tokio::test]
async fn a_kafka_client_gets_the_rights_of_its_user_until_the_user_is_deleted() {
    let node = SecureNode::start(&[]).await;
    node.set_password("clerk", "s3cret:word").await;
    let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, ..Default::default() };
    AdminServiceClient::new(node.channel(ADMIN).await).create_topic(topic).await.expect("created");

    let mut client = KafkaClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(log_in(&mut client, "clerk", "wrong").await, Kafka::SaslAuthenticationFailed.code());
    let mut client = KafkaClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(log_in(&mut client, "clerk", "s3cret:word").await, 0);

    let denied = Kafka::TopicAuthorizationFailed.code();
    assert_eq!(metadata(&mut client, "orders").await, denied);
    assert_eq!(metadata(&mut client, "unknown").await, denied, "the answer tells which topics exist");
    let topic = CreatableTopic { name: "mine".to_owned(), num_partitions: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let created: CreateTopicsResponse = client.call(Api::CreateTopics, &request).await;
    assert_eq!(created.topics[0].error_code, denied);
    let topic = DeleteTopicState { name: Some("orders".to_owned()), ..Default::default() };
    let request = DeleteTopicsRequest { topics: vec![topic], ..Default::default() };
    let deleted: DeleteTopicsResponse = client.call(Api::DeleteTopics, &request).await;
    assert_eq!(deleted.responses[0].error_code, denied);
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topic = ListOffsetsTopic { name: "orders".to_owned(), partitions };
    let request = ListOffsetsRequest { topics: vec![topic], ..Default::default() };
    let listed: ListOffsetsResponse = client.call(Api::ListOffsets, &request).await;
    assert_eq!(listed.topics[0].partitions[0].error_code, denied);
    let request = JoinGroupRequest { group_id: "billing".to_owned(), ..Default::default() };
    let joined: JoinGroupResponse = client.call(Api::JoinGroup, &request).await;
    assert_eq!(joined.error_code, Kafka::GroupAuthorizationFailed.code());
    let acls: DescribeAclsResponse = client.call(Api::DescribeAcls, &DescribeAclsRequest::default()).await;
    assert_eq!(acls.error_code, Kafka::ClusterAuthorizationFailed.code());
    let request = DescribeClientQuotasRequest::default();
    let quotas: DescribeClientQuotasResponse = client.call(Api::DescribeClientQuotas, &request).await;
    assert_eq!(quotas.error_code, Kafka::ClusterAuthorizationFailed.code());

    node.allow("clerk", v1::AccessOperation::Read, v1::ResourceKind::Topic, "orders").await;
    assert_eq!(metadata(&mut client, "orders").await, 0, "a new right applies to open connections");
    assert_eq!(metadata(&mut client, "unknown").await, denied);

    node.set_password("clerk", "another").await;
    let (version, body) = empty_request(Api::Metadata);
    client.send_encoded(Api::Metadata, version, &body).await;
    assert!(client.receive_encoded().await.is_none(), "the old password is still good");
    let mut client = KafkaClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(log_in(&mut client, "clerk", "another").await, 0);

    let request = v1::DeleteUserRequest { name: "clerk".to_owned(), ..Default::default() };
    node.access().await.delete_user(request).await.expect("the administrator may do it");
    client.send_encoded(Api::Metadata, version, &body).await;
    assert!(client.receive_encoded().await.is_none(), "a deleted user is still served");
}

/// Makes a call that requires a permission. Returns the status code if the call is rejected.
async fn status(channel: &Channel) -> Result<(), Code> {
    let request = v1::GetClusterStatusRequest::default();
    let status = AdminServiceClient::new(channel.clone()).get_cluster_status(request).await;
    status.map(drop).map_err(|status| status.code())
}

#[tokio::test]
async fn a_revoked_certificate_has_no_rights_on_open_connections_either_and_a_new_one_has_them() {
    let mut node = SecureNode::start(&["clerk"]).await;
    node.allow("clerk", v1::AccessOperation::Describe, v1::ResourceKind::Cluster, "").await;
    let revoke = |user: &str| v1::RevokeCertificatesRequest { user: user.to_owned() };
    let clerk = node.channel(CLERK).await;
    assert_eq!(status(&clerk).await, Ok(()));
    let mut access = AccessServiceClient::new(clerk.clone());
    let refused = access.revoke_certificates(revoke("admin")).await.expect_err("only an administrator may");
    assert_eq!(refused.code(), Code::PermissionDenied);
    let mut kafka = KafkaClient::connect_as(&node, CLERK).await;
    let (version, body) = empty_request(Api::Metadata);
    kafka.send_encoded(Api::Metadata, version, &body).await;
    assert!(kafka.receive_encoded().await.is_some());

    node.access().await.revoke_certificates(revoke("clerk")).await.expect("the administrator may do it");
    assert_eq!(status(&clerk).await, Err(Code::Unauthenticated));
    assert_eq!(status(&node.channel(CLERK).await).await, Err(Code::Unauthenticated));
    kafka.send_encoded(Api::Metadata, version, &body).await;
    assert!(kafka.receive_encoded().await.is_none(), "Kafka's protocol still serves it");
    node.renew("clerk");
    assert_eq!(status(&node.channel(CLERK).await).await, Ok(()));

    // The certificate with which the administrator makes this call stays valid.
    let lost = node.channel(ADMIN).await;
    node.renew("admin");
    node.access().await.revoke_certificates(revoke("admin")).await.expect("with a new certificate");
    assert_eq!(status(&lost).await, Err(Code::Unauthenticated));
    assert_eq!(status(&node.channel(ADMIN).await).await, Ok(()));
}

#[tokio::test]
async fn an_open_subscription_ends_when_its_certificate_was_revoked() {
    let node = SecureNode::start(&["clerk"]).await;
    let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, ..Default::default() };
    AdminServiceClient::new(node.channel(ADMIN).await).create_topic(topic).await.expect("created");
    let mut producer = LogServiceClient::new(node.channel(ADMIN).await);
    append(&mut producer, "orders", 0, b"before").await;
    node.allow("clerk", v1::AccessOperation::Read, v1::ResourceKind::Topic, "orders").await;

    let start = v1::SubscribeStart { topic: "orders".into(), credit_bytes: 1 << 20, ..Default::default() };
    let start = v1::SubscribeRequest { message: Some(v1::subscribe_request::Message::Start(start)) };
    let requests = stream::iter([start]).chain(stream::pending());
    let mut clerk = LogServiceClient::new(node.channel(CLERK).await);
    let mut pushes = clerk.subscribe(requests).await.expect("it may read").into_inner();
    // The first message contains only the start offset.
    for _ in 0..2 {
        soon("a push", pushes.message()).await.expect("it may read").expect("goes on");
    }
    let revoke = v1::RevokeCertificatesRequest { user: "clerk".to_owned() };
    node.access().await.revoke_certificates(revoke).await.expect("the administrator may do it");
    append(&mut producer, "orders", 0, b"after").await;
    let ended = soon("the subscription ends", pushes.message()).await.expect_err("it may not read any more");
    assert_eq!(ended.code(), Code::Unauthenticated, "{ended}");
}

#[tokio::test]
async fn a_refused_event_does_not_name_the_queues_that_it_would_reach() {
    let node = SecureNode::start(&["clerk"]).await;
    let mut admin = QueueServiceClient::new(node.channel(ADMIN).await);
    let queue = v1::CreateQueueRequest { name: "payroll".to_owned(), ..Default::default() };
    admin.create_queue(queue).await.expect("created");
    let subscription = v1::SubscribeQueueRequest {
        queue: "payroll".to_owned(),
        exchange: "shop".to_owned(),
        routing_keys: vec!["#".to_owned()],
        ..Default::default()
    };
    admin.subscribe_queue(subscription).await.expect("subscribed");
    node.allow("clerk", v1::AccessOperation::Describe, v1::ResourceKind::Topic, "shop").await;
    let event = v1::PublishMessagesRequest {
        exchange: "shop".to_owned(),
        routing_key: "order.paid".to_owned(),
        messages: vec![v1::NewQueueMessage::default()],
        ..Default::default()
    };
    let mut clerk = QueueServiceClient::new(node.channel(CLERK).await);
    let refused = clerk.publish_messages(event).await.expect_err("it may not write to the queue");
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    assert!(!refused.message().contains("payroll"), "{refused}");
}

#[tokio::test]
async fn lists_have_only_what_the_user_may_see_on_each_page() {
    let node = SecureNode::start(&["clerk"]).await;
    let mut admin = AdminServiceClient::new(node.channel(ADMIN).await);
    for name in ["a-hidden", "b-seen", "c-hidden", "d-seen"] {
        let topic = v1::CreateTopicRequest { name: name.to_owned(), partitions: 1, ..Default::default() };
        admin.create_topic(topic).await.expect("created");
    }
    for name in ["b-seen", "d-seen"] {
        node.allow("clerk", v1::AccessOperation::Describe, v1::ResourceKind::Topic, name).await;
    }
    let mut clerk = AdminServiceClient::new(node.channel(CLERK).await);
    let mut request = v1::ListTopicsRequest { page_size: 1, ..Default::default() };
    let mut seen = Vec::new();
    loop {
        let page = clerk.list_topics(request.clone()).await.expect("listed").into_inner();
        assert!(!page.next_page_token.contains("hidden"), "{}", page.next_page_token);
        seen.extend(page.topics.into_iter().map(|topic| topic.name));
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    assert_eq!(seen, ["b-seen", "d-seen"]);
}

#[tokio::test]
async fn a_forwarded_call_has_the_rights_of_its_sender_and_only_nodes_forward_calls() {
    let node = SecureNode::start(&["clerk"]).await;
    let for_nodes = node.channel_of_node(Client::Node).await;
    let (as_node, as_clerk) = (node.channel(Client::Node).await, node.channel(CLERK).await);
    for (channel, sender, expected) in [
        (&for_nodes, "clerk", Err(Code::PermissionDenied)),
        (&for_nodes, "admin", Ok(())),
        // Even nodes can forward calls only through the peer port.
        (&as_node, "admin", Err(Code::Unauthenticated)),
        (&as_clerk, "admin", Err(Code::PermissionDenied)),
    ] {
        let mut request = Request::new(v1::GetClusterStatusRequest::default());
        request.metadata_mut().insert("highwater-caller", sender.parse().expect("text"));
        let status = AdminServiceClient::new(channel.clone()).get_cluster_status(request).await;
        assert_eq!(status.map(drop).map_err(|status| status.code()), expected, "for {sender}");
    }
}

#[tokio::test]
async fn a_node_outside_of_the_cluster_may_only_join_it() {
    let node = SecureNode::start(&[]).await;
    let mut client = ClusterServiceClient::new(node.channel(Client::RemovedNode).await);
    let followed = client.follow_leaders(internal::FollowLeadersRequest::default()).await;
    assert_eq!(followed.map(drop).expect_err("it may not").code(), Code::PermissionDenied);
    let (cluster, _) = node.node.node.broker().cluster().identity();
    let proposal = internal::ProposeRequest { cluster_id: cluster.to_string(), command: Bytes::new() };
    let proposed = client.propose(proposal).await.expect_err("it registers nobody");
    assert_eq!(proposed.code(), Code::PermissionDenied, "{proposed}");

    let mut client = KafkaClient::connect_as(&node, Client::RemovedNode).await;
    let (version, body) = empty_request(Api::Metadata);
    client.send_encoded(Api::Metadata, version, &body).await;
    assert!(client.receive_encoded().await.is_none(), "it is served like a member");
}

#[tokio::test]
async fn metrics_are_for_users_who_may_describe_the_cluster() {
    let node = SecureNode::start(&[]).await;
    node.set_password("clerk", "s3cret:word").await;
    let scrape = async |authorization: &str| {
        let request = HttpRequest::get("/metrics").header("authorization", authorization);
        request.send(node.node.node.http_address()).await.expect("the node responds").status
    };
    assert_eq!(scrape("Basic Y2xlcms6d3Jvbmc=").await, 401);
    assert_eq!(scrape("Basic Y2xlcms6czNjcmV0OndvcmQ=").await, 401);
    node.allow("clerk", v1::AccessOperation::Describe, v1::ResourceKind::Cluster, "").await;
    assert_eq!(scrape("Basic Y2xlcms6czNjcmV0OndvcmQ=").await, 200);
}

#[tokio::test]
async fn a_grpc_client_logs_in_with_user_and_password() {
    let node = SecureNode::start(&[]).await;
    node.set_password("clerk", "s3cret:word").await;
    let mut client = LogServiceClient::new(node.channel(Client::Stranger).await);
    let mut produce = async |authorization: &'static str| {
        let message = v1::ProduceRequest { topic: "orders".to_owned(), ..Default::default() };
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", authorization.parse().expect("text"));
        client.produce(request).await.expect_err("it has no records").code()
    };
    // The headers contain `clerk:wrong`, `clerk:s3cret:word`, and a token.
    assert_eq!(produce("Basic Y2xlcms6d3Jvbmc=").await, Code::Unauthenticated);
    assert_eq!(produce("Basic Y2xlcms6czNjcmV0OndvcmQ=").await, Code::PermissionDenied);
    assert_eq!(produce("Bearer Y2xlcms6czNjcmV0OndvcmQ=").await, Code::Unauthenticated);
    node.allow("clerk", v1::AccessOperation::Write, v1::ResourceKind::Topic, "orders").await;
    assert_eq!(produce("Basic Y2xlcms6czNjcmV0OndvcmQ=").await, Code::InvalidArgument);
}

#[tokio::test]
async fn a_deny_rule_applies_to_a_user_who_logs_in_although_the_node_is_insecure() {
    let node = SecureNode::start_with(&["clerk"], |config| {
        config.insecure = true;
        config.http_api = true;
        config.amqp = Some(([127, 0, 0, 1], 0).into());
    })
    .await;
    node.node.create("orders", 1, &[]).await;
    node.set_password("clerk", "s3cret:word").await;
    node.deny("clerk", v1::ResourceKind::Topic, "orders").await;
    let header = "Basic Y2xlcms6czNjcmV0OndvcmQ=";

    let denied = Some(Code::PermissionDenied);
    for (client, header, expected) in
        [(CLERK, None, denied), (Client::Stranger, Some(header), denied), (Client::Stranger, None, None)]
    {
        let mut request =
            Request::new(v1::DescribeTopicsRequest { names: vec!["orders".to_owned()], ..Default::default() });
        if let Some(header) = header {
            request.metadata_mut().insert("authorization", header.parse().expect("text"));
        }
        let described = AdminServiceClient::new(node.channel(client).await).describe_topics(request).await;
        assert_eq!(described.err().map(|status| status.code()), expected, "{client:?} with {header:?}");
    }

    let mut kafka = KafkaClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(log_in(&mut kafka, "clerk", "s3cret:word").await, 0);
    assert_eq!(metadata(&mut kafka, "orders").await, Kafka::TopicAuthorizationFailed.code());

    let mut amqp = AmqpClient::connect_as(&node, Client::Stranger).await;
    amqp.log_in("PLAIN", b"\0clerk\0s3cret:word").await.expect("the password is right");
    amqp.open_channel(1).await;
    assert_eq!(amqp.consume("orders", 0).await, Err(403));

    let request = HttpRequest::get("/v1/topics/orders").header("authorization", header);
    let answer = request.send(node.node.node.http_address()).await.expect("the node responds").body;
    assert!(answer.contains("user clerk has no right"), "{answer}");
}

/// Returns the number of successful logins with a password that the node has checked.
async fn logins(node: &SecureNode) -> u64 {
    let (_, metrics) = node.node.http("/metrics").await;
    let value =
        metrics.lines().find_map(|line| line.strip_prefix("highwater_logins_total{result=\"accepted\"} "));
    value.and_then(|value| value.parse().ok()).expect("the node counts logins")
}

#[tokio::test]
async fn only_the_first_call_of_a_connection_checks_the_password() {
    let node = SecureNode::start(&[]).await;
    node.set_password("clerk", "s3cret:word").await;
    let client = AdminServiceClient::new(node.channel(Client::Stranger).await);
    let call = async || {
        let mut request = Request::new(v1::ListTopicsRequest::default());
        let login = "Basic Y2xlcms6czNjcmV0OndvcmQ=".parse().expect("text");
        request.metadata_mut().insert("authorization", login);
        client.clone().list_topics(request).await.expect("the password is right");
    };
    for _ in 0..3 {
        join_all((0..20).map(|_| call())).await;
        assert_eq!(logins(&node).await, 1);
    }
    let mut kafka = KafkaClient::connect_as(&node, Client::Stranger).await;
    assert_eq!(log_in(&mut kafka, "clerk", "s3cret:word").await, 0);
    for _ in 0..20 {
        metadata(&mut kafka, "orders").await;
    }
    assert_eq!(logins(&node).await, 2);
}

#[tokio::test]
async fn a_password_is_accepted_without_tls_only_if_the_node_allows_it() {
    for is_allowed in [false, true] {
        let change = |config| highwater_server::NodeConfig {
            allows_plaintext_passwords: is_allowed,
            ..support::with_kafka(config)
        };
        let node =
            support::TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), change).await;
        let request = SaslHandshakeRequest { mechanism: "PLAIN".to_owned() };
        let answer: SaslHandshakeResponse =
            KafkaClient::connect(&node).await.call(Api::SaslHandshake, &request).await;
        assert_eq!(answer.error_code == 0, is_allowed, "{answer:?}");
    }
}

#[tokio::test]
async fn every_administrative_method_that_changes_something_is_logged() {
    if passed_in_own_process(every_administrative_method_that_changes_something_is_logged) {
        return;
    }
    let log = CapturedLog::start(LevelFilter::INFO);
    let node = SecureNode::start(&[]).await;
    let channel = node.channel(ADMIN).await;
    let entries = || log.text().matches("highwater::audit").count();
    for path in
        methods().iter().filter(|path| path.contains(".AdminService/") || path.contains(".AccessService/"))
    {
        let reads = ["/Describe", "/Get", "/List", "/Plan"].iter().any(|verb| path.contains(verb));
        let before = entries();
        refusal(&channel, path).await;
        assert_eq!(entries() == before, reads, "{path}");
    }
    assert!(entries() > 0);
}
