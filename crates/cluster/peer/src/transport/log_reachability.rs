//! Tracks whether a node is reachable. Logs each change once, regardless of the number of connection
//! attempts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_types::NodeId;
use parking_lot::Mutex;

use crate::error::PeerError;

/// Reachability of one node, shared by all lanes.
#[derive(Default)]
pub(crate) struct Reachability {
    logged: Mutex<Logged>,
    connections: AtomicU64,
}

#[derive(Default, PartialEq, Eq)]
enum Logged {
    #[default]
    Nothing,
    /// The node is unreachable because of a fault that retries can overcome.
    Unreachable,
    /// The node is unreachable because of a configuration problem, which retries cannot fix. Contains the
    /// error message.
    Lasting(String),
}

impl Reachability {
    /// Returns the number of successful connections to the node, across all lanes.
    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn connected(&self, node: NodeId, address: &Arc<str>) {
        self.connections.fetch_add(1, Ordering::Relaxed);
        if std::mem::take(&mut *self.logged.lock()) != Logged::Nothing {
            tracing::info!(%node, %address, "the node is reachable again");
        }
    }

    pub(crate) fn failed(&self, node: NodeId, address: &Arc<str>, error: &PeerError) {
        let mut logged = self.logged.lock();
        let news = match (&*logged, error.is_lasting()) {
            (Logged::Nothing, false) => Some(Logged::Unreachable),
            (Logged::Lasting(before), true) if *before == error.to_string() => None,
            (_, true) => Some(Logged::Lasting(error.to_string())),
            (_, false) => None,
        };
        match news {
            Some(news) => {
                *logged = news;
                tracing::warn!(%node, %address, %error, "the node cannot be reached");
            }
            None => tracing::debug!(%node, %address, %error, "the node still cannot be reached"),
        }
    }
}
