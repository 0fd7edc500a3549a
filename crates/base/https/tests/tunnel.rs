//! Downloads over TLS through a proxy's `CONNECT` tunnel.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use highwater_https::{HttpsClient, HttpsError, Proxies, download};
use highwater_tls::{
    Application, Authority, NodeTls, PemSource, PlainClients, ServerStream, TlsFiles, WebTrust,
};
use highwater_types::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_secs(30);
const LOOPBACK: &str = "127.0.0.1";
/// `user:p@ss` in Base64.
const LOGIN: &str = "dXNlcjpwQHNz";

#[tokio::test]
async fn the_proxy_gets_the_login_and_only_the_server_gets_the_request() {
    let authority = Authority::create("trusted").unwrap();
    for scheme in ["http", "https"] {
        let mut server = Mock::start(&authority, LOOPBACK, Role::Server).await;
        let mut proxy = Mock::start(&authority, LOOPBACK, Role::ProxyTo(server.address)).await;
        assert_eq!(fetch(&authority, scheme, &proxy, &server).await.unwrap(), b"{}");

        let head = proxy.head.try_recv().unwrap();
        assert!(head.starts_with(&format!("CONNECT {} ", server.address)), "{head}");
        assert!(head.contains(LOGIN) && !head.contains("/keys"), "{head}");
        let head = server.head.try_recv().unwrap();
        assert!(head.starts_with("GET /keys ") && !head.contains(LOGIN), "{head}");
    }
}

#[tokio::test]
async fn a_server_with_a_wrong_certificate_gets_no_request_through_a_trusted_proxy() {
    let (authority, unknown) = (Authority::create("trusted").unwrap(), Authority::create("unknown").unwrap());
    for (issuer, name) in [(&unknown, LOOPBACK), (&authority, "other.test")] {
        let mut server = Mock::start(issuer, name, Role::Server).await;
        let mut proxy = Mock::start(&authority, LOOPBACK, Role::ProxyTo(server.address)).await;
        let error = fetch(&authority, "https", &proxy, &server).await.unwrap_err().to_string();
        assert!(error.contains("certificate") && error.contains(&proxy.address.to_string()), "{error}");
        assert!(proxy.head.try_recv().is_ok() && server.head.try_recv().is_err());
    }
}

async fn fetch(trusted: &Authority, scheme: &str, proxy: &Mock, server: &Mock) -> Result<Vec<u8>, HttpsError> {
    let trust = WebTrust::load(Some(&PemSource::new(trusted.certificate()))).expect("a certificate");
    let proxy = format!("{scheme}://user:p%40ss@{}", proxy.address);
    let proxies = Proxies::from_variables(|name| (name == "HTTPS_PROXY").then(|| proxy.clone()));
    let client = HttpsClient::new(trust, proxies);
    let address = format!("https://{}/keys", server.address);
    timeout(PATIENCE, download(&client, &address)).await.expect("the download ends")
}

#[derive(Clone, Copy)]
enum Role {
    Server,
    ProxyTo(SocketAddr),
}

/// Serves one connection.
struct Mock {
    address: SocketAddr,
    /// Of the request. It arrives before the client has its answer.
    head: oneshot::Receiver<String>,
}

impl Mock {
    async fn start(issuer: &Authority, certified_name: &str, role: Role) -> Self {
        let (node, expires_at) = (NodeId(1), SystemTime::now() + 10 * PATIENCE);
        let issued = issuer.issue_for_node(node, &[certified_name.to_owned()], expires_at).expect("a name");
        let files = TlsFiles {
            ca: PemSource::new(issuer.certificate()),
            certificate: PemSource::new(&issued.certificate),
            key: PemSource::new(&issued.key),
        };
        let tls = NodeTls::load(&files).expect("the certificate is valid");
        let plain = match role {
            Role::Server => PlainClients::Refused,
            Role::ProxyTo(_) => PlainClients::Allowed,
        };
        let listener = TcpListener::bind((LOOPBACK, 0)).await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let (sender, head) = oneshot::channel();
        tokio::spawn(async move {
            let (socket, client) = listener.accept().await?;
            let mut stream = tls.accept(socket, Some(client), Application::Http, plain);
            sender.send(read_head(&mut stream).await?).expect("the test still runs");
            answer(stream, role).await
        });
        Self { address, head }
    }
}

async fn answer(mut client: ServerStream<TcpStream>, role: Role) -> io::Result<()> {
    match role {
        Role::Server => {
            client.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").await?;
            client.shutdown().await
        }
        Role::ProxyTo(address) => {
            let mut server = TcpStream::connect(address).await?;
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            client.flush().await?;
            copy_bidirectional(&mut client, &mut server).await.map(drop)
        }
    }
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(char::from(stream.read_u8().await?));
    }
    Ok(head)
}
