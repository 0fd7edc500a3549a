//! Opens the connection that leads to a server: to itself, or to a proxy. TLS with the server runs on top of it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use http::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::proxies::Route;
use crate::{BoxError, Proxies};

#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub(crate) tcp: HttpConnector,
    pub(crate) to_proxy: HttpsConnector<HttpConnector>,
    pub(crate) proxies: Arc<Proxies>,
}

impl Service<Uri> for Connector {
    type Response = Link;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Link, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.to_proxy.poll_ready(context)
    }

    fn call(&mut self, server: Uri) -> Self::Future {
        match self.proxies.route(&server) {
            Route::Direct => {
                let opened = self.tcp.call(server);
                Box::pin(async move {
                    Ok(Link { stream: MaybeHttpsStream::Http(opened.await?), is_forwarded: false })
                })
            }
            Route::Forward(proxy) => {
                let opened = self.to_proxy.call(proxy.address.clone());
                Box::pin(async move { Ok(Link { stream: opened.await?, is_forwarded: true }) })
            }
            Route::Tunnel(proxy) => {
                let mut tunnel = Tunnel::new(proxy.address.clone(), self.to_proxy.clone());
                if let Some(login) = &proxy.login {
                    tunnel = tunnel.with_auth(login.clone());
                }
                let opened = tunnel.call(server);
                Box::pin(async move { Ok(Link { stream: opened.await?, is_forwarded: false }) })
            }
        }
    }
}

pub(crate) struct Link {
    stream: MaybeHttpsStream<TokioIo<TcpStream>>,
    /// A proxy that forwards requests needs the whole address in each, not only the path.
    is_forwarded: bool,
}

impl Connection for Link {
    fn connected(&self) -> Connected {
        self.stream.connected().proxy(self.is_forwarded)
    }
}

impl Read for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl Write for Link {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    // Without vectored writes, hyper copies each body into its own buffer.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
