//! Closes the connections of strangers, so that they do not occupy a listener's slots. A stranger is a client that has
//! not logged in yet or, if it needs no login, has not sent a request yet.
//!
//! If a new client finds no free slot, the oldest stranger's connection is closed immediately. A flood of silent
//! connections therefore cannot lock out clients that log in promptly. Even if there are free slots, a stranger cannot
//! stay longer than `deadline`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use highwater_gateway::access::Login;
use parking_lot::Mutex;

use crate::connection::{ClientStream, Connection, ConnectionInfo};

/// Time limit for logging in.
const LOGIN_DEADLINE: Duration = Duration::from_secs(10);
/// Time limit for the first request on a node without logins. Long, because some clients connect in advance. Kafka closes
/// idle connections after the same time.
const FIRST_REQUEST_DEADLINE: Duration = Duration::from_secs(10 * 60);

/// A listener's connections whose clients might be strangers. Clones share the same list.
#[derive(Debug, Clone, Default)]
pub struct Strangers(Arc<Mutex<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    next: u64,
    /// Connections by number, oldest first.
    connections: BTreeMap<u64, ConnectionInfo>,
}

impl Strangers {
    /// Closes the oldest stranger's connection. Returns `false` if there is none.
    pub(crate) fn close_oldest(&self) -> bool {
        let mut waiting = self.0.lock();
        while let Some((_, connection)) = waiting.connections.pop_first() {
            if !connection.is_known() && !connection.is_closed() {
                connection.disconnect();
                return true;
            }
        }
        false
    }

    /// Adds a connection, and returns its number.
    fn add(&self, connection: ConnectionInfo) -> u64 {
        let mut waiting = self.0.lock();
        let number = waiting.next;
        waiting.next += 1;
        waiting.connections.insert(number, connection);
        number
    }

    /// Closes a connection if its client is still a stranger at the deadline.
    async fn watch(self, number: u64, connection: ConnectionInfo, deadline: Duration) {
        tokio::select! {
            () = connection.closed() => {}
            () = tokio::time::sleep(deadline) => {
                if !connection.is_known() {
                    tracing::debug!(peer = ?connection.peer, ?deadline, "closing a connection whose client did not log in or send a request");
                    connection.disconnect();
                }
            }
        }
        self.0.lock().connections.remove(&number);
    }
}

/// Returns how long a client can stay a stranger.
fn deadline(login: Login) -> Duration {
    match login {
        Login::Required => LOGIN_DEADLINE,
        Login::NotRequired => FIRST_REQUEST_DEADLINE,
    }
}

/// Adds each accepted connection to `strangers`, and closes it if its client is still a stranger at the deadline.
pub fn closing_strangers<IO: ClientStream>(
    incoming: impl Stream<Item = io::Result<Connection<IO>>> + Send,
    login: Login,
    strangers: Strangers,
) -> impl Stream<Item = io::Result<Connection<IO>>> + Send {
    incoming.inspect(move |accepted| {
        if let Ok(connection) = accepted {
            let number = strangers.add(connection.info());
            tokio::spawn(strangers.clone().watch(number, connection.info(), deadline(login)));
        }
    })
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use tokio::io::{AsyncReadExt as _, DuplexStream};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::connection_limit::{Slots, limited};

    /// Accepts one connection from each client, and serves it until it is closed.
    async fn serve(clients: Vec<DuplexStream>, slots: &Slots, login: Login) {
        let streams = stream::iter(clients.into_iter().map(Ok));
        let incoming = limited(streams, slots.clone(), CancellationToken::new());
        let mut incoming = std::pin::pin!(closing_strangers(incoming, login, slots.strangers()));
        while let Some(accepted) = incoming.next().await {
            let mut connection = accepted.expect("whole");
            tokio::spawn(async move { connection.read_u8().await });
            // Let the connection's tasks start.
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_loses_its_slot_after_the_deadline() {
        for login in [Login::Required, Login::NotRequired] {
            let slots = Slots::new(1);
            let (near, mut far) = tokio::io::duplex(8);
            let began = tokio::time::Instant::now();
            serve(vec![near], &slots, login).await;
            assert_eq!(slots.taken(), 1);
            assert_eq!(far.read(&mut [0]).await.expect("closed in good order"), 0);
            assert_eq!(began.elapsed().as_secs(), deadline(login).as_secs());
            tokio::task::yield_now().await;
            assert_eq!(slots.taken(), 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_client_takes_the_slot_of_the_stranger_who_waited_longest() {
        let slots = Slots::new(2);
        let began = tokio::time::Instant::now();
        let (near, mut far): (Vec<_>, Vec<_>) = (0..3).map(|_| tokio::io::duplex(8)).unzip();
        serve(near, &slots, Login::Required).await;
        assert_eq!(far[0].read(&mut [0]).await.expect("closed in good order"), 0);
        assert!(began.elapsed() < LOGIN_DEADLINE, "it had to wait");
        assert_eq!((slots.taken(), slots.refused()), (2, 0));
    }
}
