//! Tests clients that log in with tokens from an identity provider.

use std::time::{Duration, SystemTime};

use highwater_amqp_wire::methods::{BasicPublish, BasicQos, ConnectionUpdateSecret};
use highwater_amqp_wire::{Method, Properties, ReplyCode, Secret, Table};
use highwater_client::{ClientConfig, Login};
use highwater_harness::{HttpRequest, eventually_some, soon};
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_server::NodeConfig;
use highwater_tls::TlsConnector;
use highwater_types::ErrorCode;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::identity_provider::IdentityProvider;
use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{Client, SecureNode, with_remote_http_clients};

const HOUR: Duration = Duration::from_secs(60 * 60);

async fn start(provider: &IdentityProvider) -> SecureNode {
    let node = SecureNode::start_with(&[], |config| config.oidc = provider.config()).await;
    for operation in [v1::AccessOperation::Create, v1::AccessOperation::Describe] {
        node.allow("billing", operation, v1::ResourceKind::Topic, "orders").await;
    }
    node
}

#[tokio::test]
async fn a_client_logs_in_with_the_token_in_a_file_also_after_the_provider_changed_its_key() {
    let provider = IdentityProvider::start().await;
    let node = start(&provider).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("token");
    let create = async |token: String, topic: &str| {
        std::fs::write(&path, token).expect("written");
        let connector = TlsConnector::of_client(node.tls(Client::Stranger, b"h2"));
        let config = ClientConfig {
            login: Some(Login::TokenFile(path.clone())),
            dial: std::sync::Arc::new(move |endpoint: Endpoint| {
                endpoint.connect_with_connector_lazy(connector.clone())
            }),
            ..ClientConfig::new([node.node.node.grpc_address().to_string()])
        };
        let client = highwater_client::Client::with_config(config).expect("a client");
        let request = v1::CreateTopicRequest { name: topic.to_owned(), partitions: 1, ..Default::default() };
        let created = client.admin().create_topic(request).await;
        created.map(drop).map_err(|error| (error.code(), error.to_string()))
    };
    create(provider.token("first", "billing", HOUR), "orders").await.expect("created");
    let denied = create(provider.token("first", "billing", HOUR), "invoices").await.expect_err("no right");
    assert_eq!(denied.0, Some(ErrorCode::AccessDenied), "{}", denied.1);
    let expired = create(provider.token("first", "billing", Duration::ZERO).replace('.', ".x"), "orders").await;
    assert_eq!(expired.expect_err("no token").0, Some(ErrorCode::Unauthenticated));

    provider.publish_key("second");
    let exists = create(provider.token("second", "billing", HOUR), "orders").await.expect_err("it exists");
    assert_eq!(exists.0, Some(ErrorCode::TopicAlreadyExists), "{}", exists.1);
}

#[tokio::test]
async fn a_stream_whose_token_expires_ends_with_an_error_that_clients_retry() {
    let provider = IdentityProvider::start().await;
    let node = start(&provider).await;
    let mut client = LogServiceClient::new(node.channel(Client::Stranger).await);
    // On a busy machine, a token can expire before the stream is open.
    let (requests, mut answers) = soon("a stream is open", async {
        loop {
            // Nodes accept tokens for 30 s after they expire, because clocks differ.
            let expires_at = SystemTime::now() - Duration::from_secs(28);
            let (requests, receiver) = mpsc::channel(1);
            let mut request = Request::new(ReceiverStream::new(receiver));
            let header = format!("Bearer {}", provider.token_until("first", "billing", expires_at));
            request.metadata_mut().insert("authorization", header.parse().expect("text"));
            match client.produce_stream(request).await {
                Ok(answers) => return (requests, answers.into_inner()),
                Err(status) => assert!(status.message().contains("token expired"), "{status:?}"),
            }
        }
    })
    .await;
    let error = loop {
        let request = Some(v1::ProduceRequest { topic: "orders".to_owned(), ..Default::default() });
        let request = v1::ProduceStreamRequest { request, ..Default::default() };
        requests.send(request).await.expect("open");
        let answer = answers.message().await.expect("open").expect("an answer");
        match answer.result {
            Some(v1::produce_stream_response::Result::Error(error)) if error.code != "ACCESS_DENIED" => {
                break error;
            }
            result => assert!(result.is_some(), "the user may not write"),
        }
    };
    assert!(error.retriable && error.message.contains("token has expired"), "{error:?}");
    let end = soon("the stream ends", answers.message()).await;
    assert_eq!(end.expect_err("with an error").code(), Code::Unavailable);
}

