//! Which queues a client's message may reach.
//!
//! A node routes dead letters and delayed messages with its own rights, long after they were published. The messages of
//! an account therefore carry its name, and [`remove_forbidden`] checks them again.

use std::time::Duration;

use bytes::Bytes;
use highwater_access::{HostRight, Operation, Requester, Resource};
use highwater_amqp_wire::Properties;
use highwater_broker::{Broker, BrokerError, QueueError, QueueOnTopic, REPLY_ADDRESS_PREFIX, Routes};
use highwater_gateway::access::{AUDIT, HostPermissions};
use highwater_gateway::to;
use highwater_routing::{DEFAULT_EXCHANGE, ExchangeKind, Queue, message_delay};

use super::{Named, denied_names};
use crate::QueueSession;
use crate::message::header;

impl QueueSession {
    /// Returns the name that the client's messages carry, if it is an account or has permissions in this host.
    pub(crate) fn sender(&self) -> Option<Bytes> {
        self.rights()
            .user()
            .filter(|_| self.rights().is_account() || self.has_permissions())
            .map(|user| Bytes::copy_from_slice(user.as_bytes()))
    }

    /// Checks that the client may use an exchange, before it learns whether the exchange exists.
    pub(crate) fn check_publish(&self, exchange: &str) -> Result<(), BrokerError> {
        let rights = self.rights();
        if (exchange.is_empty() && !rights.is_account())
            || rights.is_unrestricted()
            || rights
                .permissions_in(self.host())
                .is_some_and(|permissions| self.publishes_to(&permissions, exchange))
        {
            return Ok(());
        }
        match rights.is_account() {
            true => self.check_exchange(to::Produce, exchange),
            false => rights.require(to::DescribeTopic, &self.exchange_target(exchange).topic),
        }
    }

    /// Checks that the client may send a message along its routes. Returns the time for which the exchanges in
    /// `routes.delayed` delay it.
    ///
    /// The queues behind such an exchange are known only when the delay is over. The client therefore needs the right to
    /// write to the exchange, and to all queues that it would choose now.
    ///
    /// # Errors
    /// Returns an error if a right is missing, or if the delay is invalid.
    pub(crate) fn check_routes<'a>(
        &self,
        exchange: &str,
        routing_keys: impl Iterator<Item = &'a String> + Clone,
        properties: &Properties,
        routes: &Routes,
    ) -> Result<Duration, QueueError> {
        let permissions = self.rights().permissions_in(self.host());
        if let Some(permissions) = &permissions {
            routing_keys
                .clone()
                .try_for_each(|key| self.check_routing_key(permissions, HostRight::Write, exchange, key))?;
        }
        // A permission for the first exchange covers everything behind it.
        let permissions = permissions.as_ref().filter(|permissions| self.publishes_to(permissions, exchange));
        if exchange.is_empty() && permissions.is_none() {
            self.check_named_queues(routing_keys.clone(), &routes.queues)?;
        } else {
            self.check_reached(permissions, &routes.queues)?;
        }
        if routes.delayed.is_empty() {
            return Ok(Duration::ZERO);
        }
        for delaying in &routes.delayed {
            if permissions.is_none() {
                self.check_exchange(to::Produce, delaying)?;
            }
            let reached = self
                .queues()
                .route_after_delay(delaying, routing_keys.clone(), &|field| header(properties, field));
            self.check_reached(permissions, &reached)?;
        }
        Ok(message_delay(&|field| header(properties, field))?.unwrap_or_default())
    }

    /// Checks the client's topic permissions.
    pub(super) fn check_routing_key(
        &self,
        permissions: &HostPermissions<'_>,
        right: HostRight,
        exchange: &str,
        key: &str,
    ) -> Result<(), BrokerError> {
        if permissions.for_routing_keys(exchange).is_none_or(|keys| keys.allows(right, key)) {
            return Ok(());
        }
        let (hosts, host) = (self.broker.queues().hosts(), self.host());
        match hosts.get(host).and_then(|host| host.routing.exchange(exchange)) {
            Some(found) if found.properties.kind != ExchangeKind::Topic => Ok(()),
            _ => {
                let access =
                    format!("{right} access to topic '{key}' in exchange '{exchange}' in vhost '{host}'");
                Err(self.rights().refuse(&access))
            }
        }
    }

    /// Checks that the client may write to the queues behind an exchange. `permissions` must allow that exchange.
    fn check_reached(
        &self,
        permissions: Option<&HostPermissions<'_>>,
        queues: &[QueueOnTopic],
    ) -> Result<(), BrokerError> {
        for found @ QueueOnTopic { queue, topic_name } in queues {
            let topic = topic_name.as_str();
            if !queue.owns_topic
                || permissions.is_none_or(|permissions| {
                    denied_names(found).any(|name| permissions.is_denied(Operation::Write, name))
                })
            {
                self.rights().require_hidden(
                    to::Produce,
                    topic,
                    &"the topics of all queues that the message reaches",
                )?;
            }
        }
        Ok(())
    }

    fn publishes_to(&self, permissions: &HostPermissions<'_>, exchange: &str) -> bool {
        permissions.allows(HostRight::Write, Named::exchange(exchange).name)
            // Deriving the name for access rules would cost more than the rest of the check.
            && !(permissions.has_denials() && permissions.is_denied(Operation::Write, &self.exchange_target(exchange).topic))
    }

    /// Checks the access rules for queues that the client has named itself. The error is the same whether or not one exists.
    fn check_named_queues<'a>(
        &self,
        names: impl Iterator<Item = &'a String> + Clone,
        queues: &[QueueOnTopic],
    ) -> Result<(), BrokerError> {
        if queues.len() >= names.clone().count()
            && queues.iter().all(|queue| self.may_queue(to::Produce, queue))
        {
            return Ok(());
        }
        // One is missing or forbidden, so check all names in the client's order.
        for name in names.filter(|name| !name.starts_with(REPLY_ADDRESS_PREFIX)) {
            self.check_queue(to::Produce, name)?;
        }
        // A name may have lost its queue since the message was routed.
        self.check_reached(None, queues)
    }
}

