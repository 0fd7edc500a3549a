//! The rights that administrative calls need to a queue or an exchange.

use std::marker::PhantomData;

use highwater_access::ResourceKind;
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_gateway::admin::{Call, Right, Scope};
use highwater_gateway::{Action, Session};

use crate::calls::broker_error;
use crate::{QueueGrant, QueueSession};

/// The action `A` on the queue that a call names, whether or not it exists.
pub struct OnQueue<A>(PhantomData<A>);

/// The same for an exchange.
pub struct OnExchange<A>(PhantomData<A>);

impl<A: Action + Default + Send + Sync> Right<QueueSession> for OnQueue<A> {
    const KIND: ResourceKind = A::KIND;

    fn check(queues: &QueueSession, _: &Session, scope: &Scope<'_>) -> Result<(), BrokerError> {
        queues.check_queue(A::default(), scope.name())
    }
}

impl<A: Action + Default + Send + Sync> Right<QueueSession> for OnExchange<A> {
    const KIND: ResourceKind = A::KIND;

    fn check(queues: &QueueSession, _: &Session, scope: &Scope<'_>) -> Result<(), BrokerError> {
        queues.check_exchange(A::default(), scope.name())
    }
}

/// Returns the queue that a call names, unless it is exclusive to a connection.
pub(crate) async fn queue_of<A: Action + Default>(
    call: &Call<'_, OnQueue<A>, QueueSession>,
) -> Result<QueueGrant<A>, BrokerError> {
    call.service.unless_locked(any_queue_of(call).await?).map_err(broker_error)
}

/// Like [`queue_of`], but also finds an exclusive queue.
pub(crate) async fn any_queue_of<A: Action + Default>(
    call: &Call<'_, OnQueue<A>, QueueSession>,
) -> Result<QueueOnTopic, BrokerError> {
    call.service.find_existing(A::default(), call.name()).await.map_err(broker_error)
}
