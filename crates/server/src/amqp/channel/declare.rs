//! Declares and deletes exchanges and queues, and binds them.

use highwater_access::{Operation, Resource};
use highwater_amqp::methods::{
    ExchangeBindOk, ExchangeDeclare, ExchangeDeclareOk, ExchangeDelete, ExchangeDeleteOk, ExchangeUnbindOk,
    QueueBindOk, QueueDeclare, QueueDeclareOk, QueueDelete, QueueDeleteOk, QueuePurgeOk, QueueUnbindOk,
};
use highwater_amqp::{Method, ReplyCode, Table};
use highwater_broker::QueueOnTopic;
use highwater_routing::{Binding, DEFAULT_EXCHANGE, Destination, Queue, QueueOptions, QueueProperties};

use super::{Channel, ChannelContext};
use crate::access::permissions::{check_found_queue, check_queue};
use crate::amqp::arguments::{
    QUORUM_DELIVERY_LIMIT, binding_arguments, exchange_properties, expects_delivery_limit, queue_options,
};
use crate::amqp::exception::Exception;
use crate::queues::QueueTopic;

impl Channel {
    /// Handles the methods of the AMQP classes `exchange` and `queue`.
    pub(super) async fn handle_declaration(&mut self, method: Method) -> Result<(), Exception> {
        match without_line_breaks(method) {
            Method::ExchangeDeclare(declare) => self.declare_exchange(&declare).await?,
            Method::ExchangeDelete(delete) => self.delete_exchange(&delete).await?,
            Method::ExchangeBind(bind) => {
                let destination = Destination::Exchange(bind.destination.as_str().into());
                let binding = self.binding(destination, &bind.source, &bind.routing_key, &bind.arguments)?;
                self.context.services.broker.queues().bind(binding, self.context.connection).await?;
                self.reply(bind.nowait, ExchangeBindOk {});
            }
            Method::ExchangeUnbind(unbind) => {
                let destination = Destination::Exchange(unbind.destination.as_str().into());
                let binding =
                    self.binding(destination, &unbind.source, &unbind.routing_key, &unbind.arguments)?;
                self.context.services.broker.queues().unbind(binding, self.context.connection).await?;
                self.reply(unbind.nowait, ExchangeUnbindOk {});
            }
            Method::QueueDeclare(declare) => self.declare_queue(declare).await?,
            Method::QueueBind(bind) => {
                let queue = self.queue_name(&bind.queue)?;
                // As in RabbitMQ, if both the queue name and the routing key are empty, the last declared
                // queue's name is used for both.
                let is_unnamed = bind.queue.is_empty() && bind.routing_key.is_empty();
                let key = if is_unnamed { queue } else { &bind.routing_key };
                let binding =
                    self.binding(Destination::Queue(queue.into()), &bind.exchange, key, &bind.arguments)?;
                self.context.services.broker.queues().bind(binding, self.context.connection).await?;
                self.reply(bind.nowait, QueueBindOk {});
            }
            Method::QueueUnbind(unbind) => {
                let queue = Destination::Queue(self.queue_name(&unbind.queue)?.into());
                let binding = self.binding(queue, &unbind.exchange, &unbind.routing_key, &unbind.arguments)?;
                self.context.services.broker.queues().unbind(binding, self.context.connection).await?;
                self.reply(false, QueueUnbindOk {});
            }
            Method::QueuePurge(purge) => {
                let name = self.queue_name(&purge.queue)?;
                let queue = QueueTopic::from(self.find_queue(name, Operation::Delete).await?);
                let purged = self.context.services.engine.purge(&queue).await?;
                self.reply(purge.nowait, QueuePurgeOk { message_count: clamp(purged) });
            }
            Method::QueueDelete(delete) => self.delete_queue(&delete).await?,
            other => {
                let reason = "clients cannot send this method on this channel";
                return Err(Exception::new(ReplyCode::CommandInvalid, reason).caused_by(other.id()));
            }
        }
        Ok(())
    }

