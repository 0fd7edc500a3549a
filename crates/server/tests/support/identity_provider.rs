//! An identity provider that serves its metadata and keys over HTTPS, and issues tokens. Like some real ones, it
//! refuses requests without a user agent, and has moved its keys to another address.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_server::OidcConfig;
use highwater_tls::{Application, Authority, NodeTls, PemSource, PlainClients, TlsFiles};
use highwater_types::NodeId;
use parking_lot::Mutex;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const AUDIENCE: &str = "highwater";

pub(crate) struct IdentityProvider {
    address: SocketAddr,
    ca: PemSource,
    /// Published keys by id.
    keys: Arc<Mutex<BTreeMap<String, Ed25519KeyPair>>>,
}

impl IdentityProvider {
    /// Starts the provider's server, with one key.
    pub(crate) async fn start() -> Self {
        let authority = Authority::create("company").expect("an authority");
        let expires_at = SystemTime::now() + Duration::from_secs(60 * 60);
        let issued = authority.issue_for_node(NodeId(1), &["127.0.0.1".to_owned()], expires_at);
        let issued = issued.expect("a certificate");
        let ca = PemSource::Text(authority.certificate().to_owned());
        let (certificate, key) = (PemSource::Text(issued.certificate), PemSource::Text(issued.key));
        let tls = NodeTls::load(&TlsFiles { ca: ca.clone(), certificate, key }).expect("valid certificates");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let provider = Self { address: listener.local_addr().expect("an address"), ca, keys: Arc::default() };
        provider.publish_key("first");
        let (issuer, keys) = (provider.issuer(), Arc::clone(&provider.keys));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, tls.clone(), issuer.clone(), Arc::clone(&keys)));
            }
        });
        provider
    }

    pub(crate) fn config(&self) -> OidcConfig {
        OidcConfig {
            issuer: Some(self.issuer()),
            audience: Some(AUDIENCE.to_owned()),
            ca: Some(self.ca.clone()),
            ..Default::default()
        }
    }

    /// Creates and publishes a key.
    pub(crate) fn publish_key(&self, id: &str) {
        let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).expect("randomness");
        let key = Ed25519KeyPair::from_pkcs8(key.as_ref()).expect("a key");
        self.keys.lock().insert(id.to_owned(), key);
    }

    /// Issues a token with the given lifetime.
    pub(crate) fn token(&self, key: &str, user: &str, valid_for: Duration) -> String {
        self.token_until(key, user, SystemTime::now() + valid_for)
    }

    pub(crate) fn token_until(&self, key: &str, user: &str, expires_at: SystemTime) -> String {
        let header = json!({ "alg": "EdDSA", "kid": key });
        let expires_at = expires_at.duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
        let claims = json!({ "iss": self.issuer(), "aud": AUDIENCE, "sub": user, "exp": expires_at });
        let [header, claims] = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.keys.lock()[key].sign(signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    fn issuer(&self) -> String {
        format!("https://{}", self.address)
    }
}

/// Responds to one request.
async fn answer(
    stream: TcpStream,
    tls: NodeTls,
    issuer: String,
    keys: Arc<Mutex<BTreeMap<String, Ed25519KeyPair>>>,
) {
    let mut stream = BufReader::new(tls.accept(stream, None, Application::Http, PlainClients::Refused));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        match stream.read_line(&mut head).await {
            Ok(1..) => {}
            _ => return,
        }
    }
    let document = if head.starts_with("GET /.well-known/openid-configuration ") {
        json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/keys") })
    } else {
        let keys = keys.lock();
        let published = keys.iter().map(|(id, key)| {
            let x = URL_SAFE_NO_PAD.encode(key.public_key());
            json!({ "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "kid": id, "x": x })
        });
        json!({ "keys": published.collect::<Vec<_>>() })
    }
    .to_string();
    let status = match head.to_lowercase().contains("\r\nuser-agent: ") {
        false => "403 Forbidden",
        true if head.starts_with("GET /keys ") => "302 Found\r\nlocation: /moved-keys",
        true => "200 OK",
    };
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", document.len());
    // Ignore errors, because the node may have closed the connection.
    let _ = stream.write_all(format!("{head}{document}").as_bytes()).await;
    let _ = stream.shutdown().await;
}
