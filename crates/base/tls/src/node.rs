//! TLS configuration of a running node. Its certificates can be replaced at any time without affecting open
//! connections.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use highwater_types::TimestampMs;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{DEFAULT_VERSIONS, Error as TlsError, ServerConfig};

use crate::certificate_owner::CertificateOwner;
use crate::client::ClientTls;
use crate::credentials::{Credentials, CredentialsError, TlsFiles, provider};
use crate::server_stream::{PlainClients, ServerStream};

/// Protocol used within a TLS connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Application {
    /// gRPC calls from clients and other nodes.
    Grpc,
    /// Health checks and metrics.
    Http,
    /// Kafka's protocol.
    Kafka,
    /// Raft replication between nodes. Both ends must present a certificate. The same port also serves gRPC calls
    /// between nodes.
    Peer,
}

impl Application {
    const ALL: [Self; 4] = [Self::Grpc, Self::Http, Self::Kafka, Self::Peer];

    /// Returns the ALPN protocol ID. Returns `None` for Kafka, because Kafka clients do not send one.
    pub fn alpn(self) -> Option<&'static [u8]> {
        match self {
            Self::Grpc => Some(b"h2"),
            Self::Http => Some(b"http/1.1"),
            Self::Kafka => None,
            Self::Peer => Some(b"highwater-peer"),
        }
    }

    /// Returns the protocol with this name.
    pub(crate) fn of_alpn(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|application| application.alpn() == Some(name))
    }

    /// Returns all protocols that are served on a listener for `self`.
    fn served(self) -> &'static [Self] {
        match self {
            Self::Grpc => &[Self::Grpc],
            Self::Http => &[Self::Http],
            Self::Kafka => &[Self::Kafka],
            Self::Peer => &[Self::Peer, Self::Grpc],
        }
    }
}

/// Result of reloading the certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reloaded {
    /// The certificates have not changed.
    Unchanged,
    /// New connections use the new certificates.
    Replaced,
}

/// Accepts and opens TLS connections for a node. Clones share the certificates.
#[derive(Clone)]
pub struct NodeTls {
    current: Arc<RwLock<Arc<Configurations>>>,
    /// Number of open connections without TLS, except those for health checks and metrics.
    plain_connections: Arc<AtomicU32>,
}

struct Configurations {
    credentials: Credentials,
    /// In the order of [`Application::ALL`].
    servers: [Arc<ServerConfig>; Application::ALL.len()],
    grpc_client: ClientTls,
    peer_client: ClientTls,
}

impl NodeTls {
    /// Loads a node's certificates.
    ///
    /// # Errors
    /// Returns an error that names the file and the problem.
    pub fn load(files: &TlsFiles) -> Result<Self, CredentialsError> {
        let current = Configurations::load(files)?;
        Ok(Self { current: Arc::new(RwLock::new(Arc::new(current))), plain_connections: Arc::default() })
    }

    /// Reloads the certificates. If this fails, the current ones stay in use.
    ///
    /// # Errors
    /// Returns an error that names the file and the problem.
    pub fn reload(&self, files: &TlsFiles) -> Result<Reloaded, CredentialsError> {
        let new = Configurations::load(files)?;
        let mut current = self.current.write();
        if current.credentials.owner() != new.credentials.owner() {
            return Err(CredentialsError::OtherOwner { certificate: files.certificate.to_string() });
        }
        if current.credentials == new.credentials {
            return Ok(Reloaded::Unchanged);
        }
        *current = Arc::new(new);
        Ok(Reloaded::Replaced)
    }

    /// Returns the owner named by the node's certificate.
    pub fn owner(&self) -> CertificateOwner {
        self.current.read().credentials.owner().clone()
    }

    /// Returns the certificates of the authorities that the node trusts, in PEM format.
    pub fn authorities(&self) -> String {
        self.current.read().credentials.authorities.clone()
    }

    /// Returns the subject of the node's certificate, as in RFC 2253.
    pub fn subject(&self) -> String {
        self.current.read().credentials.subject.clone()
    }

    /// Returns the expiry time of the certificate.
    pub fn expires_at(&self) -> TimestampMs {
        self.current.read().credentials.expires_at()
    }

    /// Returns whether a client accepts the certificate for this host name or IP address.
    pub fn is_valid_for(&self, host: &str) -> bool {
        let current = self.current.read();
        let name = ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']'));
        let certificate = ParsedCertificate::try_from(&current.credentials.chain[0]);
        name.is_ok_and(|name| {
            certificate.is_ok_and(|certificate| verify_server_name(&certificate, &name).is_ok())
        })
    }

    /// Returns the number of open connections without TLS, except those for health checks and metrics.
    pub fn plain_connections(&self) -> u32 {
        self.plain_connections.load(Relaxed)
    }

    /// Accepts a connection from the client at `address`. The TLS handshake takes place later, in
    /// [`ServerStream`].
    pub fn accept<IO>(
        &self,
        io: IO,
        address: Option<SocketAddr>,
        application: Application,
        plain: PlainClients,
    ) -> ServerStream<IO>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let config = Arc::clone(&self.current.read().servers[application as usize]);
        let counted = (application != Application::Http).then(|| Arc::clone(&self.plain_connections));
        ServerStream::new(io, address, config, plain, counted)
    }

    /// Starts TLS on a connection to another node's gRPC or peer listener.
    ///
    /// # Errors
    /// Returns an error if the node has no valid certificate for `host`, or does not use TLS.
    pub async fn connect<IO>(&self, io: IO, host: &str, application: Application) -> io::Result<TlsStream<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let current = Arc::clone(&self.current.read());
        let client = match application {
            Application::Peer => &current.peer_client,
            _ => &current.grpc_client,
        };
        client.connect(io, host).await
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeTls").field("owner", &self.owner()).finish_non_exhaustive()
    }
}

