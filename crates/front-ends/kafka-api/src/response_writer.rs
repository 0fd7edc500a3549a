//! Writes responses to a client without copying record batches. Each response is a list of slices for vectored
//! writes. Most of the slices are parts of mapped segments.

use std::io;

use highwater_gateway::OutboundBudget;
use highwater_kafka_wire::Frame;
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::disconnect_when_slow;
use highwater_listener::vectored_write::write_slices;
use tokio::io::AsyncWrite;

/// Maximum size of a response that does not count toward the outbound budget, in bytes.
const SMALL_BYTES: usize = 64 << 10;

/// Writes responses, and disconnects clients that do not receive them in time.
pub(crate) struct ResponseWriter<W> {
    io: W,
    budget: OutboundBudget,
    connection: ConnectionInfo,
}

impl<W: AsyncWrite + Unpin> ResponseWriter<W> {
    pub(crate) fn new(io: W, budget: OutboundBudget, connection: ConnectionInfo) -> Self {
        Self { io, budget, connection }
    }

    /// Writes a response.
    pub(crate) async fn write(&mut self, frame: Frame) -> io::Result<()> {
        let bytes = frame.size();
        if bytes <= SMALL_BYTES {
            return write_slices(&mut self.io, frame.0).await;
        }
        let _counted = self.budget.count(bytes);
        tokio::select! {
            biased;
            written = write_slices(&mut self.io, frame.0) => written,
            () = disconnect_when_slow(&self.budget, bytes, &self.connection) => {
                Err(io::ErrorKind::ConnectionAborted.into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use tokio::io::{AsyncReadExt as _, BufWriter, DuplexStream, duplex};
    use tokio::sync::Semaphore;
    use tokio::time::timeout;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use highwater_listener::connection::Connection;

    fn connection() -> Connection<DuplexStream> {
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a free slot");
        Connection::new(duplex(1).0, slot, CancellationToken::new())
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_receive_a_large_response_in_time_is_disconnected() {
        let connection = connection();
        let info = connection.info();
        let (near, _silent) = duplex(1024);
        let mut writer = ResponseWriter::new(near, OutboundBudget::new(1 << 20), info.clone());
        let response = Frame(vec![Bytes::from(vec![7; 2 * SMALL_BYTES])]);
        let error = writer.write(response).await.expect_err("nobody reads it");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        assert!(info.is_closed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_arrives_completely_although_the_connection_buffers_its_end() {
        let info = connection().info();
        let (near, mut client) = duplex(1024);
        let mut writer = ResponseWriter::new(BufWriter::new(near), OutboundBudget::new(0), info);
        writer.write(Frame(vec![Bytes::from_static(b"response")])).await.expect("written");
        let mut received = [0; 8];
        let arrived = timeout(Duration::from_secs(10), client.read_exact(&mut received)).await;
        arrived.expect("the client waits for the rest of the response").expect("connected");
        assert_eq!(&received, b"response");
    }
}
