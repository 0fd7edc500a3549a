//! The exchanges, queues, bindings and policies of one virtual host, and how they change.
//!
//! Invariants:
//! - A binding exists only as long as both its exchange and its destination exist.
//! - The exchanges that AMQP predeclares always exist.

mod apply_policies;

use std::sync::Arc;

use highwater_types::limits::{BINDINGS_MAX, EXCHANGES_MAX, QUEUES_MAX, ROUTING_NAME_BYTES_MAX};
use immutable_chunkmap::map::Map;
use immutable_chunkmap::set::Set;

use crate::DEFAULT_EXCHANGE;
use crate::argument::Arguments;
use crate::binding::{Binding, Destination};
use crate::change::{DeletionStep, RoutingChange};
use crate::error::{Property, RoutingError};
use crate::exchange::{Exchange, ExchangeKind, ExchangeProperties, PREDECLARED};
use crate::policies::Policies;
use crate::policy::{Policy, PolicyKind};
use crate::queue::{NodeProcess, Queue, QueueProperties};

/// Reserved prefix. Clients cannot declare exchanges or queues whose names start with it.
const RESERVED_PREFIX: &str = "amq.";
/// Entries in a chunk of a map. A change copies one chunk, and shares the others with earlier versions of the map.
const CHUNK_LEN: usize = 64;

pub(crate) type SharedMap<K, V> = Map<K, V, CHUNK_LEN>;

/// The exchanges, queues, bindings and policies of a host. Clones are cheap, because they share all unchanged data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Routing {
    // Each map is in an `Arc` of its own, because unchanged maps then compare as equal in constant time.
    exchanges: Arc<SharedMap<Arc<str>, Arc<Exchange>>>,
    queues: Arc<SharedMap<Arc<str>, Arc<Queue>>>,
    /// All bindings, ordered by destination. Each binding is also stored in its exchange, indexed by routing key.
    bindings: Arc<Set<Arc<Binding>, CHUNK_LEN>>,
    /// Each change of a policy or a queue applies these again, so a queue always has the settings that they give it.
    /// Indexed by [`PolicyKind`].
    policies: [Arc<Policies>; 2],
}

/// What several hosts use of the cluster's limits. Predeclared exchanges are left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Counts {
    exchanges: usize,
    pub(crate) queues: usize,
    bindings: usize,
    policies: usize,
}

impl Counts {
    pub(crate) fn with(self, routing: &Routing) -> Self {
        self.combined(routing, |total, own| total + own)
    }

    pub(crate) fn without(self, routing: &Routing) -> Self {
        self.combined(routing, |total, own| total - own)
    }

    fn combined(self, routing: &Routing, combine: fn(usize, usize) -> usize) -> Self {
        Self {
            exchanges: combine(self.exchanges, routing.exchanges.len() - PREDECLARED.len()),
            queues: combine(self.queues, routing.queues.len()),
            bindings: combine(self.bindings, routing.bindings.len()),
            policies: combine(self.policies, routing.policies.iter().map(|policies| policies.len()).sum()),
        }
    }
}

impl Default for Routing {
    fn default() -> Self {
        let predeclared = Exchange::predeclared().map(|exchange| (exchange.name.clone(), Arc::new(exchange)));
        Self {
            exchanges: Arc::new(predeclared.collect()),
            queues: Arc::default(),
            bindings: Arc::default(),
            policies: Default::default(),
        }
    }
}

impl Routing {
    /// Returns the exchange with a name.
    pub fn exchange(&self, name: &str) -> Option<&Arc<Exchange>> {
        self.exchanges.get(name)
    }

    /// Returns all exchanges, ordered by name.
    pub fn exchanges(&self) -> impl Iterator<Item = &Arc<Exchange>> {
        self.exchanges.into_iter().map(|(_, exchange)| exchange)
    }

    /// Returns the queue with a name.
    pub fn queue(&self, name: &str) -> Option<&Arc<Queue>> {
        self.queues.get(name)
    }

