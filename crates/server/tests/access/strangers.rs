//! Tests what a node tells clients without a valid login, that they cannot keep out other clients, and that none of
//! them can assign a new node to a cluster.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_amqp_wire::PROTOCOL_HEADER;
use highwater_harness::{HttpRequest, eventually_some, soon, start_in_process};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use highwater_proto::internal::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::internal::v1::{BirthRequest, IdentifyRequest, IdentifyResponse, NodeState};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_server::{Node, NodeConfig, NodeEnvironment};
use highwater_tls::TlsConnector;
use highwater_types::NodeId;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::{ADMIN, Client, SecureNode, with_remote_http_clients};
use crate::support::{TestNode, with_kafka};

/// First byte of a TLS alert.
const TLS_ALERT: u8 = 0x15;
/// Minimum time until a failed login is answered.
const FAILED_LOGIN_PAUSE: Duration = Duration::from_secs(1);

/// The beginning of an HTTP/2 connection: the preface and empty settings.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HTTP: &[u8] = b"GET /healthz HTTP/1.1\r\nhost: highwater\r\n\r\n";
/// Kafka's request for the supported versions.
const KAFKA: &[u8] = &[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

/// Returns each client port, with bytes that the node answers without a login.
fn client_ports(node: &Node) -> [(&'static str, SocketAddr, &'static [u8]); 4] {
    [
        ("h2", node.grpc_address(), HTTP2),
        ("http/1.1", node.http_address(), HTTP),
        ("kafka", node.kafka_address().expect("it serves Kafka clients"), KAFKA),
        ("amqp", node.amqp_address().expect("it serves RabbitMQ clients"), &PROTOCOL_HEADER),
    ]
}

/// Sends the first bytes of a protocol. Returns whether the node answers.
async fn is_answered(mut stream: impl AsyncRead + AsyncWrite + Unpin, first_bytes: &[u8]) -> bool {
    let sent = async {
        stream.write_all(first_bytes).await?;
        stream.flush().await
    };
    sent.await.is_ok() && soon("an answer or the end", stream.read_u8()).await.is_ok()
}

#[tokio::test]
async fn no_port_of_a_secure_node_answers_a_client_without_tls() {
    let change = |config: &mut NodeConfig| *config = with_amqp(config.clone());
    let node = SecureNode::start_on(&[], change, with_remote_http_clients).await;
    let of_nodes = ("h2", node.node.node.peer_address(), HTTP2);
    let ports = client_ports(&node.node.node).map(|port| (Client::Stranger, port));
    for (client, (protocol, address, first_bytes)) in ports.into_iter().chain([(Client::Node, of_nodes)]) {
        let mut stream = TcpStream::connect(address).await.expect("the node listens");
        stream.write_all(first_bytes).await.expect("sent");
        let mut answer = Vec::new();
        // Ignore the error, because the node may also reset the connection.
        let _ = soon("the node closes the connection", stream.read_to_end(&mut answer)).await;
        assert!(matches!(answer[..], [] | [TLS_ALERT, ..]), "{protocol} at {address}: {answer:?}");

        let stream = TcpStream::connect(address).await.expect("the node listens");
        let stream = node.tls(client, protocol.as_bytes()).connect(stream, "127.0.0.1").await;
        assert!(is_answered(stream.expect("it has TLS"), first_bytes).await, "{protocol} with TLS");
    }
}

/// Fills a listener with silent connections, again and again, until another client is served.
async fn serves_others_than_silent_clients(address: SocketAddr, connections_max: usize, first_bytes: &[u8]) {
    let mut silent = Vec::new();
    let served = async {
        loop {
            for _ in 0..connections_max {
                silent.push(TcpStream::connect(address).await.expect("the node listens"));
            }
            let stream = TcpStream::connect(address).await.expect("the node listens");
            if is_answered(stream, first_bytes).await {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    soon("the node serves a client that is not silent", served).await;
}

#[tokio::test]
async fn silent_clients_keep_nobody_out() {
    const CONNECTIONS_MAX: usize = 4;
    let change = |config| NodeConfig { connections_max: CONNECTIONS_MAX, ..with_amqp(with_kafka(config)) };
    let plain = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), change).await;
    for (_, address, first_bytes) in client_ports(&plain.node) {
        serves_others_than_silent_clients(address, CONNECTIONS_MAX, first_bytes).await;
    }
    let secure = SecureNode::start_with(&[], |config| config.connections_max = CONNECTIONS_MAX).await;
    let address = secure.node.node.http_address();
    serves_others_than_silent_clients(address, CONNECTIONS_MAX, HTTP).await;
}

/// Awaits the reason why a login fails. The node must not give it before the pause is over.
async fn after_pause(reason: impl Future<Output = String>) -> String {
    let began = Instant::now();
    let reason = soon("the login fails", reason).await;
    assert!(began.elapsed() >= FAILED_LOGIN_PAUSE, "'{reason}' after {:?}", began.elapsed());
    reason
}

async fn refused_by_grpc(node: &SecureNode, user: &str) -> String {
    let mut client = AdminServiceClient::new(node.channel(Client::Stranger).await);
    let mut request = Request::new(v1::ListTopicsRequest::default());
    let login = format!("Basic {}", STANDARD.encode(format!("{user}:wrong")));
    request.metadata_mut().insert("authorization", login.parse().expect("text"));
    let refused = client.list_topics(request).await.expect_err("the password is wrong");
    format!("{}: {}", refused.code(), refused.message())
}

async fn refused_by_kafka(node: &SecureNode, mechanism: &str, user: &str) -> String {
    let mut client = KafkaClient::connect_as(node, Client::Stranger).await;
    let handshake = SaslHandshakeRequest { mechanism: mechanism.to_owned() };
    let _: SaslHandshakeResponse = client.call(Api::SaslHandshake, &handshake).await;
    let mut log_in = async |message: String| -> SaslAuthenticateResponse {
        let request = SaslAuthenticateRequest { auth_bytes: message.into() };
        client.call(Api::SaslAuthenticate, &request).await
    };
    let refused = if mechanism == "PLAIN" {
        log_in(format!("\0{user}\0wrong")).await
    } else {
        let challenge = log_in(format!("n,,n={user},r=nonce")).await;
        let challenge = String::from_utf8(challenge.auth_bytes.to_vec()).expect("text");
        let (nonce, salt) = challenge.split_once(',').expect("a nonce and more");
        assert!(salt.starts_with("s=") && salt.ends_with(",i=4096"), "{challenge}");
        log_in(format!("c=biws,{nonce},p={}", STANDARD.encode([0_u8; 32]))).await
    };
    format!("{}: {}", refused.error_code, refused.error_message.unwrap_or_default())
}

async fn refused_by_amqp(node: &SecureNode, user: &str) -> String {
    AmqpClient::connect_as(node, Client::Stranger).await.refused_login(user, "wrong").await
}

#[tokio::test]
async fn unknown_users_and_wrong_passwords_get_the_same_answer_after_a_pause() {
    let node = SecureNode::start_with(&[], |config| *config = with_amqp(config.clone())).await;
    node.set_password("clerk", "s3cret").await;
    let attempts = async |user: &'static str| {
        let (grpc, amqp, plain, scram) = tokio::join!(
            after_pause(refused_by_grpc(&node, user)),
            after_pause(refused_by_amqp(&node, user)),
            after_pause(refused_by_kafka(&node, "PLAIN", user)),
            after_pause(refused_by_kafka(&node, "SCRAM-SHA-256", user)),
        );
        [grpc, amqp, plain, scram]
    };
    let (known, unknown) = tokio::join!(attempts("clerk"), attempts("nobody"));
    assert_eq!(known, unknown);
    assert!(known.iter().all(|reason| reason.contains("the user or the password is wrong")), "{known:?}");
}

/// A starting node without a cluster. Its HTTP clients seem to be on another machine.
struct NewNode {
    grpc: SocketAddr,
    http: SocketAddr,
    /// Completes once the node belongs to a cluster.
    starting: JoinHandle<Node>,
    _directory: TempDir,
}

impl NewNode {
    /// Starts a node with a certificate of the same authority as `other`.
    async fn start(other: &SecureNode, seeds: Vec<String>) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let config = NodeConfig {
            node: NodeId(9),
            tls: other.tls_of_node(9),
            awaits_init: true,
            seeds,
            ..NodeConfig::local(directory.path().join("data")).on_free_ports()
        };
        let parts = NodeEnvironment::machine(&config).await.expect("there are free ports");
        let parts = with_remote_http_clients(parts).await;
        let (grpc, http) = (parts.grpc.address(), parts.http.address());
        let starting = tokio::spawn(start_in_process(Node::start_with(config, parts)));
        Self { grpc, http, starting, _directory: directory }
    }

    /// Waits until the node can be assigned to a cluster. Returns its description of itself.
    async fn until_unborn(&self, other: &SecureNode) -> IdentifyResponse {
        let mut admin = ClusterServiceClient::new(other.channel_to(self.grpc, ADMIN).await);
        eventually_some("the node waits for a cluster", async || {
            let said = admin.identify(IdentifyRequest::default()).await.expect("answered").into_inner();
            (said.state() == NodeState::Unborn).then_some(said)
        })
        .await
    }

    /// Assigns the node to the cluster that it would found itself, as `highwater cluster init` does.
    async fn found(&mut self, other: &SecureNode) -> Node {
        let said = self.until_unborn(other).await;
        let mut admin = ClusterServiceClient::new(other.channel_to(self.grpc, ADMIN).await);
        admin.birth(birth(&said, &said.would_found, true)).await.expect("an administrator may");
        soon("the node serves", &mut self.starting).await.expect("it started")
    }
}

