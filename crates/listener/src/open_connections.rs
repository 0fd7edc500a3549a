//! The list of a node's connections, for its administrators.

use std::collections::BTreeMap;
use std::sync::Arc;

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
