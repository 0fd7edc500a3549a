//! Drops traffic on the connections that one machine opens. Unlike a cut link, a rule does not affect the connections
//! that the other machine opens.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// For each dialed host with a rule, the size of the largest packet that passes, in either direction.
#[derive(Default)]
pub(crate) struct Firewall(Mutex<BTreeMap<String, usize>>);

impl Firewall {
    /// Drops all larger packets, also on open connections. With 0, no connection to the host can be opened.
    pub(crate) fn limit(&self, host: &str, packet_bytes_max: usize) {
        self.0.lock().insert(host.to_owned(), packet_bytes_max);
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

/// Applies a firewall to one connection. The default drops nothing.
#[derive(Default)]
pub(crate) struct Filter {
    firewall: Arc<Firewall>,
    host: String,
    has_dropped: bool,
}

impl Filter {
    pub(crate) fn new(firewall: Arc<Firewall>, host: &str) -> Self {
        Self { firewall, host: host.to_owned(), has_dropped: false }
    }

    /// Returns whether a packet is lost. After the first loss the connection stays silent, because TCP delivers in
    /// order and turmoil does not retransmit.
    pub(crate) fn drops(&mut self, packet_bytes: usize) -> bool {
        self.has_dropped |= self.firewall.0.lock().get(&self.host).is_some_and(|max| packet_bytes > *max);
        self.has_dropped
    }
}
