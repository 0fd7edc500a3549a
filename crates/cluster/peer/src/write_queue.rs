//! Frames queued for a connection, combined into vectored writes.
//!
//! Frames are written in the order in which they were queued. The frames of dropped calls are skipped.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::pin::pin;
use std::sync::Weak;
use std::time::Duration;

use highwater_system::io_pace::{IoPace, first_bytes};
use highwater_types::limits::PEER_WRITE_BYTES;
use parking_lot::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::error::PeerError;
use crate::frame::{Correlation, Frame};

/// Maximum number of buffers per vectored write. The operating system's limit is 1024.
const WRITE_PIECES_MAX: usize = 512;

/// A queued frame.
pub(crate) struct QueuedFrame {
    pub(crate) frame: Frame,
    /// The call to which the frame belongs.
    pub(crate) correlation: Correlation,
    /// Reference to the call. Once the call has been dropped, the frame is skipped. `None` for a frame that is
    /// always written.
    pub(crate) wanted: Option<Weak<()>>,
    /// Notified when the frame has been written to the stream.
    pub(crate) written: Option<oneshot::Sender<()>>,
    /// Released when the frame has been written to the stream.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
}

impl QueuedFrame {
    /// Creates a queue entry for a frame that is always written.
    pub(crate) fn plain(frame: Frame) -> Self {
        Self { frame, correlation: Correlation::NONE, wanted: None, written: None, permit: None }
    }

    fn is_wanted(&self) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.strong_count() > 0)
    }
}

/// Frames waiting to be written to one connection.
#[derive(Default)]
pub(crate) struct WriteQueue {
    waiting: Mutex<Waiting>,
    ready: Notify,
}

#[derive(Default)]
struct Waiting {
    frames: VecDeque<QueuedFrame>,
    /// Total size of all unwritten frames, including those in the current write.
    bytes: usize,
}

impl WriteQueue {
    /// Queues a frame, even if the queue is full.
    pub(crate) fn push(&self, queued: QueuedFrame) {
        let mut waiting = self.waiting.lock();
        waiting.bytes += queued.frame.len();
        waiting.frames.push_back(queued);
        drop(waiting);
        self.ready.notify_one();
    }

    /// Queues a frame unless this would make the queue exceed `bytes_max`. An empty queue accepts a frame of
    /// any size. Returns true if the frame was queued.
    pub(crate) fn try_push(&self, queued: QueuedFrame, bytes_max: usize) -> bool {
        let mut waiting = self.waiting.lock();
        let bytes = waiting.bytes + queued.frame.len();
        if bytes > bytes_max && waiting.bytes > 0 {
            return false;
        }
        waiting.bytes = bytes;
        waiting.frames.push_back(queued);
        drop(waiting);
        self.ready.notify_one();
        true
    }

    /// Empties the queue and returns the calls to which the frames belonged. Must not run concurrently with
    /// [`WriteQueue::write_to`].
    pub(crate) fn clear(&self) -> Vec<Correlation> {
        let mut waiting = self.waiting.lock();
        waiting.bytes = 0;
        waiting.frames.drain(..).map(|queued| queued.correlation).collect()
    }

    /// Writes queued frames until a write fails. Writes a keep-alive frame whenever the queue has been empty
    /// for `keepalive`.
    pub(crate) async fn write_to<W: AsyncWrite + Unpin>(
        &self,
        io: &mut W,
        keepalive: Duration,
        stall: Duration,
    ) -> PeerError {
        // The timer moves only when it fires, because setting it for each write costs more.
        let mut written_at = Instant::now();
        let mut pace = IoPace::default();
        let mut timer = pin!(sleep_until(written_at + keepalive));
        loop {
            let Some(batch) = self.take() else {
                tokio::select! {
                    biased;
                    // The first frame wakes this task at once. The frames of other Raft groups should share its write.
                    () = self.ready.notified() => tokio::task::yield_now().await,
                    () = &mut timer => match written_at.elapsed() < keepalive {
                        true => timer.as_mut().reset(written_at + keepalive),
                        false => self.push(QueuedFrame::plain(Frame::keep_alive())),
                    },
                }
                continue;
            };
            if let Err(error) = write_batch(io, &batch, &mut pace, stall).await {
                return error;
            }
            written_at = Instant::now();
            let bytes: usize = batch.iter().map(|queued| queued.frame.len()).sum();
            self.waiting.lock().bytes -= bytes;
            for queued in batch {
                queued.written.map(|written| written.send(()));
                drop(queued.permit);
            }
        }
    }

    /// Removes the frames for the next write from the queue. Returns `None` if there are none.
    fn take(&self) -> Option<Vec<QueuedFrame>> {
        // Frames that were queued meanwhile have left a notification, which would cause a yield for nothing.
        pin!(self.ready.notified()).enable();
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut unwanted = Vec::new();
        let mut waiting = self.waiting.lock();
        while bytes < PEER_WRITE_BYTES
            && let Some(queued) = waiting.frames.pop_front()
        {
            if queued.is_wanted() {
                bytes += queued.frame.len();
                batch.push(queued);
            } else {
                waiting.bytes -= queued.frame.len();
                unwanted.push(queued);
            }
        }
        drop(waiting);
        // Free large payloads only after releasing the lock.
        drop(unwanted);
        (!batch.is_empty()).then_some(batch)
    }
}