/// Removes the queues that a dead letter or a delayed message of an account must not reach. Returns whether there were any.
pub(crate) fn remove_forbidden(broker: &Broker, sender: Option<&[u8]>, queues: &mut Vec<QueueOnTopic>) -> bool {
    let Some(user) = sender.and_then(|name| str::from_utf8(name).ok()) else { return false };
    let (records, before) = (broker.cluster().access(), queues.len());
    let requester = Requester { is_account: !records.users.contains_key(user), ..user.into() };
    queues.retain(|target| {
        let topic = Resource::topic(target.topic_name.as_str());
        let is_allowed = !denied_names(target).any(|name| records.rules.denies(requester.clone(), None, Operation::Write, Resource::topic(name)))
            && (target.queue.owns_topic || records.rules.allows(requester.clone(), None, Operation::Write, topic));
        if !is_allowed {
            tracing::info!(target: AUDIT, user, to = %format_args!("write {topic}"), "access denied for a dead letter or a delayed message");
        }
        is_allowed
    });
    queues.len() < before
}

/// Removes the adopted topics from the targets of a dead letter, unless somebody with an access rule has led it there.
/// Returns whether there were any. The default exchange without a fixed key reaches every queue, and a permission is enough
/// to give such a route to a queue or a policy. An account could then write the messages of others to any of these topics.
pub(crate) fn remove_unnamed_topics(source: &Queue, queues: &mut Vec<QueueOnTopic>) -> bool {
    let (options, before) = (&source.properties.options, queues.len());
    let reaches_all = options.dead_letter_exchange.as_deref() == Some(DEFAULT_EXCHANGE)
        && options.dead_letter_routing_key.is_none();
    if reaches_all && (source.properties.never_adopts || source.own_options().dead_letter_exchange.is_none()) {
        for target in queues.extract_if(.., |target| !target.queue.owns_topic) {
            tracing::info!(
                target: AUDIT, queue = ?source.name, topic = %target.topic_name,
                "access denied for a dead letter: name the topic's queue in x-dead-letter-routing-key"
            );
        }
    }
    queues.len() < before
}
