//! A node with certificates, and clients with and without a login.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, SystemTime};

use futures_util::StreamExt as _;
use highwater_peer::accepted;
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_server::{Listener, NodeConfig, NodeEnvironment, TlsConfig};
use highwater_tls::{Application, Authority, ClientTls, Issued, PemSource, PlainClients, TlsConnector};
use highwater_types::NodeId;
use tokio::net::TcpListener;
use tonic::transport::{Channel, Endpoint};

use super::{TestNode, with_kafka};

const VALID_FOR: Duration = Duration::from_secs(60 * 60);

/// Identity of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Client {
    /// The client has no certificate.
    Stranger,
    /// The client has the certificate of this user.
    User(&'static str),
    /// The client is a node of the cluster.
    Node,
    /// The client is node 2. Unless the test has started that node, it is not in the cluster.
    RemovedNode,
}

pub(crate) const ADMIN: Client = Client::User("admin");

/// A running node that serves only clients that have logged in.
pub(crate) struct SecureNode {
    pub(crate) node: TestNode,
    authority: Authority,
    ca: PemSource,
    users: HashMap<&'static str, Issued>,
    /// Certificate of the running node. Tests also use it to act as another node of the cluster.
    member: Issued,
    /// Certificate of node 2, which is not in the cluster unless the test starts it.
    removed: Issued,
}