fn birth(node: &IdentifyResponse, cluster: &str, founds: bool) -> BirthRequest {
    let (node_id, process, cluster_id) = (node.node_id, node.process, cluster.to_owned());
    BirthRequest { node_id, process, cluster_id, founds, addresses: Vec::new() }
}

#[tokio::test]
async fn a_remote_client_without_a_login_learns_only_whether_the_node_is_ready() {
    let other = SecureNode::start(&[]).await;
    let mut node = NewNode::start(&other, Vec::new()).await;
    let http = node.http;
    let get = async |path: &'static str| {
        let stream = TcpStream::connect(http).await.expect("the node listens");
        let stream = other.tls(Client::Stranger, b"http/1.1").connect(stream, "127.0.0.1").await;
        let response =
            HttpRequest::get(path).send_over(stream.expect("the node has a certificate"), "highwater");
        let response = response.await.expect("the node responds");
        (response.status, response.body)
    };
    node.until_unborn(&other).await;
    assert_eq!(get("/readyz").await, (503, "not ready\n".to_owned()));
    assert_eq!(get("/healthz").await, (200, "ok\n".to_owned()));
    assert_eq!(get("/metrics").await.0, 401);
    let _node = node.found(&other).await;
    assert_eq!(get("/readyz").await, (200, "ready\n".to_owned()));
    assert_eq!(get("/healthz").await, (200, "ok\n".to_owned()));
    assert_eq!(get("/metrics").await.0, 401);
}

