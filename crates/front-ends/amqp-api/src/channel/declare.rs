//! Declares and deletes exchanges and queues, and binds them.

use highwater_amqp_wire::methods::{
    ExchangeBindOk, ExchangeDeclare, ExchangeDeclareOk, ExchangeDelete, ExchangeDeleteOk, ExchangeUnbindOk,
    QueueBindOk, QueueDeclare, QueueDeclareOk, QueueDelete, QueueDeleteOk, QueuePurgeOk, QueueUnbindOk,
};
use highwater_amqp_wire::{Method, ReplyCode, Table};
use highwater_consumer_groups::share::ShareBacklog;
use highwater_gateway::to;
use highwater_queues::{QueueDeclaration, message};
use highwater_routing::{Binding, Destination, ExchangeProperties, Queue, storable_arguments};

use super::Channel;
use super::stream::refuse_stream;
use crate::exception::Exception;

impl Channel {
    /// Handles the methods of the AMQP classes `exchange` and `queue`.
    pub(super) async fn handle_declaration(&mut self, method: Method) -> Result<(), Exception> {
        match without_line_breaks(method) {
            Method::ExchangeDeclare(declare) => self.declare_exchange(&declare).await?,
            Method::ExchangeDelete(delete) => self.delete_exchange(&delete).await?,
            Method::ExchangeBind(bind) => {
                let destination = Destination::Exchange(bind.destination.as_str().into());
                let binding = binding(destination, &bind.source, &bind.routing_key, &bind.arguments);
                self.context.queues.bind(binding).await?;
                self.reply_unless(bind.nowait, ExchangeBindOk {});
            }
            Method::ExchangeUnbind(unbind) => {
                let destination = Destination::Exchange(unbind.destination.as_str().into());
                let binding = binding(destination, &unbind.source, &unbind.routing_key, &unbind.arguments);
                self.context.queues.unbind(binding).await?;
                self.reply_unless(unbind.nowait, ExchangeUnbindOk {});
            }
            Method::QueueDeclare(declare) => self.declare_queue(declare).await?,
            Method::QueueBind(bind) => {
                let queue = self.queue_name(&bind.queue)?;
                // As in RabbitMQ, if both the queue name and the routing key are empty, the last declared
                // queue's name is used for both.
                let is_unnamed = bind.queue.is_empty() && bind.routing_key.is_empty();
                let key = if is_unnamed { queue } else { &bind.routing_key };
                let binding = binding(Destination::Queue(queue.into()), &bind.exchange, key, &bind.arguments);
                self.context.queues.bind(binding).await?;
                self.reply_unless(bind.nowait, QueueBindOk {});
            }
            Method::QueueUnbind(unbind) => {
                let queue = Destination::Queue(self.queue_name(&unbind.queue)?.into());
                let binding = binding(queue, &unbind.exchange, &unbind.routing_key, &unbind.arguments);
                self.context.queues.unbind(binding).await?;
                self.reply(QueueUnbindOk {});
            }
            Method::QueuePurge(purge) => {
                let queue = self.context.queues.find(to::DeleteRecords, self.queue_name(&purge.queue)?).await?;
                refuse_stream(queue.queue(), "queue.purge")?;
                let purged = self.context.queues.purge_found(&queue).await?;
                self.reply_unless(purge.nowait, QueuePurgeOk { message_count: clamp(purged) });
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
        let (queues, name) = (&self.context.queues, declare.exchange.as_str());
        match declare.passive {
            true => queues.find_exchange(name).await?,
            false => queues.declare_exchange(name, exchange_properties(declare)?).await?,
        }
        self.reply_unless(declare.nowait, ExchangeDeclareOk {});
        Ok(())
    }

    async fn delete_exchange(&self, delete: &ExchangeDelete) -> Result<(), Exception> {
        self.context.queues.delete_exchange(&delete.exchange, delete.if_unused).await?;
        self.reply_unless(delete.nowait, ExchangeDeleteOk {});
        Ok(())
    }

    async fn declare_queue(&mut self, declare: QueueDeclare) -> Result<(), Exception> {
        if self.is_reply_address(&declare.queue).await {
            let declared = QueueDeclareOk { queue: declare.queue, message_count: 0, consumer_count: 1 };
            self.reply_unless(declare.nowait, declared);
            return Ok(());
        }
        let (name, backlog) = match declare.passive {
            true => self.find_declared(self.queue_name(&declare.queue)?).await?,
            false => self.create_queue(&declare).await?,
        };
        let declared = QueueDeclareOk {
            queue: name.clone(),
            message_count: clamp(backlog.waiting),
            consumer_count: clamp(backlog.consumers as u64),
        };
        self.last_queue = name;
        self.reply_unless(declare.nowait, declared);
        Ok(())
    }

    /// Returns the name and the length of a queue that must exist.
    async fn find_declared(&self, name: &str) -> Result<(String, ShareBacklog), Exception> {
        let queues = &self.context.queues;
        let found = queues.find(to::DescribeTopic, name).await?;
        if found.queue().properties.options.expires_ms.is_some() {
            queues.note_use(&found).await?;
        }
        Ok((found.queue().name.to_string(), queues.count(&found).await?))
    }

    /// Creates a queue, unless it exists with the same properties. Returns its name and its length.
    async fn create_queue(&self, declare: &QueueDeclare) -> Result<(String, ShareBacklog), Exception> {
        let (queues, random) = (&self.context.queues, self.context.services.gateway.random());
        let name = match declare.queue.as_str() {
            "" => format!("{}{:016x}{:016x}", Queue::GENERATED_PREFIX, random.next_u64(), random.next_u64()),
            name => name.to_owned(),
        };
        let declaration = QueueDeclaration {
            is_durable: declare.durable,
            is_auto_delete: declare.auto_delete,
            is_exclusive: declare.exclusive,
            arguments: storable_arguments(message::arguments(&declare.arguments)),
        };
        let (declared, is_new) = queues.declare_queue(&name, declaration).await?;
        let queue = declared.queue();
        // A new queue has neither messages nor consumers.
        let backlog =
            if is_new && queue.owns_topic { ShareBacklog::default() } else { queues.count(&declared).await? };
        Ok((queue.name.to_string(), backlog))
    }

    async fn delete_queue(&self, delete: &QueueDelete) -> Result<(), Exception> {
        let queues = &self.context.queues;
        let name = self.queue_name(&delete.queue)?;
        let queue = match queues.find(to::DeleteTopic, name).await.map_err(Exception::from) {
            Ok(queue) => queue,
            // As in RabbitMQ, deleting a queue that does not exist succeeds.
            Err(exception) if exception.code == ReplyCode::NotFound => {
                self.reply_unless(delete.nowait, QueueDeleteOk::default());
                return Ok(());
            }
            Err(exception) => return Err(exception),
        };
        let waiting = queues.delete_unless(&queue, delete.if_unused, delete.if_empty).await?;
        self.reply_unless(delete.nowait, QueueDeleteOk { message_count: clamp(waiting) });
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

fn exchange_properties(declare: &ExchangeDeclare) -> Result<ExchangeProperties, Exception> {
    Ok(ExchangeProperties {
        is_durable: declare.durable,
        is_auto_delete: declare.auto_delete,
        is_internal: declare.internal,
        ..ExchangeProperties::parse(
            &declare.r#type,
            storable_arguments(message::arguments(&declare.arguments)),
        )?
    })
}

fn clamp(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn binding(destination: Destination, exchange: &str, routing_key: &str, arguments: &Table) -> Binding {
    let arguments = message::arguments(arguments);
    Binding { destination, exchange: exchange.into(), routing_key: routing_key.into(), arguments }
}
