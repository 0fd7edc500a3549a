//! What a front end gets from its node: a way to log clients in, and to open their sessions.

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_types::{Clock, Random};
use parking_lot::Mutex;

use crate::access::{Access, Rights};
use crate::browser_logins::{BrowserLogins, IssuedLogins};
use crate::calls::groups::stalls::Stalls;
use crate::forward::{Forwarding, Origin};
use crate::{ClusterView, Session};

/// The entrance to a node for all protocols. Clones share the state.
#[derive(Clone)]
pub struct Gateway(Arc<Shared>);

struct Shared {
    broker: Arc<Broker>,
    access: Access,
    forwarding: Forwarding,
    issued: IssuedLogins,
    stalls: Arc<Mutex<Stalls>>,
}

impl Gateway {
    /// Puts a gateway in front of a broker.
    pub fn new(broker: Arc<Broker>, access: Access, forwarding: Forwarding) -> Self {
        Self(Arc::new(Shared {
            broker,
            access,
            forwarding,
            issued: IssuedLogins::default(),
            stalls: Arc::default(),
        }))
    }

    /// Opens a session for a sender with these rights. This is cheap enough to do for each request.
    pub fn session(&self, rights: Rights, origin: Origin) -> Session {
        let Shared { broker, access, forwarding, stalls, .. } = &*self.0;
        let (forwarding, quotas) = (forwarding.on_behalf_of(&rights), access.quotas().clone());
        Session { broker: Arc::clone(broker), forwarding, quotas, stalls: Arc::clone(stalls), rights, origin }
    }

    /// Returns the part that checks logins.
    pub fn access(&self) -> &Access {
        &self.0.access
    }

    /// Returns the part that keeps browsers logged in.
    pub fn browser_logins(&self) -> BrowserLogins<'_> {
        let Shared { broker, access, forwarding, issued, .. } = &*self.0;
        BrowserLogins { broker, access, forwarding, issued }
    }

    /// Returns what every client may know about the cluster.
    pub fn cluster(&self) -> ClusterView<'_> {
        ClusterView(&self.0.broker)
    }

    /// Returns the node's memory for responses.
    pub fn outbound(&self) -> &crate::OutboundBudget {
        self.0.broker.partitions().outbound()
    }

    /// Returns the node's clock, which a simulation can replace.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        self.0.broker.clock()
    }

    /// Returns the node's source of randomness, which a simulation can replace.
    pub fn random(&self) -> &Arc<dyn Random> {
        self.0.broker.random()
    }
}
