//! Permission for one action on one resource. The operations of the broker are methods of the grant that they need, so
//! code that has not asked for it does not compile.
//!
//! A grant acts on this node, and forwards nothing but changes to the metadata.

mod backups;
mod cluster;
mod groups;
mod topics;
mod transactions;

use std::marker::PhantomData;

use highwater_broker::{Broker, BrokerError};

use crate::{Action, Session};

pub use transactions::Addition;

/// Shows that the sender may perform the action `A` on a topic, a group or the cluster. Use it for one request only,
/// because rights can change.
///
/// ```
/// # use highwater_gateway::{BrokerError, Session, to};
/// async fn delete(session: &Session) -> Result<u64, BrokerError> {
///     session.grant(to::DeleteTopic, "orders")?.delete(None).await
/// }
/// ```
///
/// The grant for another action does not have the method:
///
/// ```compile_fail,E0599
/// # use highwater_gateway::{BrokerError, Session, to};
/// async fn delete(session: &Session) -> Result<u64, BrokerError> {
///     session.grant(to::DescribeTopic, "orders")?.delete(None).await
/// }
/// ```
///
/// # Panics
/// A method panics if its request names another resource than the grant.
pub struct Grant<'a, A> {
    session: &'a Session,
    name: String,
    action: PhantomData<A>,
}

impl Session {
    /// Asks for permission, as described in [`Rights::require`](crate::access::Rights::require). Do this before
    /// validating a request, so that a client without rights learns nothing.
    pub fn grant<A: Action>(&self, action: A, name: &str) -> Result<Grant<'_, A>, BrokerError> {
        self.rights.require(action, name)?;
        Ok(Grant { session: self, name: name.to_owned(), action: PhantomData })
    }
}

impl<'a, A> Grant<'a, A> {
    /// Returns the name of the topic or group.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn broker(&self) -> &'a Broker {
        &self.session.broker
    }

    /// Returns the broker, for a request that names its resource itself.
    fn broker_for(&self, name: &str) -> &'a Broker {
        assert_eq!(name, self.name, "a grant is for one resource");
        self.broker()
    }
}
