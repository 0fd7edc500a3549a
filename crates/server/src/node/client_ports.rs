//! Accepts the connections of clients, with one limit for each protocol and one list of all of them.

use futures_util::{StreamExt as _, TryStreamExt as _};
use highwater_gateway::access::Login;
use highwater_listener::Incoming;
use highwater_listener::connection_limit::Slots;
use highwater_listener::open_connections::OpenConnections;
use highwater_listener::strangers::closing_strangers;
use tokio_util::sync::CancellationToken;

use crate::listener::Listener;

pub(super) struct ClientPorts {
    /// By protocol.
    pub(super) slots: Vec<(&'static str, Slots)>,
    pub(super) open: OpenConnections,
    connections_max: usize,
    login: Login,
    cut: CancellationToken,
}

impl ClientPorts {
    /// Cancelling `cut` closes all connections.
    pub(super) fn new(connections_max: usize, login: Login, cut: CancellationToken) -> Self {
        Self { slots: Vec::new(), open: OpenConnections::default(), connections_max, login, cut }
    }

    /// Returns `None` until [`Self::accept`] has got a listener for the protocol.
    pub(super) fn slots_of(&self, protocol: &str) -> Option<Slots> {
        self.slots.iter().find(|(name, _)| *name == protocol).map(|(_, slots)| slots.clone())
    }

    pub(super) fn accept(&mut self, protocol: &'static str, listener: Listener) -> Incoming {
        let number = self.slots.iter().position(|(name, _)| *name == protocol).unwrap_or_else(|| {
            self.slots.push((protocol, Slots::new(self.connections_max)));
            self.slots.len() - 1
        });
        let (slots, open) = (&self.slots[number].1, self.open.clone());
        let incoming = listener.limited(slots.clone(), self.cut.clone());
        let incoming = incoming.map_ok(move |connection| connection.listed(&open, protocol));
        closing_strangers(incoming, self.login, slots.strangers()).boxed()
    }
}