impl Configurations {
    fn load(files: &TlsFiles) -> Result<Self, CredentialsError> {
        let credentials = Credentials::load(files)?;
        let built = || -> Result<_, TlsError> {
            let [grpc, http, kafka, peer] =
                Application::ALL.map(|application| server(&credentials, application));
            let servers = [grpc?, http?, kafka?, peer?];
            let client = |application: Application| {
                ClientTls::of_node(&credentials, application.alpn().unwrap_or_default())
            };
            Ok((servers, client(Application::Grpc)?, client(Application::Peer)?))
        };
        // The credentials have already been checked, so only an unsuitable key can cause an error here.
        let (servers, grpc_client, peer_client) = built().map_err(|_| CredentialsError::OtherKey {
            key: files.key.to_string(),
            certificate: files.certificate.to_string(),
        })?;
        Ok(Self { credentials, servers, grpc_client, peer_client })
    }
}

/// Creates the TLS configuration of a listener. Only the listener for other nodes requires a client
/// certificate.
fn server(credentials: &Credentials, application: Application) -> Result<Arc<ServerConfig>, TlsError> {
    let Credentials { roots, chain, key, .. } = credentials;
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let (verifier, versions) = match application {
        Application::Peer => (verifier, &[&TLS13][..]),
        _ => (verifier.allow_unauthenticated(), DEFAULT_VERSIONS),
    };
    let verifier = verifier.build().map_err(|error| TlsError::General(error.to_string()))?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain.clone(), key.clone_key())?;
    let served = application.served().iter().filter_map(|application| application.alpn());
    config.alpn_protocols = served.map(<[u8]>::to_vec).collect();
    // Accept no data before the handshake is complete (0-RTT), because an eavesdropper could send it again.
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use highwater_types::NodeId;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio_rustls::TlsConnector;
    use tokio_rustls::rustls::client::{ClientConfig, ClientConnection};
    use tokio_rustls::rustls::version::TLS12;
    use tokio_rustls::rustls::{HandshakeKind, RootCertStore, SupportedProtocolVersion};

    use super::*;
    use crate::{Authority, PemSource};

    const HOST: &str = "node-1.example.com";

    fn node_tls() -> NodeTls {
        let authority = Authority::create("test").expect("an authority");
        let expires_at = SystemTime::now() + Duration::from_secs(3600);
        let issued = authority.issue_for_node(NodeId(1), &[HOST.to_owned()], expires_at);
        let issued = issued.expect("a certificate");
        let [ca, certificate, key] =
            [authority.certificate().to_owned(), issued.certificate, issued.key].map(PemSource::Text);
        NodeTls::load(&TlsFiles { ca, certificate, key }).expect("valid certificates")
    }

    /// Returns the configuration of a client that has the node's own certificate.
    fn client(tls: &NodeTls, versions: &[&'static SupportedProtocolVersion]) -> ClientConfig {
        let current = Arc::clone(&tls.current.read());
        let Credentials { roots, chain, key, .. } = &current.credentials;
        ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .expect("ring supports all versions")
            .with_root_certificates(RootCertStore::clone(roots))
            .with_client_auth_cert(chain.clone(), key.clone_key())
            .expect("a valid certificate")
    }

    /// Connects, and exchanges a byte in each direction. Returns the kind of handshake.
    async fn connect(
        tls: &NodeTls,
        application: Application,
        client: &Arc<ClientConfig>,
    ) -> io::Result<Option<HandshakeKind>> {
        let (near, far) = duplex(1 << 16);
        let mut server = tls.accept(far, None, application, PlainClients::Refused);
        let serving = tokio::spawn(async move {
            let byte = server.read_u8().await?;
            server.write_u8(byte).await?;
            server.flush().await
        });
        let name = ServerName::try_from(HOST).expect("a host name");
        let mut stream = TlsConnector::from(Arc::clone(client)).connect(name, near).await?;
        stream.write_u8(7).await?;
        stream.flush().await?;
        stream.read_u8().await?;
        serving.await.expect("no panic")?;
        Ok(stream.get_ref().1.handshake_kind())
    }

    #[tokio::test]
    async fn clients_may_use_tls_1_2_and_nodes_may_not() {
        let tls = node_tls();
        let old = Arc::new(client(&tls, &[&TLS12]));
        connect(&tls, Application::Grpc, &old).await.expect("a client");
        connect(&tls, Application::Peer, &old).await.expect_err("another node");
    }

    #[tokio::test]
    async fn clients_that_connect_again_cannot_send_data_before_the_handshake_is_complete() {
        let tls = node_tls();
        let mut client = client(&tls, DEFAULT_VERSIONS);
        client.enable_early_data = true;
        let client = Arc::new(client);
        let first = connect(&tls, Application::Grpc, &client).await.expect("connected");
        assert_eq!(first, Some(HandshakeKind::Full));
        let name = ServerName::try_from(HOST).expect("a host name");
        let mut again = ClientConnection::new(Arc::clone(&client), name).expect("a valid configuration");
        assert!(again.early_data().is_none());
        let second = connect(&tls, Application::Grpc, &client).await.expect("connected");
        assert_eq!(second, Some(HandshakeKind::Resumed), "the test needs a session that the node remembers");
    }
}
