//! Joins the HTTP/2 frames of a large response into few writes.
//!
//! Most clients accept frames of only 16 KiB, and the HTTP/2 library writes and flushes each one by itself. Every write
//! is a system call, and wakes the client.
//!
//! Invariant: a flush is put off only right after a full frame, and then wakes the connection's task. The library
//! flushes whenever that task runs, so no byte waits for a later response.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

/// A shorter write ends a response. A longer one is not worth the copy.
const JOINED_FRAME_BYTES: Range<usize> = (16 << 10)..(64 << 10);
/// A connection holds this much only while it sends a large response.
const WRITE_BYTES_MAX: usize = 128 << 10;

#[derive(Default)]
pub(super) struct WriteJoiner {
    frames: Vec<u8>,
    /// The part of `frames` that the stream has taken.
    written: usize,
    /// Whether the last thing that happened was a full frame.
    expects_more: bool,
}

impl WriteJoiner {
    /// Returns `None` if the caller should write the slices itself. All earlier ones are written by then.
    pub(super) fn poll_write(
        &mut self,
        io: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<Option<usize>>> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        self.expects_more = false;
        if self.frames.len() + bytes > WRITE_BYTES_MAX {
            ready!(self.poll_drain(io, context))?;
        }
        self.expects_more = JOINED_FRAME_BYTES.contains(&bytes);
        if !self.expects_more && self.frames.is_empty() {
            return Poll::Ready(Ok(None));
        }
        self.frames.reserve_exact(WRITE_BYTES_MAX - self.frames.len());
        slices.iter().for_each(|slice| self.frames.extend_from_slice(slice));
        Poll::Ready(Ok(Some(bytes)))
    }

    /// Returns true if a flush can wait until the task runs again.
    pub(super) fn puts_off_flush(&mut self, context: &Context<'_>) -> bool {
        let expects_more = std::mem::take(&mut self.expects_more);
        if expects_more {
            context.waker().wake_by_ref();
        }
        expects_more
    }

    /// Writes the joined frames.
    pub(super) fn poll_drain(
        &mut self,
        io: &mut (impl AsyncWrite + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.written < self.frames.len() {
            match ready!(Pin::new(&mut *io).poll_write(context, &self.frames[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        *self = Self::default();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::sync::Semaphore;
    use tokio_util::sync::CancellationToken;

    use crate::connection::Connection;

    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    const FRAME_BYTES: usize = (16 << 10) + 9;

    #[tokio::test(start_paused = true)]
    async fn full_frames_wait_for_the_next_flush_and_arrive_in_order_through_a_narrow_stream() {
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let (near, mut far) = tokio::io::duplex(50_000);
        let mut connection = Connection::new(near, slot, CancellationToken::new());
        far.write_all(PREFACE).await.unwrap();
        connection.read_exact(&mut [0; PREFACE.len()]).await.unwrap();

        let mut frame = vec![7; FRAME_BYTES];
        connection.write_all(&frame).await.unwrap();
        connection.flush().await.unwrap();
        assert!(far.read_u8().now_or_never().is_none());
        connection.flush().await.unwrap();
        far.read_exact(&mut frame).await.unwrap();

        let sizes =
            [[FRAME_BYTES; 20], [9, FRAME_BYTES, 300_000, FRAME_BYTES].repeat(5).try_into().unwrap()].concat();
        let frames: Vec<_> = sizes.into_iter().zip(0..).map(|(size, byte)| vec![byte; size]).collect();
        let write = async {
            for frame in &frames {
                connection.write_all(frame).await.unwrap();
                connection.flush().await.unwrap();
            }
            connection.shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        tokio::join!(write, far.read_to_end(&mut received)).1.unwrap();
        assert!(received == frames.concat());
    }
}
