//! Decides when a connection is closed because its client does not answer pings.
//!
//! A busy process, such as Node.js during synchronous work, is as silent as a machine that has vanished. But its kernel
//! still acknowledges TCP segments. A client whose kernel does so may be silent for [`FROZEN_AFTER`]. Any other
//! connection is closed after 15 seconds, also one from a node, and one without a TCP socket, as in the simulation.
//!
//! `TCP_USER_TIMEOUT` cannot decide this: it also closes the connection of a live client whose receive buffer is full.

use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use highwater_system::os;
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// Silence after which the protocol must ping the client.
pub const PING_AFTER: Duration = Duration::from_secs(10);
/// Silence after which a process counts as frozen. It equals the default lease of `Poll` and `Take`.
pub const FROZEN_AFTER: Duration = Duration::from_secs(300);

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks that a ping may stay unanswered. They are counted instead of time, so that a pause of this process is not
/// blamed on its clients.
const PING_CHECKS: u32 = 5;
/// Just below 15 seconds, because the last acknowledgement can arrive a moment after the client's last bytes.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(14);

/// Measures the silence on one connection.
pub(crate) struct SilenceWatch {
    heard_at: Instant,
    silent_checks: u32,
    timer: Pin<Box<Sleep>>,
}

impl SilenceWatch {
    pub(crate) fn start(socket: Option<&TcpStream>) -> Self {
        if let Some(Err(error)) = socket.map(enable_keepalive) {
            tracing::debug!(%error, "cannot enable TCP keepalive");
        }
        Self { heard_at: Instant::now(), silent_checks: 0, timer: Box::pin(sleep(PING_AFTER)) }
    }

    /// Notes that bytes have arrived.
    pub(crate) fn heard(&mut self) {
        (self.heard_at, self.silent_checks) = (Instant::now(), 0);
    }

    /// Completes when the connection must be closed. `is_only_busy` is asked while a ping is overdue.
    pub(crate) fn poll_gone(
        &mut self,
        context: &mut Context<'_>,
        mut is_only_busy: impl FnMut() -> bool,
    ) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let silence = self.heard_at.elapsed();
            if silence < PING_AFTER {
                self.timer.as_mut().reset(self.heard_at + PING_AFTER);
                continue;
            }
            if self.silent_checks >= PING_CHECKS && (silence >= FROZEN_AFTER || !is_only_busy()) {
                return Poll::Ready(());
            }
            self.silent_checks += 1;
            self.timer.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
    }
}

/// Only one ping is sent at a time. If the machine vanishes after it has acknowledged that, only these probes show it.
fn enable_keepalive(socket: &TcpStream) -> io::Result<()> {
    os::enable_keepalive(socket.as_fd(), PING_AFTER, CHECK_INTERVAL, PING_CHECKS)
}

/// Returns whether the kernel at the other end still answers.
pub(crate) fn machine_answers(socket: &TcpStream) -> bool {
    os::unacknowledged_for(socket.as_fd()).is_some_and(|silence| silence < UNACKNOWLEDGED_MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::net::TcpListener;
    use tokio::sync::Semaphore;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::connection::{ClientStream, Connection, Entrance};

    /// Lets a client answer some pings. Returns for how many seconds it may then be silent.
    async fn patience<IO: ClientStream>((near, mut far): (IO, IO), entrance: Entrance) -> u64 {
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a free slot");
        let mut connection =
            Connection::new(near, slot, CancellationToken::new()).entered_by(entrance).pinged();
        far.write_all(&[0; 8]).await.expect("connected");
        for _ in 0..8 {
            sleep(PING_AFTER + CHECK_INTERVAL).await;
            connection.read_u8().await.expect("connected");
        }
        let since = Instant::now();
        connection.read_u8().await.expect_err("closed");
        since.elapsed().as_secs()
    }

    async fn sockets() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let far = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
        (listener.accept().await.expect("accepted").0, far)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_whose_kernel_answers_may_be_silent_for_five_minutes() {
        assert_eq!(patience(sockets().await, Entrance::Clients).await, 300);
        assert_eq!(patience(sockets().await, Entrance::Nodes).await, 15);
        assert_eq!(patience(duplex(64), Entrance::Clients).await, 15);
    }
}
