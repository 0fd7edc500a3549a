//! The rights for declarations, bindings and policies. Each of them can also divert the messages of other clients.

use highwater_access::{HostRight, Operation};
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_gateway::to;
use highwater_routing::{Binding, DEFAULT_EXCHANGE, Destination, ExchangeProperties, Policy, QueueProperties};

use super::{Named, denied_names};
use crate::QueueSession;

impl QueueSession {
    /// Checks that the client may declare a queue with these properties.
    pub fn check_queue_declaration(&self, name: &str, properties: &QueueProperties) -> Result<(), BrokerError> {
        let options = &properties.options;
        self.check_queue(to::CreateTopic, name)?;
        if let Some(source) = &options.source {
            self.rights().require(to::Consume, &source.topic)?;
        }
        match &options.dead_letter_exchange {
            // As in RabbitMQ, an account needs no further permission to repeat a declaration.
            Some(_) if self.has_permissions() && self.queues().known_queue(name).is_some() => Ok(()),
            Some(exchange) => {
                self.check_dead_letters(name, exchange, options.dead_letter_routing_key.as_deref())
            }
            None => Ok(()),
        }
    }

    /// Checks that the client may send the dead letters of a queue to an exchange, with this routing key or their own.
    pub(crate) fn check_dead_letters(
        &self,
        queue: &str,
        exchange: &str,
        routing_key: Option<&str>,
    ) -> Result<(), BrokerError> {
        // Whoever chooses where the messages go can read them there.
        self.check_queue(to::Consume, queue)?;
        self.check_next_exchange(exchange, routing_key)
    }

    /// Checks that the client may read the topic that a new queue would adopt. The queue's limits and policies would
    /// otherwise copy that topic's records to other queues.
    pub(crate) async fn check_adoption(&self, queue: &str) -> Result<(), BrokerError> {
        let topic = self.usual_topic(queue);
        let is_new = || self.host().is_default() && self.queues().known_queue(queue).is_none();
        if self.rights().may(to::Consume, &topic) || !is_new() {
            return Ok(());
        }
        self.broker.cluster().refresh().await?;
        if is_new() && self.broker.queues().has_topic(&topic) {
            self.rights().require(to::Consume, &topic)?;
        }
        Ok(())
    }

    /// Checks that the client may declare an exchange with these properties.
    pub fn check_exchange_declaration(
        &self,
        name: &str,
        properties: &ExchangeProperties,
    ) -> Result<(), BrokerError> {
        self.check_exchange(to::CreateTopic, name)?;
        let Some(alternate) = &properties.alternate else { return Ok(()) };
        if self.has_permissions() {
            if self
                .broker
                .queues()
                .hosts()
                .get(self.host())
                .is_some_and(|host| host.routing.exchange(name).is_some())
            {
                return Ok(());
            }
            self.check_exchange(to::Consume, name)?;
        }
        self.check_next_exchange(alternate, None)
    }

    /// Checks that the client may add or remove a binding.
    pub fn check_binding(&self, binding: &Binding) -> Result<(), BrokerError> {
        self.check_source(&binding.exchange, &binding.routing_key)?;
        match &binding.destination {
            Destination::Exchange(name) if name.is_empty() => self.check_exchange(to::Produce, name),
            Destination::Exchange(name) => self.check_next_exchange(name, None),
            Destination::Queue(name) => self.check_bound_queue(name),
        }
    }

    /// Checks that the client may take the messages with a routing key from an exchange.
    pub(crate) fn check_source(&self, exchange: &str, routing_key: &str) -> Result<(), BrokerError> {
        self.check_exchange(to::Consume, exchange)?;
        let Some(permissions) = self.rights().permissions_in(self.host()) else { return Ok(()) };
        self.check_routing_key(&permissions, HostRight::Read, exchange, routing_key)
    }

    /// Checks that the client may make a queue the destination of a binding.
    pub(crate) fn check_bound_queue(&self, name: &str) -> Result<(), BrokerError> {
        let found = self.queues().known_queue(name);
        let mut target = self.queue_target::<to::Produce>(name, found.as_ref());
        target.named = target.named.and(Some(Named::queue(name)));
        self.require(to::Produce, &target, Some(name))
    }

