//! A connection's outgoing frames. All channels add their frames here, and one task writes them to the client.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_amqp_wire::{ChannelNumber, Content, FrameWriter, Method};
use highwater_gateway::{OutboundBudget, OutboundBytes};
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::disconnect_when_slow;
use highwater_listener::vectored_write::write_slices;
use parking_lot::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::timeout;

/// Size of the unwritten frames, in bytes, at which the outbox is full. Messages then have to wait.
const BYTES_MAX: usize = 1 << 20;
/// Frames count toward the outbound budget in steps of this size, so that small writes touch no shared counter.
const COUNTED_STEP_BYTES: usize = 64 << 10;
/// Smallest frame size limit that a client can negotiate, in bytes.
const FRAME_BYTES_MIN: u32 = 4096;
/// Heartbeat interval before the client has chosen one, and for clients that have disabled heartbeats.
const HEARTBEAT_DEFAULT: Duration = Duration::from_secs(3600);
/// Maximum time that a client may take to receive the frames of one write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Outgoing frames of one connection. Clones share them.
#[derive(Clone)]
pub(crate) struct Outbox(Arc<Shared>);

struct Shared {
    frames: Mutex<Frames>,
    /// Notified when frames are added, the heartbeat interval is set, or the outbox is closed.
    added: Notify,
    /// Notified when frames have been written.
    written: Notify,
    budget: OutboundBudget,
    connection: Option<ConnectionInfo>,
}

struct Frames {
    writer: FrameWriter,
    counted: Option<OutboundBytes>,
    /// Maximum time without a frame to the client.
    heartbeat: Duration,
    is_closed: bool,
}

impl Outbox {
    pub(crate) fn new(budget: OutboundBudget, connection: Option<ConnectionInfo>) -> Self {
        let writer = FrameWriter::new(FRAME_BYTES_MIN);
        let frames =
            Mutex::new(Frames { writer, counted: None, heartbeat: HEARTBEAT_DEFAULT, is_closed: false });
        Self(Arc::new(Shared { frames, added: Notify::new(), written: Notify::new(), budget, connection }))
    }

    /// Sets the maximum size of a frame. Must be called before the first message is added.
    pub(crate) fn set_frame_bytes_max(&self, frame_bytes_max: u32) {
        self.0.frames.lock().writer.set_frame_bytes_max(frame_bytes_max);
    }

    /// Sets the maximum time without a frame to the client.
    pub(crate) fn set_heartbeat(&self, interval: Duration) {
        self.0.frames.lock().heartbeat = interval;
        self.0.added.notify_one();
    }

    /// Adds a method without a message.
    pub(crate) fn method(&self, channel: ChannelNumber, method: impl Into<Method>) {
        self.add(|writer| writer.method(channel, method));
    }

    /// Adds a method with a message.
    pub(crate) fn message(&self, channel: ChannelNumber, method: impl Into<Method>, content: &Content) {
        self.add(|writer| writer.method_with_content(channel, method, content));
    }

    fn add(&self, write: impl FnOnce(&mut FrameWriter)) {
        let mut frames = self.0.frames.lock();
        write(&mut frames.writer);
        let bytes = frames.writer.size();
        if !frames.is_closed
            && bytes >= frames.counted.as_ref().map_or(0, OutboundBytes::bytes) + COUNTED_STEP_BYTES
        {
            frames.counted = Some(self.0.budget.count(bytes));
        }
        drop(frames);
        self.0.added.notify_one();
    }

    /// Waits until there is room for another message. Cancel-safe.
    pub(crate) async fn has_room(&self) {
        let has_room = || self.0.frames.lock().writer.size() < BYTES_MAX;
        while !has_room() {
            let mut written = std::pin::pin!(self.0.written.notified());
            written.as_mut().enable();
            // The frames may have been written before this call was registered.
            if has_room() {
                return;
            }
            written.await;
        }
    }

    /// Completes if the client is frozen while others need the memory. Otherwise, [`WRITE_TIMEOUT`] applies.
    async fn evicted(&self, bytes: usize) {
        self.0.budget.wanted_back().await;
        if let Some(connection) = &self.0.connection {
            disconnect_when_slow(&self.0.budget, bytes, connection).await;
        }
    }

    /// Ends [`Outbox::write_to`] once all frames are written.
    pub(crate) fn close(&self) {
        self.0.frames.lock().is_closed = true;
        self.0.added.notify_one();
    }

    /// Writes the frames until the outbox is closed. Sends a heartbeat whenever there was nothing to write for a
    /// heartbeat interval.
    pub(crate) async fn write_to(&self, mut io: impl AsyncWrite + Unpin) -> io::Result<()> {
        loop {
            let (bytes, chunks, _counted, heartbeat, is_closed) = {
                let mut frames = self.0.frames.lock();
                (
                    frames.writer.size(),
                    frames.writer.take(),
                    frames.counted.take(),
                    frames.heartbeat,
                    frames.is_closed,
                )
            };
            if !chunks.is_empty() {
                let written = tokio::select! {
                    biased;
                    written = timeout(WRITE_TIMEOUT, write_slices(&mut io, chunks)) => written.ok(),
                    () = self.evicted(bytes) => None,
                };
                if let Err(error) = written.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
                    // The channels may take a while to end, and other readers must not wait for that.
                    self.close();
                    self.0.frames.lock().counted = None;
                    return Err(error);
                }
                self.0.written.notify_waiters();
                continue;
            }
            if is_closed {
                return io.shutdown().await;
            }
            if timeout(heartbeat, self.0.added.notified()).await.is_err() {
                self.0.frames.lock().writer.heartbeat();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, duplex};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_client_gets_heartbeats_even_if_their_interval_is_set_while_the_writer_waits() {
        const INTERVAL: Duration = Duration::from_secs(5);
        const HEARTBEAT: [u8; 8] = [8, 0, 0, 0, 0, 0, 0, 0xce];
        let outbox = Outbox::new(OutboundBudget::new(BYTES_MAX), None);
        let (mut client, node) = duplex(64);
        let writer = outbox.clone();
        let writer = tokio::spawn(async move { writer.write_to(node).await });
        tokio::task::yield_now().await;
        let started = Instant::now();
        outbox.set_heartbeat(INTERVAL);
        for beats in 1..=3 {
            let mut frame = [0; HEARTBEAT.len()];
            client.read_exact(&mut frame).await.expect("a frame");
            assert_eq!((frame, started.elapsed().as_secs()), (HEARTBEAT, beats * INTERVAL.as_secs()));
        }
        outbox.close();
        writer.await.expect("no panic").expect("the client is there");
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_client_gives_up_an_exhausted_budget_before_its_write_times_out() {
        let budget = OutboundBudget::new(COUNTED_STEP_BYTES);
        let (outbox, (_client, node)) = (Outbox::new(budget.clone(), None), duplex(64));
        for _ in 0..COUNTED_STEP_BYTES {
            outbox.add(|writer| writer.heartbeat());
        }
        assert!(budget.is_exhausted());
        timeout(WRITE_TIMEOUT / 2, outbox.write_to(node)).await.expect("in time").expect_err("evicted");
        assert_eq!(budget.held_bytes(), 0);
    }
}