    async fn declare_exchange(&self, declare: &ExchangeDeclare) -> Result<(), Exception> {
        let queues = self.context.services.broker.queues();
        let name = declare.exchange.as_str();
        match declare.passive {
            true => {
                self.context.rights.check(Operation::Describe, Resource::topic(name))?;
                queues.exchange(name).await?;
            }
            false => {
                self.context.rights.check(Operation::Create, Resource::topic(name))?;
                let properties = exchange_properties(declare)?;
                if let Some(alternate) = &properties.alternate {
                    self.check_next_exchange(alternate, None)?;
                }
                queues.declare_exchange(name, properties).await?;
            }
        }
        self.reply(declare.nowait, ExchangeDeclareOk {});
        Ok(())
    }

    async fn delete_exchange(&self, delete: &ExchangeDelete) -> Result<(), Exception> {
        self.context.rights.check(Operation::Delete, Resource::topic(&delete.exchange))?;
        self.context.services.broker.queues().delete_exchange(&delete.exchange, delete.if_unused).await?;
        self.reply(delete.nowait, ExchangeDeleteOk {});
        Ok(())
    }

    /// Checks that the client may write to an exchange for dead letters, or to an alternate exchange, which dead letters can
    /// reach too. This is the only check, because the node publishes dead letters with its own rights. `routing_key` is the
    /// one that dead letters get.
    fn check_next_exchange(&self, exchange: &str, routing_key: Option<&str>) -> Result<(), Exception> {
        let ChannelContext { services, rights, .. } = &self.context;
        let checked = match (exchange, routing_key) {
            (DEFAULT_EXCHANGE, Some(queue)) => check_queue(rights, &services.broker, Operation::Write, queue),
            // The messages can reach every queue.
            (DEFAULT_EXCHANGE, None) => rights.check_all_topics(Operation::Write),
            (exchange, _) => rights.check(Operation::Write, Resource::topic(exchange)),
        };
        Ok(checked?)
    }

    /// Builds a binding. Checks that the client may read from the exchange and write to the destination.
    fn binding(
        &self,
        destination: Destination,
        exchange: &str,
        routing_key: &str,
        arguments: &Table,
    ) -> Result<Binding, Exception> {
        let ChannelContext { services, rights, .. } = &self.context;
        rights.check(Operation::Read, Resource::topic(exchange))?;
        match &destination {
            Destination::Exchange(name) => rights.check(Operation::Write, Resource::topic(name))?,
            Destination::Queue(name) => check_queue(rights, &services.broker, Operation::Write, name)?,
        }
        let arguments = binding_arguments(arguments);
        Ok(Binding { destination, exchange: exchange.into(), routing_key: routing_key.into(), arguments })
    }

    async fn declare_queue(&mut self, declare: QueueDeclare) -> Result<(), Exception> {
        if self.is_reply_address(&declare.queue).await {
            let declared = QueueDeclareOk { queue: declare.queue, message_count: 0, consumer_count: 1 };
            self.reply(declare.nowait, declared);
            return Ok(());
        }
        let services = &self.context.services;
        let (queue, is_new) = match declare.passive {
            true => {
                let name = self.queue_name(&declare.queue)?;
                (self.find_queue(name, Operation::Describe).await?, false)
            }
            false => self.create_queue(&declare).await?,
        };
        let name = queue.queue.name.to_string();
        let properties = &queue.queue.properties;
        // The client may be about to consume an auto-delete queue that has just lost its consumers.
        let is_awaited = properties.is_auto_delete && !declare.passive;
        if !is_new && (is_awaited || properties.options.expires_ms.is_some()) {
            // Ignore the error: if a consumer has exclusive access, the queue is in use anyway.
            let _ = services.engine.note_use(&QueueTopic::from(queue.clone())).await;
        }
        // A new queue has neither messages nor consumers.
        let backlog = match is_new && queue.queue.owns_topic {
            true => highwater_consumer_groups::share::ShareBacklog::default(),
            false => services.engine.count(&QueueTopic::from(queue)).await?,
        };
        let declared = QueueDeclareOk {
            queue: name.clone(),
            message_count: clamp(backlog.waiting),
            consumer_count: clamp(backlog.consumers as u64),
        };
        self.last_queue = name;
        self.reply(declare.nowait, declared);
        Ok(())
    }

