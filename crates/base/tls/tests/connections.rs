//! Tests connections between clients and nodes with valid, wrong and missing certificates.

#![allow(clippy::unwrap_used)]

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use highwater_harness::eventually_some;
use highwater_tls::{
    Application, Authority, CertificateOwner, ClientTls, CredentialsError, NodeTls, PemSource, PlainClients,
    Reloaded, TlsFiles,
};
use highwater_types::NodeId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

const HOST: &str = "node-1.example.com";
const HOUR: Duration = Duration::from_secs(60 * 60);

fn text(text: &str) -> PemSource {
    PemSource::Text(text.to_owned())
}

fn node_files(authority: &Authority, node: u64) -> TlsFiles {
    node_files_until(authority, node, SystemTime::now() + HOUR)
}

fn node_files_until(authority: &Authority, node: u64, expires_at: SystemTime) -> TlsFiles {
    let issued = authority.issue_for_node(NodeId(node), &[HOST.to_owned()], expires_at).unwrap();
    TlsFiles {
        ca: text(authority.certificate()),
        certificate: text(&issued.certificate),
        key: text(&issued.key),
    }
}

fn user(authority: &Authority, name: &str) -> ClientTls {
    let issued = authority.issue_for_user(name, SystemTime::now() + HOUR).unwrap();
    let identity = Some((&text(&issued.certificate), &text(&issued.key)));
    ClientTls::new(&text(authority.certificate()), identity, b"h2").unwrap()
}

/// Serves one connection: returns the first four bytes and the owner of the client's certificate.
async fn serve(
    tls: NodeTls,
    io: DuplexStream,
    application: Application,
    plain: PlainClients,
) -> io::Result<([u8; 4], Option<CertificateOwner>)> {
    serve_from(None, tls, io, application, plain).await
}

/// Like [`serve`], but for a client at the given address.
async fn serve_from(
    address: Option<SocketAddr>,
    tls: NodeTls,
    io: DuplexStream,
    application: Application,
    plain: PlainClients,
) -> io::Result<([u8; 4], Option<CertificateOwner>)> {
    let mut stream = tls.accept(io, address, application, plain);
    poll_fn(|context| stream.poll_open(context)).await?;
    let mut bytes = [0; 4];
    stream.read_exact(&mut bytes).await?;
    stream.write_all(b"pong").await?;
    stream.flush().await?;
    Ok((bytes, stream.owner().certified().cloned()))
}

#[tokio::test]
async fn a_connection_names_the_owner_of_the_clients_certificate() {
    let authority = Authority::create("test").unwrap();
    let tls = NodeTls::load(&node_files(&authority, 1)).unwrap();
    let (near, far) = duplex(1 << 16);
    let serving = tokio::spawn(serve(tls, far, Application::Grpc, PlainClients::Refused));
    let mut stream = user(&authority, "billing").connect(near, HOST).await.unwrap();
    stream.write_all(b"ping").await.unwrap();
    let mut answer = [0; 4];
    stream.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"pong");
    let (received, owner) = serving.await.unwrap().unwrap();
    assert_eq!((&received, owner), (b"ping", Some(CertificateOwner::User("billing".to_owned()))));
}

#[tokio::test]
async fn nodes_name_each_other_and_a_client_without_a_certificate_gets_no_peer_connection() {
    let authority = Authority::create("test").unwrap();
    let [one, two] = [1, 2].map(|node| NodeTls::load(&node_files(&authority, node)).unwrap());
    let (near, far) = duplex(1 << 16);
    let serving = tokio::spawn(serve(two.clone(), far, Application::Peer, PlainClients::Refused));
    let mut stream = one.connect(near, HOST, Application::Peer).await.unwrap();
    let server = CertificateOwner::of(&stream.get_ref().1.peer_certificates().unwrap()[0]);
    assert_eq!(server, Some(CertificateOwner::Node(NodeId(2))));
    stream.write_all(b"ping").await.unwrap();
    assert_eq!(serving.await.unwrap().unwrap().1, Some(CertificateOwner::Node(NodeId(1))));

    let (near, far) = duplex(1 << 16);
    let serving = tokio::spawn(serve(two, far, Application::Peer, PlainClients::Refused));
    let stranger = ClientTls::new(&text(authority.certificate()), None, b"highwater-peer").unwrap();
    let _connected = stranger.connect(near, HOST).await;
    serving.await.unwrap().expect_err("no certificate");
}

#[tokio::test]
async fn a_server_of_another_authority_or_host_is_refused_with_the_reason() {
    let (authority, other) = (Authority::create("test").unwrap(), Authority::create("other").unwrap());
    let tls = NodeTls::load(&node_files(&authority, 1)).unwrap();
    for (client, host, reason) in [
        (user(&other, "billing"), HOST, "an authority that is not known"),
        (user(&authority, "billing"), "elsewhere.example.com", "not valid for 'elsewhere.example.com'"),
    ] {
        let (near, far) = duplex(1 << 16);
        let serving = tokio::spawn(serve(tls.clone(), far, Application::Grpc, PlainClients::Refused));
        let error = client.connect(near, host).await.expect_err(host);
        assert!(error.to_string().contains(reason), "{error}");
        serving.await.unwrap().expect_err("the client went away");
    }
}

