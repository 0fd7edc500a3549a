//! Finds the queues for a message.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::DEFAULT_EXCHANGE;
use crate::argument::Argument;
use crate::binding::{Binding, Destination};
use crate::delay::message_delay;
use crate::error::RoutingError;
use crate::exchange::{Exchange, ExchangeKind};
use crate::queue::Queue;
use crate::routing::Routing;

/// A part of a message by which an exchange can route it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field<'a> {
    /// The header with this name.
    Header(&'a str),
    /// The property `message_id`.
    MessageId,
    /// The property `correlation_id`.
    CorrelationId,
    /// The property `timestamp`.
    Timestamp,
}

/// Where a message goes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Routes {
    /// The queues that get the message now, ordered by name and without duplicates.
    pub queues: Vec<Arc<Queue>>,
    /// Names of the exchanges that delay the message. When the delay is over, [`Routing::route_after_delay`] continues
    /// from each of them.
    pub delayed: Vec<Arc<str>>,
}

/// The routing keys of a message, such as `["orders.paid"]`. A message has several if it has carbon copies.
pub trait RoutingKeys: IntoIterator<Item: AsRef<str>> + Clone {}

impl<T: IntoIterator<Item: AsRef<str>> + Clone> RoutingKeys for T {}

impl Routing {
    /// Returns where a client's message goes. A binding matches if it matches any of the message's routing keys.
    ///
    /// `header` looks up a header or a property of the message. Only exchanges that need one call it, so that other
    /// messages need not be decoded.
    ///
    /// # Errors
    /// Returns an error if the exchange does not exist or is internal, or if the message names a read-only stream.
    pub fn route(
        &self,
        exchange: &str,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
    ) -> Result<Routes, RoutingError> {
        if exchange == DEFAULT_EXCHANGE {
            let named = routing_keys.into_iter().filter_map(|key| self.queue(key.as_ref()));
            let mut queues: Vec<Arc<Queue>> = named.cloned().collect();
            if let Some(queue) = queues.iter().find(|queue| queue.is_read_only()) {
                return Err(RoutingError::ReadOnly { name: queue.name.clone() });
            }
            queues.sort_unstable_by(|a, b| a.name.cmp(&b.name));
            queues.dedup_by(|a, b| a.name == b.name);
            return Ok(Routes { queues, delayed: Vec::new() });
        }
        let missing = || RoutingError::NotFound(Destination::Exchange(exchange.into()));
        let first = self.exchange(exchange).ok_or_else(missing)?;
        if first.properties.is_internal {
            return Err(RoutingError::Internal { name: first.name.clone() });
        }
        // A message with an invalid delay counts as delayed, so that the caller notices.
        Ok(self.follow(first, routing_keys, header, &|| message_delay(header) != Ok(None)))
    }

    /// Returns the queues that a message reaches from an exchange that has delayed it. No other exchange delays it again.
    /// There are none if the exchange was deleted.
    pub fn route_after_delay(
        &self,
        exchange: &str,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
    ) -> Vec<Arc<Queue>> {
        let Some(first) = self.exchange(exchange) else { return Vec::new() };
        self.follow(first, routing_keys, header, &|| false).queues
    }

    /// Returns the names of the queues that some message could reach from an exchange, now or after a delay. Without a
    /// routing key, every binding counts, and the default exchange leads nowhere.
    pub fn queues_behind<'a>(&'a self, exchange: &'a str, routing_key: Option<&'a str>) -> BTreeSet<&'a str> {
        let (mut queues, mut seen, mut next) = (BTreeSet::new(), BTreeSet::new(), vec![exchange]);
        while let Some(name) = next.pop() {
            queues.extend(routing_key.filter(|_| name == DEFAULT_EXCHANGE));
            let Some(exchange) = self.exchange(name).filter(|_| seen.insert(name)) else { continue };
            next.extend(exchange.alternate());
            let mut found = |binding: &'a Arc<Binding>| match &binding.destination {
                Destination::Queue(name) => drop(queues.insert(&**name)),
                Destination::Exchange(name) => next.push(name),
            };
            match (exchange.properties.kind, routing_key) {
                (ExchangeKind::Direct, Some(key)) => exchange.bindings.equal(key, &mut found),
                (ExchangeKind::Topic, Some(key)) => exchange.bindings.matching(key, &mut found),
                _ => exchange.bindings.all(&mut found),
            }
        }
        queues
    }

    /// Follows the bindings from an exchange. `has_delay` returns whether delayed exchanges delay the message.
    fn follow(
        &self,
        first: &Exchange,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
        has_delay: &dyn Fn() -> bool,
    ) -> Routes {
        let (mut queues, mut delayed) = (BTreeSet::new(), Vec::new());
        // Visit each exchange only once, because bindings between exchanges can form cycles.
        let (mut seen, mut next) = (BTreeSet::from([&*first.name]), vec![first]);
        while let Some(exchange) = next.pop() {
            if *exchange.name == *DEFAULT_EXCHANGE {
                let named = routing_keys.clone().into_iter().filter_map(|key| self.queue(key.as_ref()));
                queues.extend(named.filter(|queue| !queue.is_read_only()).map(|queue| &*queue.name));
                continue;
            }
            if exchange.properties.is_delayed && has_delay() {
                delayed.push(exchange.name.clone());
                continue;
            }
            let mut exchanges = Vec::new();
            let mut is_matched = false;
            exchange.matching(routing_keys.clone(), header, &mut |binding| {
                is_matched = true;
                match &binding.destination {
                    Destination::Queue(name) => drop(queues.insert(&**name)),
                    Destination::Exchange(name) => exchanges.push(&**name),
                }
            });
            if !is_matched {
                exchanges.extend(exchange.alternate());
            }
            exchanges.retain(|name| seen.insert(name));
            next.extend(exchanges.into_iter().filter_map(|name| self.exchange(name)).map(|found| &**found));
        }
        let queues = queues.into_iter().filter_map(|name| self.queue(name)).cloned().collect();
        Routes { queues, delayed }
    }
}

impl Exchange {
    /// Calls `found` with each binding that matches a message, once for each routing key that it matches.
    fn matching<'a>(
        &'a self,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
        found: &mut dyn FnMut(&'a Binding),
    ) {
        let mut found = |binding: &'a Arc<Binding>| found(binding);
        let mut keys = routing_keys.into_iter();
        match self.properties.kind {
            ExchangeKind::Direct => keys.for_each(|key| self.bindings.equal(key.as_ref(), &mut found)),
            ExchangeKind::Fanout => self.bindings.all(&mut found),
            ExchangeKind::Topic => keys.for_each(|key| self.bindings.matching(key.as_ref(), &mut found)),
            ExchangeKind::ConsistentHash => {
                let key = keys.next();
                self.hashed(key.as_ref().map_or("", AsRef::as_ref), header).into_iter().for_each(found);
            }
            ExchangeKind::Headers => self.bindings.all(&mut |binding| {
                if binding.matches_headers(header) {
                    found(binding);
                }
            }),
        }
    }
}