    /// Returns all queues, ordered by name.
    pub fn queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.queues.into_iter().map(|(_, queue)| queue)
    }

    /// Returns the number of queues.
    pub fn queue_count(&self) -> usize {
        self.queues.len()
    }

    /// Returns whether both have the same queues. Takes constant time, and can miss that two separately built sets of
    /// queues are equal.
    pub fn shares_queues_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.queues, &other.queues)
    }

    /// Returns whether exactly this binding exists.
    pub fn has_binding(&self, binding: &Binding) -> bool {
        self.bindings.contains(binding)
    }

    /// Returns all bindings, ordered by destination. Those of the default exchange are not listed.
    pub fn bindings(&self) -> impl Iterator<Item = &Arc<Binding>> {
        self.bindings.into_iter()
    }

    /// Returns the bindings to a destination, without scanning the others.
    pub fn bindings_to(&self, destination: Destination) -> impl Iterator<Item = &Arc<Binding>> {
        // The smallest binding to this destination.
        let first = Binding {
            destination: destination.clone(),
            exchange: DEFAULT_EXCHANGE.into(),
            routing_key: "".into(),
            arguments: Arguments::new(),
        };
        self.bindings.range::<Binding, _>(first..).take_while(move |binding| binding.destination == destination)
    }

    /// Returns the regular policies, ordered by name.
    pub fn policies(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.policies[PolicyKind::Regular as usize].iter()
    }

    /// Returns the operator policies, ordered by name.
    pub fn operator_policies(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.policies[PolicyKind::Operator as usize].iter()
    }

    /// Returns the policy with a kind and a name.
    pub fn policy(&self, kind: PolicyKind, name: &str) -> Option<&Arc<Policy>> {
        self.policies[kind as usize].get(name)
    }

    /// Applies a change as if there were no other host. Returns the queues that it deleted.
    ///
    /// # Errors
    /// Returns an error if the change is rejected. A rejected change has no effect.
    pub fn change(&mut self, change: &RoutingChange) -> Result<Vec<Arc<Queue>>, RoutingError> {
        self.change_beside(change, Counts::default())
    }

    /// Applies a change within the limits that the other hosts leave.
    pub(crate) fn change_beside(
        &mut self,
        change: &RoutingChange,
        elsewhere: Counts,
    ) -> Result<Vec<Arc<Queue>>, RoutingError> {
        match change {
            RoutingChange::DeclareExchange { name, properties } => {
                self.declare_exchange(name, properties, elsewhere)?
            }
            RoutingChange::DeleteExchange { name, if_unused } => self.delete_exchange(name, *if_unused)?,
            RoutingChange::DeclareQueue(queue) => {
                self.declare_queue(queue, elsewhere)?;
                if self.queue(&queue.name).is_some_and(|known| known.properties.deletion_epoch.is_announced()) {
                    self.properties_mut(&queue.name).cancel_deletion();
                }
            }
            RoutingChange::AlterQueue { before, after } => self.alter_queue(before, after)?,
            RoutingChange::DeleteQueue { name, topic } => {
                let queue = self.queue(name).filter(|queue| queue.topic == *topic).cloned();
                return Ok(self.delete_queues(queue.into_iter().collect()));
            }
            RoutingChange::DeleteIfUnused { name, topic, epoch, step } => {
                let is_meant =
                    |queue: &&Arc<Queue>| queue.topic == *topic && queue.properties.deletion_epoch == *epoch;
                match (self.queue(name).filter(is_meant).cloned(), step) {
                    (Some(_), DeletionStep::Announce | DeletionStep::AnnounceIfEmpty) => {
                        let properties = self.properties_mut(name);
                        properties.deletion_epoch = epoch.announced();
                        properties.is_deleted_if_empty |= *step == DeletionStep::AnnounceIfEmpty;
                    }
                    (Some(_), DeletionStep::Cancel) => self.properties_mut(name).cancel_deletion(),
                    (Some(queue), DeletionStep::DeleteOnRequest) if epoch.is_announced() => {
                        return Ok(self.delete_queues(vec![queue]));
                    }
                    (Some(queue), DeletionStep::Delete)
                        if epoch.is_announced() && queue.is_deleted_if_unused() =>
                    {
                        return Ok(self.delete_queues(vec![queue]));
                    }
                    _ => {}
                }
            }
            RoutingChange::NoteDelays { name, topic, delays } => {
                if self.queue(name).is_some_and(|queue| queue.topic == *topic) {
                    let properties = self.properties_mut(name);
                    properties.delays = properties.delays.merged(*delays);
                    properties.cancel_deletion();
                }
            }
            RoutingChange::DeleteExclusiveQueues { process, connection } => {
                let queues = self.exclusive_queues(*process, *connection).cloned().collect();
                return Ok(self.delete_queues(queues));
            }
            RoutingChange::Bind(binding) => self.bind(binding, elsewhere)?,
            RoutingChange::Unbind(binding) => self.unbind(binding)?,
            RoutingChange::SetPolicy(policy) => self.set_policy(policy, elsewhere)?,
            RoutingChange::DeletePolicy { name } => self.delete_policy(PolicyKind::Regular, name),
            RoutingChange::DeleteOperatorPolicy { name } => self.delete_policy(PolicyKind::Operator, name),
        }
        Ok(Vec::new())
    }

    /// Returns the queues that are exclusive to a connection, or to any connection of a process.
    pub fn exclusive_queues(
        &self,
        process: NodeProcess,
        connection: Option<u64>,
    ) -> impl Iterator<Item = &Arc<Queue>> {
        self.queues().filter(move |queue| {
            let owner = queue.properties.exclusive_to.filter(|owner| owner.process == process);
            owner.is_some_and(|owner| connection.is_none_or(|number| owner.number == number))
        })
    }

    fn declare_exchange(
        &mut self,
        name: &Arc<str>,
        properties: &ExchangeProperties,
        elsewhere: Counts,
    ) -> Result<(), RoutingError> {
        if **name == *DEFAULT_EXCHANGE {
            return Err(RoutingError::DefaultExchange);
        }
        let named = Destination::Exchange(name.clone());
        if let Some(known) = self.exchange(name) {
            return check_same(named, known.properties.listed(), properties.listed());
        }
        check_length("exchange name", name)?;
        check_length("exchange name", properties.alternate.as_deref().unwrap_or_default())?;
        if name.starts_with(RESERVED_PREFIX) {
            return Err(RoutingError::ReservedName(named));
        }
        properties.check()?;
        check_count("exchanges", elsewhere.exchanges + self.exchanges.len(), EXCHANGES_MAX)?;
        let exchange = Exchange {
            policy: self.policy_of_exchange(name),
            ..Exchange::new(name.clone(), properties.clone())
        };
        Arc::make_mut(&mut self.exchanges).insert_cow(name.clone(), Arc::new(exchange));
        Ok(())
    }

    fn delete_exchange(&mut self, name: &Arc<str>, if_unused: bool) -> Result<(), RoutingError> {
        let Some(exchange) = self.exchange(name) else { return Ok(()) };
        if exchange.is_predeclared() {
            return Err(RoutingError::Predeclared { name: name.clone() });
        }
        if if_unused && !exchange.bindings.is_empty() {
            return Err(RoutingError::InUse { name: name.clone() });
        }
        self.remove_exchanges(vec![name.clone()]);
        Ok(())
    }

    pub(crate) fn declare_queue(&mut self, queue: &Queue, elsewhere: Counts) -> Result<(), RoutingError> {
        let (name, new) = (&queue.name, &queue.properties);
        let named = Destination::Queue(name.clone());
        if let Some(known) = self.queue(name) {
            let known = &known.properties;
            if known.exclusive_to != new.exclusive_to {
                return Err(RoutingError::Locked { name: name.clone(), owner: known.exclusive_to });
            }
            if queue.is_stream() && **name == *Queue::VERSION_CHECK_STREAM {
                return Ok(());
            }
            let with_type = known.has_known_type() && new.has_known_type();
            // Clients that declare the queue again need not know that its settings were changed, as with a policy in
            // RabbitMQ.
            if known.as_declared().any(|declared| declared.listed(with_type) == new.listed(with_type)) {
                return Ok(());
            }
            return check_same(named, known.listed(with_type), new.listed(with_type));
        }
        check_name("queue name", name)?;
        new.check(queue.owns_topic)?;
        check_dead_letter_target(&new.options.dead_letter_exchange, &new.options.dead_letter_routing_key)?;
        if name.starts_with(RESERVED_PREFIX) && !name.starts_with(Queue::GENERATED_PREFIX) {
            return Err(RoutingError::ReservedName(named));
        }
        check_count("queues", elsewhere.queues + self.queues.len(), QUEUES_MAX)?;
        let queue = self.with_policies(queue);
        Arc::make_mut(&mut self.queues).insert_cow(name.clone(), Arc::new(queue));
        Ok(())
    }

    fn alter_queue(&mut self, before: &Queue, after: &Arc<Queue>) -> Result<(), RoutingError> {
        let name = &before.name;
        let known = self.queue(name).filter(|known| known.topic == before.topic);
        let known = known.ok_or_else(|| RoutingError::NotFound(Destination::Queue(name.clone())))?;
        let known = known.without_policy();
        if known == **after {
            return Ok(());
        }
        let settings = &after.properties.options;
        if known != before.without_policy() || **after != before.altered(settings) {
            return Err(RoutingError::ChangedMeanwhile { name: name.clone() });
        }
        check_dead_letter_target(&settings.dead_letter_exchange, &settings.dead_letter_routing_key)?;
        after.properties.check(after.owns_topic)?;
        let after = self.with_policies(after);
        Arc::make_mut(&mut self.queues).insert_cow(name.clone(), Arc::new(after));
        Ok(())
    }

    /// Copies a part of the map, so call this only for a change.
    fn properties_mut(&mut self, queue: &Arc<str>) -> &mut QueueProperties {
        let queue = Arc::make_mut(&mut self.queues).get_mut_cow(queue).expect("the caller has found it");
        &mut Arc::make_mut(queue).properties
    }

    fn delete_queues(&mut self, queues: Vec<Arc<Queue>>) -> Vec<Arc<Queue>> {
        if queues.is_empty() {
            return queues;
        }
        for queue in &queues {
            Arc::make_mut(&mut self.queues).remove_cow(&queue.name);
        }
        let names = queues.iter().map(|queue| Destination::Queue(queue.name.clone()));
        let unused = names.flat_map(|name| self.remove_bindings_to(name)).collect();
        self.remove_exchanges(unused);
        queues
    }

    fn bind(&mut self, binding: &Binding, elsewhere: Counts) -> Result<(), RoutingError> {
        if *binding.exchange == *DEFAULT_EXCHANGE {
            return Err(RoutingError::DefaultExchange);
        }
        let missing = |exchange: &Arc<str>| RoutingError::NotFound(Destination::Exchange(exchange.clone()));
        let exchange = self.exchange(&binding.exchange).ok_or_else(|| missing(&binding.exchange))?;
        match &binding.destination {
            Destination::Exchange(name) if **name == *DEFAULT_EXCHANGE => {
                return Err(RoutingError::DefaultExchange);
            }
            Destination::Exchange(name) if self.exchange(name).is_none() => return Err(missing(name)),
            Destination::Queue(name) if self.queue(name).is_none() => {
                return Err(RoutingError::NotFound(binding.destination.clone()));
            }
            Destination::Queue(name) if self.queue(name).is_some_and(|queue| queue.is_read_only()) => {
                return Err(RoutingError::ReadOnly { name: name.clone() });
            }
            _ => {}
        }
        check_length("routing key", &binding.routing_key)?;
        binding.check_arguments(exchange.properties.kind == ExchangeKind::Headers)?;
        if self.bindings.contains(binding) {
            return Ok(());
        }
        if exchange.properties.kind == ExchangeKind::ConsistentHash {
            exchange.check_weight(binding)?;
        }
        check_count("bindings", elsewhere.bindings + self.bindings.len(), BINDINGS_MAX)?;
        let binding = Arc::new(binding.clone());
        Arc::make_mut(&mut self.bindings).insert_cow(binding.clone());
        let exchange = Arc::make_mut(&mut self.exchanges).get_mut_cow(&binding.exchange);
        Arc::make_mut(exchange.expect("it was found above")).bindings.insert(binding);
        Ok(())
    }

    fn unbind(&mut self, binding: &Binding) -> Result<(), RoutingError> {
        if *binding.exchange == *DEFAULT_EXCHANGE {
            return Err(RoutingError::DefaultExchange);
        }
        if self.bindings.contains(binding) {
            Arc::make_mut(&mut self.bindings).remove_cow(binding);
            let unused = self.remove_from_exchange(binding);
            self.remove_exchanges(unused.into_iter().collect());
        }
        Ok(())
    }

    /// Removes exchanges and their bindings. Also removes auto-delete exchanges that lose their last binding as a
    /// result.
    fn remove_exchanges(&mut self, mut names: Vec<Arc<str>>) {
        while let Some(name) = names.pop() {
            let Some(exchange) = Arc::make_mut(&mut self.exchanges).remove_cow(&name) else { continue };
            assert!(!exchange.is_predeclared(), "the predeclared exchange '{name}' is removed");
            let bindings = Arc::make_mut(&mut self.bindings);
            exchange.bindings.all(&mut |binding| {
                bindings.remove_cow(binding);
            });
            names.extend(self.remove_bindings_to(Destination::Exchange(name)));
        }
    }

    /// Removes all bindings to a destination. Returns the auto-delete exchanges that lost their last binding.
    fn remove_bindings_to(&mut self, destination: Destination) -> Vec<Arc<str>> {
        let bindings: Vec<Arc<Binding>> = self.bindings_to(destination.clone()).cloned().collect();
        let mut unused = Vec::new();
        for binding in bindings {
            Arc::make_mut(&mut self.bindings).remove_cow(&binding);
            unused.extend(self.remove_from_exchange(&binding));
        }
        debug_assert!(
            self.bindings_to(destination.clone()).next().is_none(),
            "a binding outlives its {destination}"
        );
        unused
    }

    /// Removes a binding from its exchange. Returns the exchange's name if it is to be deleted.
    fn remove_from_exchange(&mut self, binding: &Binding) -> Option<Arc<str>> {
        let exchange = Arc::make_mut(&mut self.exchanges).get_mut_cow(&binding.exchange)?;
        let exchange = Arc::make_mut(exchange);
        exchange.bindings.remove(binding);
        let is_unused = exchange.properties.is_auto_delete && exchange.bindings.is_empty();
        is_unused.then(|| exchange.name.clone())
    }
}

