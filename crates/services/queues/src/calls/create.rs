//! `CreateQueue` and `AlterQueue`, which also create the queue for dead letters.

use highwater_broker::{BrokerError, QueueError};
use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, Overflow, QueueOptions, QueueProperties, RoutingError};

use super::broker_error;
use super::settings::{self, SettingsChange};
use crate::QueueSession;
use crate::rights::{OnQueue, queue_of};

/// Creates a queue, unless it exists with the same settings.
impl AdminCall<QueueSession> for v1::CreateQueueRequest {
    type Right = OnQueue<to::CreateTopic>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        queues.check_dead_letter_queue(&self.name, &self.dead_letter_queue)?;
        let mut options = settings::of_new(&self)?;
        // A request that names no overflow also accepts a queue that was created to drop.
        let drops = |known: &QueueOptions| known.overflow == Overflow::DropHead;
        if self.overflow() == v1::QueueOverflow::Unspecified
            && queues.queues().known_queue(&self.name).is_some_and(|known| {
                drops(known.queue.properties.declared.as_deref().unwrap_or(known.queue.own_options()))
            })
        {
            options.overflow = Overflow::DropHead;
        }
        let properties = durable(options);
        queues.prepare_dead_letter_queue(&self.name, &self.dead_letter_queue).await?;
        let (created, is_new) = queues.declare_checked(&self.name, properties).await.map_err(broker_error)?;
        Ok(v1::CreateQueueResponse {
            is_new,
            topic: created.topic_name.to_string(),
            is_ordered: !self.order_by.is_empty(),
        })
    }
}

/// Changes the settings of a queue.
impl AdminCall<QueueSession> for v1::AlterQueueRequest {
    type Right = OnQueue<to::AlterTopicSettings>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let found = queue_of(call).await?;
        let dead_letter_queue = self.dead_letter_queue.clone().unwrap_or_default();
        queues.check_dead_letter_queue(&self.name, &dead_letter_queue)?;
        // A lower limit would turn the waiting messages into dead letters.
        if found.queue().properties.options.dead_letter_exchange.is_some() {
            queues.check_found_queue(to::Consume, &found.found)?;
        }
        let change = SettingsChange::new(self)?;
        queues.prepare_dead_letter_queue(&found.queue().name, &dead_letter_queue).await?;
        let altered =
            queues.broker.queues().alter_queue(found.queue(), |settings| change.apply(settings)).await;
        altered.map(|()| v1::AlterQueueResponse {}).map_err(broker_error)
    }
}

impl QueueSession {
    fn check_dead_letter_queue(&self, queue: &str, name: &str) -> Result<(), BrokerError> {
        if name.is_empty() { Ok(()) } else { self.check_dead_letters(queue, DEFAULT_EXCHANGE, Some(name)) }
    }

    /// Creates the queue that receives the dead letters of another one. If it exists, checks that the client may write to it.
    /// Does nothing if its name is empty.
    pub(super) async fn prepare_dead_letter_queue(
        &self,
        queue: &str,
        dead_letter_queue: &str,
    ) -> Result<(), BrokerError> {
        if dead_letter_queue.is_empty() {
            return Ok(());
        }
        if queue == dead_letter_queue {
            let message = "a queue cannot receive its own dead letters; name another queue for them";
            return Err(BrokerError::invalid_request(message));
        }
        // This node may have missed the deletion of that queue.
        self.broker.cluster().refresh().await?;
        let prepared = match self.find_existing(to::Produce, dead_letter_queue).await {
            Err(QueueError::Routing(RoutingError::NotFound(_))) => {
                self.check_queue(to::CreateTopic, dead_letter_queue)?;
                self.declare_checked(dead_letter_queue, durable(QueueOptions::default())).await.map(drop)
            }
            found => found.map(drop),
        };
        prepared.map_err(broker_error)
    }
}

/// RabbitMQ's clients declare most queues as durable, and a repeated declaration must have the same properties.
fn durable(options: QueueOptions) -> QueueProperties {
    QueueProperties { is_durable: true, options, ..QueueProperties::default() }
}