#[tokio::test]
async fn a_client_without_tls_is_served_only_if_that_is_allowed() {
    let authority = Authority::create("test").unwrap();
    let tls = NodeTls::load(&node_files(&authority, 1)).unwrap();
    let (remote, local) = ("192.0.2.1:5000", "[::ffff:127.0.0.1]:5000");
    for (plain, address, is_served) in [
        (PlainClients::Allowed, remote, true),
        (PlainClients::Refused, local, false),
        (PlainClients::Local, local, true),
        (PlainClients::Local, remote, false),
    ] {
        let (mut near, far) = duplex(1 << 16);
        let address = Some(address.parse().unwrap());
        let serving = tokio::spawn(serve_from(address, tls.clone(), far, Application::Http, plain));
        near.write_all(b"ping").await.unwrap();
        match serving.await.unwrap() {
            Ok((bytes, None)) if is_served => assert_eq!(&bytes, b"ping"),
            Err(error) if !is_served => assert!(error.to_string().contains("does not use TLS"), "{error}"),
            served => panic!("{plain:?} from {address:?}: {served:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_is_disconnected() {
    let authority = Authority::create("test").unwrap();
    let tls = NodeTls::load(&node_files(&authority, 1)).unwrap();
    let (_near, far) = duplex(1 << 16);
    let serving = serve(tls, far, Application::Grpc, PlainClients::Refused);
    let served = tokio::time::timeout(Duration::from_secs(60), serving).await.expect("before the timeout");
    assert_eq!(served.unwrap_err().kind(), io::ErrorKind::TimedOut);
}

#[test]
fn credentials_that_do_not_fit_together_are_refused_with_the_reason() {
    let (authority, other) = (Authority::create("test").unwrap(), Authority::create("other").unwrap());
    let files = node_files(&authority, 1);
    let load = |files: TlsFiles| NodeTls::load(&files).expect_err("they do not fit");
    let error = load(TlsFiles { key: node_files(&authority, 1).key, ..files.clone() });
    assert!(matches!(error, CredentialsError::OtherKey { .. }), "{error}");
    let error = load(TlsFiles { ca: text(other.certificate()), ..files.clone() });
    assert!(matches!(error, CredentialsError::OtherAuthority { .. }), "{error}");
    let error = load(TlsFiles { key: files.certificate.clone(), ..files.clone() });
    assert!(matches!(error, CredentialsError::Missing { .. }), "{error}");
    let error = load(TlsFiles { ca: PemSource::new("/nowhere/ca.pem"), ..files });
    assert!(error.to_string().contains("/nowhere/ca.pem"), "{error}");
    let error = load(node_files_until(&authority, 1, SystemTime::now() - HOUR));
    assert!(matches!(error, CredentialsError::Expired { .. }), "{error}");
}

#[test]
fn new_files_replace_the_old_ones_only_if_they_verify() {
    let authority = Authority::create("test").unwrap();
    let files = node_files(&authority, 1);
    let tls = NodeTls::load(&files).unwrap();
    assert_eq!(tls.reload(&files).unwrap(), Reloaded::Unchanged);
    let expires_at = tls.expires_at();
    tls.reload(&TlsFiles { key: node_files(&authority, 1).key, ..files }).expect_err("another key");
    assert_eq!(tls.expires_at(), expires_at);
    assert_eq!(
        tls.reload(&node_files_until(&authority, 1, SystemTime::now() + 2 * HOUR)).unwrap(),
        Reloaded::Replaced
    );
    assert!(tls.expires_at() > expires_at);
}

#[tokio::test]
async fn an_expired_certificate_is_replaced_without_a_restart() {
    const VALID_FOR: Duration = Duration::from_secs(3);
    let authority = Authority::create("test").unwrap();
    let tls = NodeTls::load(&node_files_until(&authority, 1, SystemTime::now() + VALID_FOR)).unwrap();
    let client = user(&authority, "billing");
    let connect = async || {
        let (near, far) = duplex(1 << 16);
        let serving = tokio::spawn(serve(tls.clone(), far, Application::Grpc, PlainClients::Refused));
        let connected = client.connect(near, HOST).await.map(drop);
        serving.abort();
        connected
    };
    let refused =
        eventually_some("the certificate has expired", async || connect().await.err()).await.to_string();
    assert!(refused.contains("its certificate has expired"), "{refused}");
    assert_eq!(tls.reload(&node_files(&authority, 1)).unwrap(), Reloaded::Replaced);
    connect().await.unwrap();
}

#[test]
fn an_authority_can_be_opened_again() {
    let created = Authority::create("test").unwrap();
    let opened = Authority::open(created.certificate(), &created.key()).unwrap();
    let files = TlsFiles { ca: text(created.certificate()), ..node_files(&opened, 3) };
    assert_eq!(NodeTls::load(&files).unwrap().owner(), CertificateOwner::Node(NodeId(3)));
}

#[test]
fn a_private_key_is_never_printed() {
    let authority = Authority::create("test").unwrap();
    let files = node_files(&authority, 1);
    let tls = NodeTls::load(&files).unwrap();
    let printed = format!("{files:?} {tls:?} {}", files.key);
    assert!(!printed.contains("PRIVATE") && !printed.contains("BEGIN"), "{printed}");
}
