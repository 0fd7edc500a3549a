//! A byte stream from a peer, together with the node that the peer's certificate identifies.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use highwater_types::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::dialer::PeerStream;

/// A byte stream whose peer may have proven its identity with a certificate.
#[derive(Debug)]
pub struct CertifiedStream<IO> {
    /// The byte stream.
    pub io: IO,
    /// Node that the peer's certificate identifies. `None` if the peer is trusted without a certificate.
    pub node: Option<NodeId>,
    /// Whether the certified node is known not to belong to the cluster.
    pub is_outsider: bool,
}

impl<IO: AsyncRead + AsyncWrite + Unpin + Send + 'static> PeerStream for CertifiedStream<IO> {
    fn certified_node(&self) -> Option<NodeId> {
        self.node
    }

    fn is_outsider(&self) -> bool {
        self.is_outsider
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for CertifiedStream<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for CertifiedStream<IO> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