    /// Checks that the client may set a policy with a pattern. Such a policy never applies to an adopted topic.
    pub fn check_policy(&self, policy: &Policy) -> Result<(), BrokerError> {
        let (rights, host, settings) = (self.rights(), self.host(), &policy.settings);
        rights.require_policymaker(host)?;
        if rights.may(to::AlterCluster, "") {
            return self.check_policy_sources(policy);
        }
        self.check_policy_change()?;
        self.check_policy_effect(Operation::AlterConfigs)?;
        if policy.definition().contains_key("expires") {
            self.check_policy_effect(Operation::Delete)?;
        }
        let key = settings.dead_letter_routing_key.as_deref();
        // A routing key alone can join the exchange that a queue names itself.
        if let Some(exchange) = settings.dead_letter_exchange.as_deref().or(key.and(Some(DEFAULT_EXCHANGE))) {
            self.check_queues_behind(exchange, key)?;
        }
        settings.alternate_exchange.iter().try_for_each(|exchange| self.check_queues_behind(exchange, None))
    }

    /// Checks that a client with the right to alter the cluster may read what a policy would send to other queues.
    pub(crate) fn check_policy_sources(&self, policy: &Policy) -> Result<(), BrokerError> {
        self.check_policy_change()?;
        if policy.diverts() {
            // The policy also applies to future queues.
            return self.rights().require_on_all_topics(to::Consume);
        }
        let has_dead_letters = |found: &&QueueOnTopic| {
            found.queue.properties.options.dead_letter_exchange.is_some() && policy.selects(&found.queue)
        };
        self.queues()
            .queues()
            .iter()
            .filter(has_dead_letters)
            .try_for_each(|found| self.check_found_queue(to::Consume, found))
    }

    /// Checks that no rule denies the client to read a queue of the host. Any limit can turn the messages of a future queue
    /// into dead letters, and so can a deletion that lets another policy apply.
    pub fn check_policy_change(&self) -> Result<(), BrokerError> {
        self.check_policy_effect(Operation::Read)
    }

    /// Checks that no rule denies the client an operation that a policy could perform on any queue of the host.
    fn check_policy_effect(&self, operation: Operation) -> Result<(), BrokerError> {
        let host = self.host();
        if !self.rights().is_denied_in(operation, host) {
            return Ok(());
        }
        Err(self.rights().refuse(&format_args!(
            "a rule denies `{operation}` on some queues of vhost '{host}', and a policy can apply to any of them, so \
             changes of its policies are"
        )))
    }

    /// Checks that no rule forbids an administrator to delete the topics of the host's queues.
    pub fn check_host_deletion(&self) -> Result<(), BrokerError> {
        let rights = self.rights();
        for found in self.queues().queues().iter().filter(|found| found.queue.owns_topic) {
            let topic = found.topic_name.as_str();
            if !rights.enforces_accounts() || rights.is_denied(Operation::Delete, topic) {
                rights.require(to::DeleteTopic, topic)?;
            }
        }
        Ok(())
    }

    /// Checks that the client may lead messages on to an exchange. `routing_key` is the one that they all get.
    fn check_next_exchange(&self, exchange: &str, routing_key: Option<&str>) -> Result<(), BrokerError> {
        let (rights, target) = (self.rights(), self.exchange_target(exchange));
        match (exchange, routing_key) {
            (DEFAULT_EXCHANGE, Some(queue)) => self.check_queue(to::Produce, queue),
            (DEFAULT_EXCHANGE, None) if self.is_permitted::<to::Produce>(&target) => Ok(()),
            // The messages can reach every queue.
            (DEFAULT_EXCHANGE, None) => rights.require_on_all_topics(to::Produce),
            _ if rights.may(to::Produce, &target.topic) => Ok(()),
            _ => {
                self.require(to::Produce, &target, None)?;
                self.check_queues_behind(exchange, routing_key)
            }
        }
    }

    /// Checks that an exchange leads to no topic that is closed to the client's account.
    fn check_queues_behind(&self, exchange: &str, routing_key: Option<&str>) -> Result<(), BrokerError> {
        let (rights, hosts) = (self.rights(), self.broker.queues().hosts());
        // Only `/` has queues on adopted topics that can be written to.
        let has_closed_topics = self.host().is_default() || rights.is_denied_in(Operation::Write, self.host());
        let Some(host) = hosts.get(self.host()).filter(|_| has_closed_topics) else { return Ok(()) };
        for found in host
            .routing
            .queues_behind(exchange, routing_key)
            .into_iter()
            .filter_map(|name| self.queues().known_queue(name))
        {
            let topic = found.topic_name.as_str();
            if !found.queue.owns_topic
                || denied_names(&found).any(|name| rights.is_denied(Operation::Write, name))
            {
                rights.require_hidden(
                    to::Produce,
                    topic,
                    &format_args!("the topics of all queues behind exchange '{exchange}'"),
                )?;
            }
        }
        Ok(())
    }
}