#[tokio::test]
async fn a_kafka_client_extends_its_login_on_the_same_connection() {
    let provider = IdentityProvider::start().await;
    let node = start(&provider).await;
    let mut client = KafkaClient::connect_as(&node, Client::Stranger).await;
    let mut log_in = async |token: String| {
        let request = SaslHandshakeRequest { mechanism: "OAUTHBEARER".to_owned() };
        let answer: SaslHandshakeResponse = client.call(Api::SaslHandshake, &request).await;
        assert_eq!(answer.error_code, 0, "{:?}", answer.mechanisms);
        let request =
            SaslAuthenticateRequest { auth_bytes: format!("n,,\x01auth=Bearer {token}\x01\x01").into() };
        let answer: SaslAuthenticateResponse = client.call(Api::SaslAuthenticate, &request).await;
        let topic = MetadataRequestTopic { name: Some("orders".to_owned()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let known = match answer.error_code {
            0 => Some(client.call::<MetadataResponse>(Api::Metadata, &request).await.topics[0].error_code),
            _ => None,
        };
        (answer.session_lifetime_ms / 1000, known, answer.error_message.unwrap_or_default())
    };
    let unknown_topic = Some(Kafka::UnknownTopicOrPartition.code());
    let (lifetime, known, _) = log_in(provider.token("first", "billing", HOUR)).await;
    assert!((3500..3700).contains(&lifetime), "{lifetime}");
    assert_eq!(known, unknown_topic, "the user may see it");
    let (lifetime, known, _) = log_in(provider.token("first", "billing", 2 * HOUR)).await;
    assert!((7100..7300).contains(&lifetime), "{lifetime}");
    assert_eq!(known, unknown_topic);
    let (_, known, reason) = log_in(provider.token("first", "another", HOUR)).await;
    assert_eq!((known, reason.as_str()), (None, "a connection cannot change its user"));
}

#[tokio::test]
async fn a_rabbitmq_client_sends_its_token_as_the_password_and_renews_it_on_the_same_connection() {
    let provider = IdentityProvider::start().await;
    let change = |config: &mut NodeConfig| {
        *config = with_amqp(NodeConfig { oidc: provider.config(), ..config.clone() });
    };
    let node = SecureNode::start_with(&[], change).await;
    for operation in [v1::AccessOperation::Create, v1::AccessOperation::Write, v1::AccessOperation::Read] {
        node.allow("billing", operation, v1::ResourceKind::Topic, "orders").await;
    }
    let log_in = async |token: &str| {
        let mut client = AmqpClient::connect_as(&node, Client::Stranger).await;
        client.log_in("PLAIN", format!("\0whoever\0{token}").as_bytes()).await?;
        client.open_channel(1).await;
        Ok::<_, u16>(client)
    };
    let renew = async |client: &mut AmqpClient, token: String| {
        let update = ConnectionUpdateSecret { new_secret: Secret(token.into()), ..Default::default() };
        client.call_connection(update).await
    };
    let publish = async |client: &mut AmqpClient, body: &str| {
        let publish = BasicPublish { routing_key: "orders".to_owned(), ..Default::default() };
        // The node compares this name with the one in the token.
        let properties = Properties { user_id: Some("billing".into()), ..Properties::default() };
        client.publish_with(publish, properties, body).await;
        client.all_confirmed().await;
    };
    let token = provider.token("first", "billing", HOUR);
    let has_keys = async {
        loop {
            if let Ok(client) = log_in(&token).await {
                break client;
            }
        }
    };
    soon("the node has the provider's keys", has_keys).await.declare("orders", Table::default()).await;
    let forged = log_in(&token.replace('.', ".x")).await;
    assert_eq!(forged.err(), Some(ReplyCode::AccessRefused.code()));

    // Nodes accept tokens for 30 s after they expire, because clocks differ.
    let expires_at = SystemTime::now() - Duration::from_secs(23);
    let token = provider.token_until("first", "billing", expires_at);
    let mut renewing = log_in(&token).await.expect("the token is still good");
    let mut expiring = log_in(&token).await.expect("the token is still good");
    renewing.confirm().await;
    publish(&mut renewing, "early").await;
    let renewed = renew(&mut renewing, provider.token("first", "billing", HOUR)).await;
    assert!(matches!(renewed, Ok(Method::ConnectionUpdateSecretOk(_))), "{renewed:?}");
    let refused =
        eventually_some("the token has expired", async || expiring.call(BasicQos::default()).await.err()).await;
    assert_eq!(refused, ReplyCode::ConnectionForced.code(), "the client has to log in again");
    publish(&mut renewing, "late").await;
    renewing.consume("orders", 0).await.expect("it may read");
    assert_eq!([renewing.delivery().await.body, renewing.delivery().await.body], ["early", "late"]);

    let another = renew(&mut renewing, provider.token("first", "another", HOUR)).await;
    assert_eq!(another, Err(ReplyCode::NotAllowed.code()), "a connection cannot change its user");
}

#[tokio::test]
async fn a_remote_scraper_logs_in_with_a_token_or_a_certificate() {
    let provider = IdentityProvider::start().await;
    let change = |config: &mut NodeConfig| config.oidc = provider.config();
    let node = SecureNode::start_on(&["prometheus", "clerk"], change, with_remote_http_clients).await;
    node.allow("prometheus", v1::AccessOperation::Describe, v1::ResourceKind::Cluster, "").await;
    let scrape = async |client: Client, authorization: Option<String>| {
        let stream = TcpStream::connect(node.node.node.http_address()).await.expect("the node listens");
        let stream = node.tls(client, b"http/1.1").connect(stream, "127.0.0.1").await;
        let mut request = HttpRequest::get("/metrics");
        if let Some(authorization) = authorization {
            request = request.header("authorization", &authorization);
        }
        let response = request.send_over(stream.expect("the node has a certificate"), "highwater").await;
        response.expect("the node responds").status
    };
    let token = |user: &str| Some(format!("Bearer {}", provider.token("first", user, HOUR)));
    for (client, authorization, status) in [
        (Client::Stranger, token("prometheus"), 200),
        (Client::Stranger, token("clerk"), 401),
        (Client::User("prometheus"), None, 200),
        (Client::User("clerk"), None, 401),
    ] {
        assert_eq!(scrape(client, authorization).await, status, "{client:?}");
    }
}

/// Sends a token as Kafka's clients do. Returns the error code, or `None` if the node closes the connection.
async fn log_in_to_kafka(node: &SecureNode, token: &str) -> Option<i16> {
    let mut client = KafkaClient::connect_as(node, Client::Stranger).await;
    let request = SaslHandshakeRequest { mechanism: "OAUTHBEARER".to_owned() };
    assert_eq!(client.call::<SaslHandshakeResponse>(Api::SaslHandshake, &request).await.error_code, 0);
    let request = SaslAuthenticateRequest { auth_bytes: format!("n,,\x01auth=Bearer {token}\x01\x01").into() };
    client.send(Api::SaslAuthenticate, 1, &request).await;
    // The error code follows the correlation id.
    client.receive_encoded().await.map(|response| i16::from_be_bytes([response[4], response[5]]))
}

#[tokio::test]
async fn a_kafka_client_gets_no_final_error_from_a_node_that_has_no_keys_yet() {
    let (provider, directory) =
        (IdentityProvider::start().await, tempfile::tempdir().expect("a temporary directory"));
    let keys = Some(directory.path().join("missing.json").display().to_string());
    let node = SecureNode::start_with(&[], |config| {
        config.oidc = highwater_server::OidcConfig { keys, ..provider.config() }
    })
    .await;
    assert_eq!(log_in_to_kafka(&node, &provider.token("first", "billing", HOUR)).await, None);
}

#[tokio::test]
async fn a_key_that_is_published_right_after_a_download_is_accepted_at_the_first_try() {
    let provider = IdentityProvider::start().await;
    let node = start(&provider).await;
    assert_eq!(log_in_to_kafka(&node, &provider.token("first", "billing", HOUR)).await, Some(0));
    provider.publish_key("second");
    assert_eq!(log_in_to_kafka(&node, &provider.token("second", "billing", HOUR)).await, Some(0));
}
