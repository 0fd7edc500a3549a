//! Permission for one action on one resource. The operations of the broker are methods of the grant that they need, so
//! code that has not asked for it does not compile.
//!
//! A grant acts on this node, and forwards nothing but changes to the metadata.

mod cluster;
mod groups;
mod topics;
mod transactions;

use std::marker::PhantomData;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError};

use crate::{Action, Session, to};

pub use transactions::Addition;

type Outcome<'a, T> = BoxFuture<'a, Result<T, BrokerError>>;

/// Shows that the sender may perform the action `A` on a topic, a group or the cluster. Use it for one request only,
/// because rights can change.
///
/// ```
/// # use highwater_gateway::{BrokerError, Session, to};
/// async fn delete(session: &Session) -> Result<u64, BrokerError> {
///     session.grant_deletion("orders")?.delete(None).await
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
        Ok(self.granted(name))
    }

    /// Like [`Session::grant`], for a change that the sender may only want checked. The audit log leaves that out.
    pub fn grant_change<A: Action>(
        &self,
        action: A,
        name: &str,
        validate_only: bool,
    ) -> Result<Grant<'_, A>, BrokerError> {
        match validate_only {
            true => self.rights.check(action, name).map(|()| self.granted(name)),
            false => self.grant(action, name),
        }
    }

    /// Asks for permission to delete a topic, or to bring it back. The grant's methods write to the audit log, because
    /// only they know which of the two happens.
    pub fn grant_deletion(&self, name: &str) -> Result<Grant<'_, to::DeleteTopic>, BrokerError> {
        self.rights.check(to::DeleteTopic, name).map(|()| self.granted(name))
    }

    pub(crate) fn granted<A>(&self, name: &str) -> Grant<'_, A> {
        Grant { session: self, name: name.to_owned(), action: PhantomData }
    }
}

impl<'a, A> Grant<'a, A> {
    /// Returns the name of the topic or group.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn session(&self) -> &'a Session {
        self.session
    }

    pub(crate) fn broker(&self) -> &'a Broker {
        &self.session.broker
    }

    /// Returns the broker, for a request that names its resource itself.
    fn broker_for(&self, name: &str) -> &'a Broker {
        assert_eq!(name, self.name, "a grant is for one resource");
        self.broker()
    }
}
