//! Keeps only the newest connection per peer and lane.
//!
//! A peer that reconnects has already abandoned its previous connection, even if this node has not noticed yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_types::{NodeId, ProcessEpoch};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::identity::PeerIdentity;
use crate::lane::Lane;

/// The current connection per peer and lane.
#[derive(Default)]
pub(crate) struct ConnectionRegistry {
    current: Mutex<Current>,
}

#[derive(Default)]
struct Current {
    last_serial: u64,
    connections: BTreeMap<(NodeId, Lane), Registered>,
}

struct Registered {
    process: ProcessEpoch,
    serial: u64,
    replaced: CancellationToken,
}

impl ConnectionRegistry {
    /// Registers a connection and closes the peer's previous connection on the same lane. Returns `None` if a
    /// newer process of the peer is already connected. This connection is then stale.
    pub(crate) fn register(self: &Arc<Self>, peer: &PeerIdentity, lane: Lane) -> Option<Registration> {
        let (key, process, replaced) = ((peer.node, lane), peer.process, CancellationToken::new());
        let mut current = self.current.lock();
        if current.connections.get(&key).is_some_and(|registered| registered.process > process) {
            return None;
        }
        current.last_serial += 1;
        let serial = current.last_serial;
        let registered = Registered { process, serial, replaced: replaced.clone() };
        if let Some(older) = current.connections.insert(key, registered) {
            older.replaced.cancel();
        }
        Some(Registration { registry: Arc::clone(self), key, serial, replaced })
    }
}

/// Registration of a connection. Dropping the registration removes the connection from the registry.
pub(crate) struct Registration {
    registry: Arc<ConnectionRegistry>,
    key: (NodeId, Lane),
    serial: u64,
    replaced: CancellationToken,
}

impl Registration {
    /// Waits until a newer connection from the same peer replaces this one.
    pub(crate) async fn replaced(&self) {
        self.replaced.cancelled().await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut current = self.registry.current.lock();
        if current.connections.get(&self.key).is_some_and(|registered| registered.serial == self.serial) {
            current.connections.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{ClusterId, Incarnation};
    use uuid::Uuid;

    use super::*;

    fn process(epoch: u64) -> PeerIdentity {
        let (cluster, node) = (ClusterId(Uuid::nil()), NodeId(2));
        PeerIdentity {
            cluster,
            node,
            incarnation: Incarnation(1),
            process: ProcessEpoch(epoch),
            recovered_lsn: None,
        }
    }

    #[test]
    fn the_newest_connection_of_a_peer_and_lane_stays() {
        let registry = Arc::new(ConnectionRegistry::default());
        let register = |lane| registry.register(&process(1), lane).unwrap();
        let (first, control, second) = (register(Lane::Bulk), register(Lane::Control), register(Lane::Bulk));
        assert!(first.replaced.is_cancelled());
        assert!(!control.replaced.is_cancelled() && !second.replaced.is_cancelled());
        drop(first);
        let third = register(Lane::Bulk);
        assert!(
            second.replaced.is_cancelled(),
            "the end of the first connection did not unregister the second"
        );
        drop((control, second, third));
        assert!(registry.current.lock().connections.is_empty());
    }

    #[test]
    fn a_late_connection_of_an_earlier_process_replaces_nothing() {
        let registry = Arc::new(ConnectionRegistry::default());
        let later = registry.register(&process(2), Lane::Control).unwrap();
        assert!(registry.register(&process(1), Lane::Control).is_none());
        assert!(!later.replaced.is_cancelled());
        assert!(registry.register(&process(3), Lane::Control).is_some());
    }
}