    /// Creates a queue, unless it exists with the same properties. Returns the queue, and whether it is new.
    async fn create_queue(&self, declare: &QueueDeclare) -> Result<(QueueOnTopic, bool), Exception> {
        let services = &self.context.services;
        let random = services.broker.random();
        let name = match declare.queue.as_str() {
            "" => format!("{}{:016x}{:016x}", Queue::GENERATED_PREFIX, random.next_u64(), random.next_u64()),
            name => name.to_owned(),
        };
        check_queue(&self.context.rights, &services.broker, Operation::Create, &name)?;
        let options = queue_options(&name, &declare.arguments)?;
        if let Some(exchange) = &options.dead_letter_exchange {
            self.check_next_exchange(exchange, options.dead_letter_routing_key.as_deref())?;
        }
        let properties = QueueProperties {
            is_durable: declare.durable,
            is_auto_delete: declare.auto_delete,
            exclusive_to: declare.exclusive.then_some(self.context.connection),
            options,
            declared: None,
            policy: None,
        };
        let (declared, is_new) = services.broker.queues().declare_queue(&name, properties).await?;
        if !is_new {
            check_found_queue(&self.context.rights, Operation::Create, &declared)?;
        }
        // Without a dead-letter exchange, the limit would drop a confirmed message.
        let options = &declared.queue.properties.options;
        let needs_limit = options.dead_letter_exchange.is_some() && options.delivery_limit.is_none();
        if is_new && needs_limit && expects_delivery_limit(&declare.arguments) {
            let set_limit = |options: &mut QueueOptions| options.delivery_limit = Some(QUORUM_DELIVERY_LIMIT);
            services.broker.queues().alter_queue(&declared.queue, set_limit).await?;
        }
        Ok((declared, is_new))
    }

    async fn delete_queue(&self, delete: &QueueDelete) -> Result<(), Exception> {
        let services = &self.context.services;
        let name = self.queue_name(&delete.queue)?;
        let queue = match self.find_queue(name, Operation::Delete).await {
            Ok(queue) => queue,
            // As in RabbitMQ, deleting a queue that does not exist succeeds.
            Err(exception) if exception.code == ReplyCode::NotFound => {
                self.reply(delete.nowait, QueueDeleteOk::default());
                return Ok(());
            }
            Err(exception) => return Err(exception),
        };
        let (topic, is_conditional) = (QueueTopic::from(queue.clone()), delete.if_unused || delete.if_empty);
        let backlog = match is_conditional {
            true => services.engine.count_with_all_consumers(&topic).await?,
            false => services.engine.count(&topic).await?,
        };
        let obstacle = match (delete.if_unused && backlog.consumers > 0, delete.if_empty && backlog.waiting > 0)
        {
            (true, _) => Some("in use"),
            (_, true) => Some("not empty"),
            _ => None,
        };
        if let Some(obstacle) = obstacle {
            let reason = format!("queue '{name}' in vhost '/' {obstacle}");
            return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
        }
        services.broker.queues().delete_queue(&queue.queue).await?;
        self.reply(delete.nowait, QueueDeleteOk { message_count: clamp(backlog.waiting) });
        Ok(())
    }
}

/// Removes line breaks from the names of queues and exchanges, as RabbitMQ does.
fn without_line_breaks(mut method: Method) -> Method {
    let names = match &mut method {
        Method::ExchangeDeclare(declare) => vec![&mut declare.exchange],
        Method::ExchangeDelete(delete) => vec![&mut delete.exchange],
        Method::ExchangeBind(bind) => vec![&mut bind.source, &mut bind.destination],
        Method::ExchangeUnbind(unbind) => vec![&mut unbind.source, &mut unbind.destination],
        Method::QueueDeclare(declare) => vec![&mut declare.queue],
        Method::QueueBind(bind) => vec![&mut bind.exchange, &mut bind.queue],
        Method::QueueUnbind(unbind) => vec![&mut unbind.exchange, &mut unbind.queue],
        Method::QueuePurge(purge) => vec![&mut purge.queue],
        Method::QueueDelete(delete) => vec![&mut delete.queue],
        _ => Vec::new(),
    };
    for name in names {
        name.retain(|character| !matches!(character, '\r' | '\n'));
    }
    method
}

fn clamp(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
