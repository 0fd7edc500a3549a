//! Connects to other nodes while a running cluster is switching to TLS, when some nodes do not use it yet.

use std::io;

use highwater_types::address::host_of;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::node::{Application, NodeTls};
use crate::server_stream::PlainClients;

/// A connection to another node.
pub enum NodeConnection {
    /// A connection with TLS.
    Encrypted(Box<TlsStream<TcpStream>>),
    /// A connection without TLS.
    Plain(TcpStream),
}

impl NodeTls {
    /// Connects to the node at `address` ("host:port"). If the node accepts connections but does not use TLS, and
    /// `plain` is [`PlainClients::Allowed`], returns a connection without TLS.
    ///
    /// # Errors
    /// Returns an error if the node cannot be reached, or if its TLS handshake fails and `plain` is
    /// [`PlainClients::Refused`].
    pub async fn dial(
        &self,
        address: &str,
        application: Application,
        plain: PlainClients,
    ) -> io::Result<NodeConnection> {
        let host = host_of(address);
        match self.connect(open(address).await?, host, application).await {
            Ok(stream) => return Ok(NodeConnection::Encrypted(Box::new(stream))),
            Err(error) if plain == PlainClients::Refused => return Err(error),
            Err(error) => tracing::debug!(address, %error, "the TLS handshake with a node failed"),
        }
        // One failure proves nothing, because a node that starts or stops also closes connections. Open the fallback
        // before the second handshake. Opened afterwards, it could reach a node that has just restarted with TLS, and
        // would stay unencrypted until it ends.
        let fallback = open(address).await?;
        match self.connect(open(address).await?, host, application).await {
            Ok(stream) => Ok(NodeConnection::Encrypted(Box::new(stream))),
            Err(error) => {
                tracing::debug!(address, %error, "connecting to a node without TLS");
                Ok(NodeConnection::Plain(fallback))
            }
        }
    }
}

/// Opens a TCP connection to "host:port".
pub(crate) async fn open(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use highwater_types::NodeId;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;

    use super::*;
    use crate::{Authority, PemSource, TlsFiles};

    /// Returns the TLS of a node on this machine.
    fn node_tls() -> NodeTls {
        let authority = Authority::create("test").expect("an authority");
        let expires_at = SystemTime::now() + Duration::from_secs(3600);
        let issued = authority.issue_for_node(NodeId(1), &["127.0.0.1".to_owned()], expires_at);
        let issued = issued.expect("a certificate");
        let files = TlsFiles {
            ca: PemSource::Text(authority.certificate().to_owned()),
            certificate: PemSource::Text(issued.certificate),
            key: PemSource::Text(issued.key),
        };
        NodeTls::load(&files).expect("valid certificates")
    }

    /// Plays a process without TLS, which closes each connection after its first byte. Ends once `is_last` says so.
    async fn close_after_first_byte(listener: &TcpListener, mut is_last: impl FnMut(u8) -> bool) {
        let mut connections: JoinSet<u8> = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(byte) = connections.join_next() => if is_last(byte.expect("no panic")) { return },
                accepted = listener.accept() => {
                    let (mut io, _) = accepted.expect("a connection");
                    connections.spawn(async move { io.read_u8().await.expect("a byte") });
                }
            }
        }
    }

    #[tokio::test]
    async fn a_restarting_node_gets_a_connection_with_tls() {
        let tls = node_tls();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let node = tls.clone();
        let node = tokio::spawn(async move {
            // The old process accepts the connection and exits.
            drop(listener.accept().await.expect("a connection"));
            let (mut fallback, _) = listener.accept().await.expect("a connection");
            let (io, client) = listener.accept().await.expect("a connection");
            let mut io = node.accept(io, Some(client), Application::Peer, PlainClients::Allowed);
            let byte = io.read_u8().await.expect("a byte");
            fallback.read_u8().await.expect_err("it is closed unused");
            byte
        });
        let dialed = tls.dial(&address, Application::Peer, PlainClients::Allowed).await.expect("it listens");
        let NodeConnection::Encrypted(mut io) = dialed else { panic!("the connection has no TLS") };
        io.write_all(&[7]).await.expect("sent");
        io.flush().await.expect("sent");
        assert_eq!(node.await.expect("no panic"), 7);
    }

    #[tokio::test]
    async fn a_node_that_gets_tls_right_after_the_failed_handshakes_gets_no_connection_without_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        tokio::spawn(async move {
            // The old process refuses two handshakes and exits, which closes all its connections.
            let mut refused = 0;
            close_after_first_byte(&listener, |_| {
                refused += 1;
                refused == 2
            })
            .await;
            let (mut io, _) = listener.accept().await.expect("a connection");
            io.write_u8(7).await.expect("sent");
        });
        let dialed = node_tls().dial(&address, Application::Peer, PlainClients::Allowed).await;
        let Ok(NodeConnection::Plain(mut io)) = dialed else { panic!("the old process has no TLS") };
        io.read_u8().await.expect_err("the connection has ended with the old process");
    }

    #[tokio::test]
    async fn a_node_without_tls_is_reached_only_if_that_is_allowed() {
        let tls = node_tls();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let node = tokio::spawn(async move { close_after_first_byte(&listener, |byte| byte == 7).await });
        assert!(tls.dial(&address, Application::Peer, PlainClients::Refused).await.is_err());
        let dialed = tls.dial(&address, Application::Peer, PlainClients::Allowed).await.expect("it listens");
        let NodeConnection::Plain(mut io) = dialed else { panic!("the node has no TLS") };
        io.write_all(&[7]).await.expect("sent");
        node.await.expect("the byte arrived without TLS");
    }
}
