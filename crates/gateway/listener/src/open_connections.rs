//! The list of a node's connections, for its administrators.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::connection::ConnectionInfo;

/// Clones share the list.
#[derive(Clone, Default)]
pub struct OpenConnections(Arc<Mutex<BTreeMap<u64, OpenConnection>>>);

/// An entry of the list.
#[derive(Clone)]
pub struct OpenConnection {
    /// Name of the listener, as in the metrics.
    pub protocol: &'static str,
    /// When the listener accepted it.
    pub opened_at: Instant,
    /// Who is connected.
    pub info: ConnectionInfo,
}

/// Keeps a connection in the list until it is dropped.
pub(crate) struct Listing {
    list: OpenConnections,
    number: u64,
}

impl OpenConnections {
    /// Returns the connections, the oldest first.
    pub fn all(&self) -> Vec<OpenConnection> {
        self.0.lock().values().cloned().collect()
    }

    /// Watches the connections of a protocol for a while, and closes those on which nothing was sent.
    pub async fn close_silent(&self, protocol: &str, watched_for: Duration) {
        let of_protocol = self.all().into_iter().filter(|open| open.protocol == protocol);
        let before: Vec<_> = of_protocol.map(|open| (open.info.sent_bytes(), open.info)).collect();
        tokio::time::sleep(watched_for).await;
        for (sent_bytes, connection) in before {
            if connection.sent_bytes() == sent_bytes {
                connection.disconnect();
            }
        }
    }

    pub(crate) fn add(&self, protocol: &'static str, info: ConnectionInfo) -> Listing {
        let mut open = self.0.lock();
        let number = open.last_key_value().map_or(0, |(last, _)| last + 1);
        open.insert(number, OpenConnection { protocol, opened_at: Instant::now(), info });
        Listing { list: self.clone(), number }
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        self.list.0.lock().remove(&self.number);
    }
}
