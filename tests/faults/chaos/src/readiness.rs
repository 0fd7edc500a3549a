//! Asks the nodes whether they are ready. In a run with TLS, the requests are encrypted, but need no login.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use highwater_crash::TestError;
use highwater_harness::HttpRequest;
use highwater_tls::{ClientTls, PemSource};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Queries the HTTP listeners of the nodes.
pub struct ReadinessProbe {
    /// `None` in a run without TLS.
    tls: Option<ClientTls>,
}

impl ReadinessProbe {
    /// Creates a probe for nodes without TLS.
    pub fn without_tls() -> Self {
        Self { tls: None }
    }

    /// Creates a probe for nodes with TLS. `ca` is the file with the cluster's CA certificate.
    ///
    /// # Errors
    /// Returns an error if the certificate cannot be used.
    pub fn with_tls(ca: &Path) -> Result<Self, TestError> {
        let tls = ClientTls::new(&PemSource::File(ca.to_owned()), None, b"http/1.1");
        Ok(Self { tls: Some(tls.map_err(|error| TestError::Broken(error.to_string()))?) })
    }

    /// Returns whether a node reports that it is ready.
    pub async fn is_ready(&self, node: SocketAddr) -> bool {
        match &self.tls {
            Some(tls) => matches!(timeout(ANSWER_TIMEOUT, ask(tls, node)).await, Ok(Ok(true))),
            None => spawn_blocking(move || highwater_launcher::is_ready(node)).await.unwrap_or(false),
        }
    }
}

async fn ask(tls: &ClientTls, node: SocketAddr) -> io::Result<bool> {
    let host = node.ip().to_string();
    let stream = tls.connect(TcpStream::connect(node).await?, &host).await?;
    Ok(HttpRequest::get("/readyz").send_over(stream, &host).await?.status == 200)
}
