//! Tests which open connections a node still serves after a user's password was set.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_amqp_wire::ReplyCode;
use highwater_amqp_wire::methods::BasicQos;
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialUpsertion,
};
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode};

const PASSWORD: &str = "s3cret";
/// Login of the user "clerk" with this password.
const AUTHORIZATION: &str = "Basic Y2xlcms6czNjcmV0";
/// The password as Kafka's tools send it: hashed with PBKDF2-HMAC-SHA-256, the salt "salt" and 4096 iterations.
const SALTED_PASSWORD: &str = "WSACfQQtjC6eOxOoj4oSgEF3cRGvGiM9j742TEkJmp0=";
const SCRAM_SHA_256: i8 = 1;
const ALL: [&str; 5] = ["gRPC", "produce stream", "HTTP", "Kafka", "AMQP"];

/// Open connections of the user "clerk", one for each protocol.
struct Connections {
    grpc: Channel,
    /// A stream on the gRPC connection.
    requests: mpsc::Sender<v1::ProduceStreamRequest>,
    answers: Streaming<v1::ProduceStreamResponse>,
    http: BufReader<TcpStream>,
    kafka: KafkaClient,
    amqp: AmqpClient,
}

/// Starts a node with the user "clerk", who may read the metrics.
async fn start() -> SecureNode {
    let node = SecureNode::start_with(&[], |config| *config = with_amqp(config.clone())).await;
    node.set_password("clerk", PASSWORD).await;
    node.allow("clerk", v1::AccessOperation::Describe, v1::ResourceKind::Cluster, "").await;
    node
}

fn with_login<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", AUTHORIZATION.parse().expect("text"));
    request
}

async fn log_in_to_kafka(node: &SecureNode) -> KafkaClient {
    let mut client = KafkaClient::connect_as(node, Client::Stranger).await;
    let request = SaslHandshakeRequest { mechanism: "PLAIN".to_owned() };
    let _: SaslHandshakeResponse = client.call(Api::SaslHandshake, &request).await;
    let request = SaslAuthenticateRequest { auth_bytes: format!("\0clerk\0{PASSWORD}").into() };
    let answer: SaslAuthenticateResponse = client.call(Api::SaslAuthenticate, &request).await;
    assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    client
}

impl Connections {
    async fn open(node: &SecureNode) -> Self {
        let grpc = node.channel(Client::Stranger).await;
        let (requests, receiver) = mpsc::channel(1);
        let stream = with_login(ReceiverStream::new(receiver));
        let answers = LogServiceClient::new(grpc.clone()).produce_stream(stream).await;
        let http = TcpStream::connect(node.node.node.http_address()).await.expect("the node listens");
        let kafka = log_in_to_kafka(node).await;
        let mut amqp = AmqpClient::connect_as(node, Client::Stranger).await;
        let login = format!("\0clerk\0{PASSWORD}");
        amqp.log_in("PLAIN", login.as_bytes()).await.expect("the password is right");
        amqp.open_channel(1).await;
        let answers = answers.expect("the password is right").into_inner();
        Self { grpc, requests, answers, http: BufReader::new(http), kafka, amqp }
    }

    /// Sends a request on each connection. Returns those that the node still serves.
    async fn served(&mut self) -> Vec<&'static str> {
        let list = with_login(v1::ListTopicsRequest::default());
        let grpc = AdminServiceClient::new(self.grpc.clone()).list_topics(list).await.is_ok();
        let served = [grpc, self.is_stream_served().await, self.is_http_served().await];
        self.kafka.send_encoded(Api::Metadata, 0, &[0; 4]).await;
        let kafka = self.kafka.receive_encoded().await.is_some();
        let amqp = self.amqp.call(BasicQos::default()).await.map(drop);
        let expected = [Ok(()), Err(ReplyCode::ConnectionForced.code())];
        assert!(expected.contains(&amqp), "{amqp:?}");
        let served = served.into_iter().chain([kafka, amqp.is_ok()]);
        ALL.into_iter().zip(served).filter(|(_, is_served)| *is_served).map(|(name, _)| name).collect()
    }

    async fn is_stream_served(&mut self) -> bool {
        use v1::produce_stream_response::Result as Outcome;
        let request = Some(v1::ProduceRequest { topic: "orders".to_owned(), ..Default::default() });
        let request = v1::ProduceStreamRequest { request, ..Default::default() };
        self.requests.send(request).await.expect("the stream is open");
        let answer = self.answers.message().await.expect("the stream is open").expect("an answer");
        match answer.result {
            // The user may not write to the topic.
            Some(Outcome::Error(error)) if error.code == "ACCESS_DENIED" => true,
            // The client retries, and logs in again.
            Some(Outcome::Error(error)) if error.retriable => {
                self.answers.message().await.expect_err("the stream ends");
                false
            }
            result => panic!("{result:?}"),
        }
    }

    async fn is_http_served(&mut self) -> bool {
        let request =
            format!("HEAD /metrics HTTP/1.1\r\nhost: highwater\r\nauthorization: {AUTHORIZATION}\r\n\r\n");
        self.http.write_all(request.as_bytes()).await.expect("sent");
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.http.read_line(&mut head).await.expect("text"), 0, "the connection ended");
        }
        head.split(' ').nth(1) == Some("200")
    }
}

#[tokio::test]
async fn only_another_password_ends_logins() {
    let node = start().await;
    let mut clerk = Connections::open(&node).await;
    node.set_password("clerk", PASSWORD).await;
    assert_eq!(clerk.served().await, ALL);
    node.set_password("clerk", "another").await;
    let served = clerk.served().await;
    assert!(served.is_empty(), "{served:?}");
}

/// Kafka's tools send a hash with a new salt, so the node cannot know whether the password is the same.
#[tokio::test]
async fn clients_log_in_again_after_kafkas_tools_have_set_the_same_password() {
    let node = start().await;
    let mut clerk = Connections::open(&node).await;
    let upsertion = ScramCredentialUpsertion {
        name: "clerk".to_owned(),
        mechanism: SCRAM_SHA_256,
        iterations: 4096,
        salt: "salt".into(),
        salted_password: STANDARD.decode(SALTED_PASSWORD).expect("base64").into(),
    };
    let request = AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
    let mut admin = KafkaClient::connect_as(&node, ADMIN).await;
    let set: AlterUserScramCredentialsResponse = admin.call(Api::AlterUserScramCredentials, &request).await;
    assert_eq!(set.results[0].error_code, 0, "{set:?}");

    // A gRPC or HTTP client sends its login with each request. All others need a new stream or connection.
    assert_eq!(clerk.served().await, ["gRPC", "HTTP"]);
    assert_eq!(Connections::open(&node).await.served().await, ALL);
}