/// Checks that a repeated declaration matches the properties of the existing exchange or queue.
fn check_same(existing: Destination, current: Vec<Property>, new: Vec<Property>) -> Result<(), RoutingError> {
    let different = current.into_iter().zip(new).find(|(current, new)| current != new);
    different.map_or(Ok(()), |((property, current), (_, requested))| {
        Err(RoutingError::Different { existing, property, current, requested })
    })
}

fn check_dead_letter_target(
    exchange: &Option<Arc<str>>,
    routing_key: &Option<Arc<str>>,
) -> Result<(), RoutingError> {
    check_length("exchange name", exchange.as_deref().unwrap_or_default())?;
    check_length("routing key", routing_key.as_deref().unwrap_or_default())
}

/// Checks a name that must not be empty.
pub(crate) fn check_name(what: &'static str, name: &str) -> Result<(), RoutingError> {
    if name.is_empty() {
        return Err(RoutingError::InvalidLength { what, bytes: 0, max: ROUTING_NAME_BYTES_MAX });
    }
    check_length(what, name)
}

fn check_length(what: &'static str, text: &str) -> Result<(), RoutingError> {
    check_bytes(what, text.len(), ROUTING_NAME_BYTES_MAX)
}

pub(crate) fn check_bytes(what: &'static str, bytes: usize, max: usize) -> Result<(), RoutingError> {
    if bytes > max { Err(RoutingError::InvalidLength { what, bytes, max }) } else { Ok(()) }
}

pub(crate) fn check_count(what: &'static str, count: usize, max: usize) -> Result<(), RoutingError> {
    if count >= max { Err(RoutingError::TooMany { what, max }) } else { Ok(()) }
}
