//! Sends one request to a node, on a connection of its own, and never through a proxy.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_tls::ClientTls;
use highwater_types::address::host_of;
use http::header::{AUTHORIZATION, CONNECTION, HOST};
use http::{Request, StatusCode};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::download::read_body;
use crate::error::root_cause;

/// A GET request.
#[derive(Clone, Copy)]
pub struct DirectGet<'a> {
    /// `host:port`.
    pub address: &'a str,
    /// Begins with a slash.
    pub path: &'a str,
    /// `None` for plain HTTP.
    pub tls: Option<&'a ClientTls>,
    /// A user and its password.
    pub login: Option<(&'a str, &'a str)>,
    /// A longer body is an error.
    pub bytes_max: usize,
}

impl DirectGet<'_> {
    /// Returns the status and the body. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if there is no whole response.
    pub async fn send(self) -> io::Result<(StatusCode, String)> {
        let socket = TcpStream::connect(self.address).await?;
        match self.tls {
            Some(tls) => self.exchange(tls.connect(socket, host_of(self.address)).await?).await,
            None => self.exchange(socket).await,
        }
    }

    async fn exchange(self, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<(StatusCode, String)> {
        let mut request = Request::get(self.path).header(HOST, self.address).header(CONNECTION, "close");
        if let Some((user, password)) = self.login {
            request = request
                .header(AUTHORIZATION, format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))));
        }
        let request = request.body(String::new()).map_err(io::Error::other)?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let answer = async move {
            let no_response =
                |error| io::Error::other(format!("it has sent no HTTP response: {}", root_cause(&error)));
            let response = sender.send_request(request).await.map_err(no_response)?;
            let status = response.status();
            let body = read_body(response.into_body(), self.bytes_max).await.map_err(io::Error::other)?;
            Ok((status, String::from_utf8_lossy(&body).into_owned()))
        };
        // The answer reports a failure of the connection too.
        tokio::join!(answer, connection).0
    }
}