async fn write_batch<W: AsyncWrite + Unpin>(
    io: &mut W,
    batch: &[QueuedFrame],
    pace: &mut IoPace,
    stall: Duration,
) -> Result<(), PeerError> {
    let pieces = batch.iter().flat_map(|queued| queued.frame.pieces());
    let mut slices: Vec<IoSlice<'_>> =
        pieces.filter(|piece| !piece.is_empty()).map(|piece| IoSlice::new(piece)).collect();
    let mut rest = slices.as_mut_slice();
    let stalled = |_| PeerError::Stalled { stalled_ms: stall.as_millis() };
    while !rest.is_empty() {
        let next = first_bytes(&rest[..rest.len().min(WRITE_PIECES_MAX)], pace.turn().await);
        let written = tokio::time::timeout(stall, io.write_vectored(&next)).await.map_err(stalled)??;
        if written == 0 {
            return Err(PeerError::Closed);
        }
        IoSlice::advance_slices(&mut rest, pace.count(written));
    }
    tokio::time::timeout(stall, io.flush()).await.map_err(stalled)??;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::pin::Pin;
    use std::sync::Arc;
    use std::task::{Context, Poll};

    use bytes::Bytes;

    use super::*;
    use crate::frame::FrameKind;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A stream that counts writes and accepts at most `at_most` bytes per write.
    struct Counting {
        writes: usize,
        bytes: Vec<u8>,
        at_most: usize,
    }

    impl AsyncWrite for Counting {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            let len = bytes.len().min(self.at_most);
            self.writes += 1;
            self.bytes.extend_from_slice(&bytes[..len]);
            Poll::Ready(Ok(len))
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            slices: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let mut room = self.at_most;
            self.writes += 1;
            for slice in slices {
                let len = slice.len().min(room);
                room -= len;
                self.bytes.extend_from_slice(&slice[..len]);
            }
            Poll::Ready(Ok(self.at_most - room))
        }

        fn is_write_vectored(&self) -> bool {
            true
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn frame(payload: &[Bytes]) -> Frame {
        Frame::new(FrameKind::Reply, Correlation(1), &(), payload.to_vec()).unwrap()
    }

    fn bytes_of(frames: &[Frame]) -> Vec<u8> {
        frames.iter().flat_map(Frame::pieces).flatten().copied().collect()
    }

    /// Writes all queued frames and returns the stream. Stops after half an hour of simulated time, before a
    /// keep-alive frame is due.
    async fn written(write_queue: &WriteQueue, at_most: usize) -> Counting {
        let mut io = Counting { writes: 0, bytes: Vec::new(), at_most };
        let idle = tokio::time::timeout(HOUR / 2, write_queue.write_to(&mut io, HOUR, HOUR)).await;
        assert!(idle.is_err(), "nothing failed");
        io
    }

    #[tokio::test(start_paused = true)]
    async fn all_queued_frames_are_written_in_one_write() {
        let write_queue = WriteQueue::default();
        let payload = [Bytes::from("one"), Bytes::new(), Bytes::from("two")];
        let frames: Vec<Frame> = (0..100).map(|_| frame(&payload)).collect();
        (0..100).for_each(|_| write_queue.push(QueuedFrame::plain(frame(&payload))));
        let io = written(&write_queue, usize::MAX).await;
        assert_eq!(io.bytes, bytes_of(&frames));
        assert_eq!(io.writes, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn the_frames_of_all_ready_tasks_share_one_write() {
        let write_queue = Arc::new(WriteQueue::default());
        let queue = Arc::clone(&write_queue);
        let writer = tokio::spawn(async move { written(&queue, usize::MAX).await });
        // The first frame makes the writer ready before the task with the second one.
        tokio::spawn(async move {
            write_queue.push(QueuedFrame::plain(frame(&[])));
            tokio::spawn(async move { write_queue.push(QueuedFrame::plain(frame(&[]))) });
        });
        let io = writer.await.unwrap();
        assert_eq!((io.writes, io.bytes), (1, bytes_of(&[frame(&[]), frame(&[])])));
    }

    #[tokio::test(start_paused = true)]
    async fn short_writes_lose_and_repeat_nothing() {
        let payload = [Bytes::from("a payload"), Bytes::from("and another")];
        let frames: Vec<Frame> = (0..5).map(|_| frame(&payload)).collect();
        for at_most in 1..80 {
            let write_queue = WriteQueue::default();
            (0..5).for_each(|_| write_queue.push(QueuedFrame::plain(frame(&payload))));
            assert_eq!(
                written(&write_queue, at_most).await.bytes,
                bytes_of(&frames),
                "{at_most} bytes a write"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_frame_of_a_dropped_call_is_not_written_and_frees_its_space() {
        let write_queue = WriteQueue::default();
        let interest = Arc::new(());
        let kept = frame(&[Bytes::from("kept")]);
        let room = 2 * frame(&[]).len() + 8;
        let queued = |frame, wanted| QueuedFrame { wanted, ..QueuedFrame::plain(frame) };
        let gone = queued(frame(&[Bytes::from("gone")]), Some(Arc::downgrade(&interest)));
        assert!(write_queue.try_push(gone, room));
        assert!(write_queue.try_push(queued(frame(&[Bytes::from("kept")]), None), room));
        assert!(!write_queue.try_push(queued(frame(&[]), None), room), "the room is taken");
        drop(interest);
        assert_eq!(written(&write_queue, usize::MAX).await.bytes, bytes_of(&[kept]));
        assert!(write_queue.try_push(queued(frame(&[Bytes::from("12345678")]), None), room), "and free again");
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_sends_keep_alives() {
        let write_queue = WriteQueue::default();
        let mut io = Counting { writes: 0, bytes: Vec::new(), at_most: usize::MAX };
        let second = Duration::from_secs(1);
        let writing = tokio::time::timeout(second * 7 / 2, write_queue.write_to(&mut io, second, HOUR)).await;
        assert!(writing.is_err());
        assert_eq!(io.bytes, bytes_of(&[Frame::keep_alive(), Frame::keep_alive(), Frame::keep_alive()]));
    }
}
