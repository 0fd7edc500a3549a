//! Ties a session to one virtual host. A host that is created again has a new id, and none of the old one's sessions.

use futures_util::future::BoxFuture;
use highwater_broker::{HostQueues, QueueError};
use highwater_routing::{HostId, HostName, RoutingError, VirtualHost};

use crate::QueueSession;

impl QueueSession {
    /// Returns the same client's session in a virtual host. An empty name means `/`. Checks no right.
    ///
    /// # Errors
    /// Returns an error if the host does not exist.
    pub fn in_host<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Self, QueueError>> {
        Box::pin(async move {
            let host = self.broker.queues().in_host(&name.into()).host().await?;
            Ok(self.in_known_host(&host))
        })
    }

    /// Like [`QueueSession::in_host`], for a host that the caller has found already.
    pub fn in_known_host(&self, host: &VirtualHost) -> Self {
        Self { host: host.name.clone(), host_id: host.id, ..self.clone() }
    }

    /// Returns the virtual host in which the session looks up all names.
    pub fn host(&self) -> &HostName {
        &self.host
    }

    /// Returns the id that tells this host from an earlier one with its name.
    pub fn host_id(&self) -> HostId {
        self.host_id
    }

    /// Returns the host's limit `max-connections`.
    pub fn host_connections_max(&self) -> Option<u64> {
        self.broker.queues().hosts().get(&self.host)?.settings.connections_max
    }

    /// Checks that the host has not been deleted. If so, all earlier lookups by name have found this host's objects.
    pub fn check_host_exists(&self) -> Result<(), RoutingError> {
        let exists = self.host.is_default()
            || self.broker.queues().hosts().get(&self.host).is_some_and(|host| host.id == self.host_id);
        if exists { Ok(()) } else { Err(RoutingError::UnknownHost { name: self.host.clone() }) }
    }

    /// Waits until the host is deleted. Cancel-safe.
    pub fn host_deleted(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut changes = self.watch();
            while self.check_host_exists().is_ok() {
                if self.host.is_default() || changes.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        })
    }

    pub(crate) fn queues(&self) -> HostQueues<'_> {
        self.broker.queues().in_host(&self.host)
    }

    /// Returns the name of the host for responses, where `/` is empty, as in those of version 0.3.
    pub(crate) fn host_in_response(&self) -> String {
        if self.host.is_default() { String::new() } else { self.host.to_string() }
    }

    /// Returns the sessions for a list: this one, or one for each host, ordered by name.
    pub(crate) fn in_listed_hosts(&self, lists_all: bool) -> Vec<Self> {
        match lists_all {
            true => self.broker.queues().hosts().iter().map(|host| self.in_known_host(host)).collect(),
            false => vec![self.clone()],
        }
    }
}