#[tokio::test]
async fn a_new_node_takes_a_cluster_only_from_its_own_authority() {
    let (own, foreign) = (SecureNode::start(&["clerk"]).await, SecureNode::start(&[]).await);
    let foreign_cluster = foreign.node.node.broker().cluster().identity().0.to_string();
    let seed = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut node = NewNode::start(&own, vec![seed.local_addr().expect("bound").to_string()]).await;

    // The node asks its seed for a cluster. The seed belongs to one, but another authority issued its certificate.
    let (mut question, _) = soon("the node asks its seed", seed.accept()).await.expect("a connection");
    let mut answer = TcpStream::connect(foreign.node.node.grpc_address()).await.expect("the seed listens");
    // Ignore the error, because the node may also reset the connection.
    let _ = soon("the node ends the connection", copy_bidirectional(&mut question, &mut answer)).await;
    drop(seed);

    let said = node.until_unborn(&own).await;
    for client in [Client::Stranger, Client::User("clerk")] {
        let mut client = ClusterServiceClient::new(own.channel_to(node.grpc, client).await);
        let refused = client.birth(birth(&said, &foreign_cluster, false)).await.expect_err("not its right");
        assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    }
    let foreign_admin = own.tls_with(Some(foreign.certificate_of("admin")), b"h2");
    let endpoint = Endpoint::from_shared(format!("http://{}", node.grpc)).expect("an address");
    let foreign_admin = endpoint.connect_with_connector_lazy(TlsConnector::of_client(foreign_admin));
    let refused = ClusterServiceClient::new(foreign_admin).birth(birth(&said, &foreign_cluster, false)).await;
    refused.expect_err("another authority issued the certificate");

    let founded = node.found(&own).await.broker().cluster().identity().0.to_string();
    assert_eq!(founded, said.would_found);
}
