//! Adds the calls that read topics to a session of the gateway.

use std::ops::Deref;
use std::sync::Arc;

use highwater_broker::Broker;
use highwater_gateway::Session;
use highwater_gateway::forward::Forwarding;
use highwater_gateway::leader_calls::LeaderCalls;

/// Opens a [`ReadSession`] for a sender whom the gateway has admitted. Clones are cheap.
#[derive(Clone)]
pub struct Readers {
    broker: Arc<Broker>,
    forwarding: Forwarding,
}

impl Readers {
    /// Reads from `broker`, and through `forwarding` from other nodes.
    pub fn new(broker: Arc<Broker>, forwarding: Forwarding) -> Self {
        Self { broker, forwarding }
    }

    /// Reads with the rights of `session`. This is cheap enough to do for each request.
    pub fn session(&self, session: Session) -> ReadSession {
        let forwarding = self.forwarding.on_behalf_of(session.rights());
        ReadSession { broker: Arc::clone(&self.broker), forwarding, session }
    }
}

/// A [`Session`] that also serves `Read`, `Poll` and `Subscribe`. Clones are cheap.
#[derive(Clone)]
pub struct ReadSession {
    pub(crate) broker: Arc<Broker>,
    pub(crate) forwarding: Forwarding,
    session: Session,
}

impl ReadSession {
    /// The caller checks the sender's rights.
    pub(crate) fn leader_calls(&self) -> LeaderCalls<'_> {
        LeaderCalls::new(&self.broker, &self.forwarding, self.origin())
    }
}

impl Deref for ReadSession {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.session
    }
}
