//! One HTTP request on a connection of its own. It reads neither chunked nor compressed responses.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::soon;

/// A request to a node's HTTP listener. Sending it panics after [`PATIENCE`](crate::PATIENCE).
#[derive(Debug)]
pub struct HttpRequest {
    /// The method and the path.
    target: String,
    /// Header lines, each with its line break.
    headers: String,
    body: String,
}

/// The response to an [`HttpRequest`].
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code, such as 200.
    pub status: u16,
    /// All that follows the headers.
    pub body: String,
}

impl HttpRequest {
    /// Prepares a `GET` request.
    pub fn get(path: &str) -> Self {
        Self { target: format!("GET {path}"), headers: String::new(), body: String::new() }
    }

    /// Prepares a `POST` request.
    pub fn post(path: &str, body: &str) -> Self {
        Self::with_body(format!("POST {path}"), body)
    }

    /// Prepares a `PUT` request.
    pub fn put(path: &str, body: &str) -> Self {
        Self::with_body(format!("PUT {path}"), body)
    }

    fn with_body(target: String, body: &str) -> Self {
        let request = Self { target, headers: String::new(), body: body.to_owned() };
        request.header("content-length", &body.len().to_string())
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push_str(&format!("{name}: {value}\r\n"));
        self
    }

    /// Sends the request without TLS.
    ///
    /// # Errors
    /// Returns an error if the connection fails, or if the response is not HTTP.
    pub async fn send(self, address: SocketAddr) -> io::Result<HttpResponse> {
        let stream = TcpStream::connect(address).await?;
        self.send_over(stream, &address.to_string()).await
    }

    /// Like [`HttpRequest::send`], for a test without a runtime.
    ///
    /// # Errors
    /// See [`HttpRequest::send`].
    pub fn send_blocking(self, address: SocketAddr) -> io::Result<HttpResponse> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(self.send(address))
    }

    /// Sends the request for `host` over an open connection, such as one with TLS.
    ///
    /// # Errors
    /// See [`HttpRequest::send`].
    pub async fn send_over(
        self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        host: &str,
    ) -> io::Result<HttpResponse> {
        let Self { target, headers, body } = self;
        let head = format!("{target} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n{headers}\r\n");
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(body.as_bytes()).await?;
        stream.flush().await?;
        let mut response = String::new();
        soon("the node responds", stream.read_to_string(&mut response)).await?;
        parse(&response).ok_or_else(|| io::Error::other(format!("not an HTTP response: {response:?}")))
    }
}

fn parse(response: &str) -> Option<HttpResponse> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    Some(HttpResponse { status, body: body.to_owned() })
}