impl SecureNode {
    /// Starts a node. The users get certificates, but no permissions.
    pub(crate) async fn start(users: &[&'static str]) -> Self {
        Self::start_with(users, |_| {}).await
    }

    /// Starts a node with a modified configuration.
    pub(crate) async fn start_with(users: &[&'static str], change: impl FnOnce(&mut NodeConfig)) -> Self {
        Self::start_on(users, change, async |parts| parts).await
    }

    /// Starts a node with a modified configuration and environment.
    pub(crate) async fn start_on(
        users: &[&'static str],
        change: impl FnOnce(&mut NodeConfig),
        replace: impl AsyncFnOnce(NodeEnvironment) -> NodeEnvironment,
    ) -> Self {
        let authority = Authority::create("test").expect("an authority");
        let expires_at = SystemTime::now() + VALID_FOR;
        let (issued, tls) = certified(&authority, 1);
        let change = |mut config: NodeConfig| {
            config.tls = tls;
            change(&mut config);
            with_kafka(config)
        };
        let node = TestNode::start_on(change, replace).await;
        let issue =
            |user: &&'static str| (*user, authority.issue_for_user(user, expires_at).expect("a certificate"));
        let users = users.iter().chain(&["admin"]).map(issue).collect();
        let (removed, _) = certified(&authority, 2);
        let ca = PemSource::Text(authority.certificate().to_owned());
        Self { node, authority, ca, users, member: issued, removed }
    }

    /// Starts another node of the same cluster.
    pub(crate) async fn join(&self, id: u64, change: impl FnOnce(&mut NodeConfig)) -> TestNode {
        let tls = self.tls_of_node(id);
        let seeds = vec![self.node.node.grpc_address().to_string()];
        let directory = tempfile::tempdir().expect("a temporary directory");
        TestNode::start_in(directory, |config| {
            let mut config = NodeConfig { node: NodeId(id), seeds, tls, ..config };
            change(&mut config);
            with_kafka(config)
        })
        .await
    }

    /// Returns the node's private key as PEM text.
    pub(crate) fn private_key(&self) -> &str {
        &self.member.key
    }

    /// Gives a user a new certificate.
    pub(crate) fn renew(&mut self, user: &'static str) {
        let issued = self.authority.issue_for_user(user, SystemTime::now() + VALID_FOR);
        self.users.insert(user, issued.expect("a certificate"));
    }

    /// Issues a certificate for another node.
    pub(crate) fn tls_of_node(&self, id: u64) -> TlsConfig {
        certified(&self.authority, id).1
    }

    /// Returns the certificate of a user.
    pub(crate) fn certificate_of(&self, user: &str) -> &Issued {
        &self.users[user]
    }

    /// Returns the TLS configuration of a client.
    pub(crate) fn tls(&self, client: Client, protocol: &[u8]) -> ClientTls {
        let issued = match client {
            Client::Stranger => None,
            Client::User(user) => Some(&self.users[user]),
            Client::Node => Some(&self.member),
            Client::RemovedNode => Some(&self.removed),
        };
        self.tls_with(issued, protocol)
    }

    /// Returns the TLS configuration of a client with any certificate, even from another authority.
    pub(crate) fn tls_with(&self, issued: Option<&Issued>, protocol: &[u8]) -> ClientTls {
        let identity = issued.map(|Issued { certificate, key }| {
            (PemSource::Text(certificate.clone()), PemSource::Text(key.clone()))
        });
        let identity = identity.as_ref().map(|(certificate, key)| (certificate, key));
        ClientTls::new(&self.ca, identity, protocol).expect("valid certificates")
    }

    /// Opens a gRPC connection.
    pub(crate) async fn channel(&self, client: Client) -> Channel {
        self.channel_to(self.node.node.grpc_address(), client).await
    }

    /// Opens a connection for calls between nodes.
    pub(crate) async fn channel_of_node(&self, client: Client) -> Channel {
        self.channel_to(self.node.node.peer_address(), client).await
    }

    /// Opens a gRPC connection to another node of the same authority.
    pub(crate) async fn channel_to(&self, address: SocketAddr, client: Client) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let connector = TlsConnector::of_client(self.tls(client, b"h2"));
        endpoint.connect_with_connector(connector).await.expect("the node listens")
    }

    /// Grants a user permission for an operation on a topic or group.
    pub(crate) async fn allow(
        &self,
        user: &str,
        operation: v1::AccessOperation,
        resource: v1::ResourceKind,
        name: &str,
    ) {
        let rule = v1::AccessRule {
            user: user.to_owned(),
            operation: operation.into(),
            resource: resource.into(),
            name: name.to_owned(),
            ..Default::default()
        };
        let request = v1::ChangeAccessRulesRequest { add: vec![rule], remove: Vec::new() };
        self.access().await.change_access_rules(request).await.expect("the administrator may do it");
    }

    /// Denies a user all operations on a topic or group.
    pub(crate) async fn deny(&self, user: &str, resource: v1::ResourceKind, name: &str) {
        let rule = v1::AccessRule {
            user: user.to_owned(),
            operation: v1::AccessOperation::All.into(),
            resource: resource.into(),
            name: name.to_owned(),
            deny: true,
            ..Default::default()
        };
        let request = v1::ChangeAccessRulesRequest { add: vec![rule], remove: Vec::new() };
        self.access().await.change_access_rules(request).await.expect("the administrator may do it");
    }

    /// Creates a user, or changes the password of an existing one.
    pub(crate) async fn set_password(&self, user: &str, password: &str) {
        let request = v1::SetUserRequest { name: user.to_owned(), password: password.to_owned() };
        self.access().await.set_user(request).await.expect("the administrator may do it");
    }

    /// Returns a client with which the administrator manages users and access rules.
    pub(crate) async fn access(&self) -> AccessServiceClient<Channel> {
        AccessServiceClient::new(self.channel(ADMIN).await)
    }
}

/// Replaces the HTTP listener with one whose clients seem to be on another machine.
pub(crate) async fn with_remote_http_clients(parts: NodeEnvironment) -> NodeEnvironment {
    // This address is reserved for documentation.
    let remote = SocketAddr::from(([192, 0, 2, 1], 1));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let tls = parts.tls.clone().expect("the node has certificates");
    let incoming = accepted(listener).map(move |accepted| {
        accepted.map(|io| tls.accept(io, Some(remote), Application::Http, PlainClients::Local))
    });
    NodeEnvironment { http: Listener::new(address, incoming), ..parts }
}

/// Issues a node's certificate. Returns the certificate and the node's TLS configuration.
fn certified(authority: &Authority, id: u64) -> (Issued, TlsConfig) {
    let hosts = ["127.0.0.1".to_owned()];
    let issued = authority.issue_for_node(NodeId(id), &hosts, SystemTime::now() + VALID_FOR);
    let issued = issued.expect("a certificate");
    let text = |pem: &str| Some(PemSource::Text(pem.to_owned()));
    let (ca, certificate) = (text(authority.certificate()), text(&issued.certificate));
    let tls = TlsConfig { ca, certificate, key: text(&issued.key) };
    (issued, tls)
}
