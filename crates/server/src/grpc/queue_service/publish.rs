//! `PublishMessages` and `SubscribeQueue`: messages for all queues that are interested in them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use highwater_access::Operation;
use highwater_broker::{BrokerError, Routes};
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, ExchangeKind, ExchangeProperties, RoutingError};
use highwater_types::ErrorCode;

use super::{QueueCalls, broker_error, full_queue};
use crate::access::Rights;
use crate::access::permissions::may_create_topic;
use crate::queues::api_messages::new_content;
use crate::queues::copies::{MessageCopy, copies};
use crate::queues::message::header;
use crate::queues::{QueueTopic, Reservation, check_routes, retry};

/// Time after which a message is no longer retried. Shorter than the timeouts of clients, which would publish it again.
const STORE_TIMEOUT: Duration = Duration::from_secs(4);

/// Messages for one queue.
#[derive(Default)]
struct Batch {
    records: Vec<v1::Record>,
    needs_upkeep: bool,
    /// Reserved until the queue contains the messages.
    places: Vec<Reservation>,
}

impl QueueCalls {
    /// Publishes messages to an exchange. Returns the number of queues that got any of them.
    pub(super) async fn publish(
        &self,
        rights: &Rights,
        request: v1::PublishMessagesRequest,
    ) -> Result<u32, BrokerError> {
        let v1::PublishMessagesRequest { exchange, routing_key, messages } = request;
        if exchange == DEFAULT_EXCHANGE {
            return Err(BrokerError::invalid_request(
                "the request names no exchange; to reach a queue, use PutMessages",
            ));
        }
        if messages.is_empty() {
            return Err(BrokerError::invalid_request("the request has no messages; it must have at least one"));
        }
        let mut batches: BTreeMap<QueueTopic, Batch> = BTreeMap::new();
        for message in messages {
            self.route(rights, &exchange, &routing_key, message, &mut batches).await?;
        }
        let queues = u32::try_from(batches.len()).unwrap_or(u32::MAX);
        try_join_all(batches.iter().map(|(topic, batch)| self.store_batch(topic, batch))).await?;
        Ok(queues)
    }

    /// Adds a message to the batches of the queues that it reaches. Nothing is stored yet, so an error affects no queue.
    async fn route(
        &self,
        rights: &Rights,
        exchange: &str,
        routing_key: &str,
        message: v1::NewQueueMessage,
        batches: &mut BTreeMap<QueueTopic, Batch>,
    ) -> Result<(), BrokerError> {
        let (queues, content) = (self.broker.queues(), new_content(message)?);
        let header = |name: &str| header(&content.properties, name);
        let mut routes = queues.route(exchange, [routing_key], &header);
        if routes.as_ref().ok().is_none_or(Routes::is_empty) && queues.catch_up().await? {
            routes = queues.route(exchange, [routing_key], &header);
        }
        let routes = match routes {
            // Nobody has subscribed to anything yet.
            Err(RoutingError::NotFound(_)) => return Ok(()),
            routes => routes.map_err(|error| broker_error(error.into()))?,
        };
        let keys = [routing_key.to_owned()];
        check_routes(rights, &self.broker, exchange, keys.iter(), &content.properties, &routes)
            .map_err(broker_error)?;
        let bytes = content.body.iter().map(|part| part.len() as u64).sum();
        for target in &routes.queues {
            let (topic, options) = (QueueTopic::from(target.clone()), &target.queue.properties.options);
            let place = self.engine.reserve(&topic, options, bytes).await?;
            let place = place.ok_or_else(|| full_queue(&target.queue.name))?;
            batches.entry(topic).or_default().places.push(place);
        }
        for copy in copies(&self.broker, routes, exchange, &keys, &content) {
            let MessageCopy { topic, record, needs_upkeep } = copy;
            let batch = batches.entry(topic).or_default();
            batch.records.push(record);
            batch.needs_upkeep |= needs_upkeep;
        }
        Ok(())
    }

    /// Stores the messages for one queue. Retries while the queue has no leader. Otherwise, the client would also publish
    /// them to the other queues again.
    async fn store_batch(&self, topic: &QueueTopic, batch: &Batch) -> Result<(), BrokerError> {
        let append = move || self.engine.append(topic, batch.records.clone(), STORE_TIMEOUT);
        if let Err(error) = retry(STORE_TIMEOUT, append).await {
            // The queue may have been deleted in the meantime, for example because a program no longer handles events. The others
            // must get the messages nevertheless.
            let cluster = self.broker.cluster();
            let is_deleted = cluster.refresh().await.is_ok() && cluster.topic_name(topic.id).is_none();
            return if is_deleted { Ok(()) } else { Err(error) };
        }
        if batch.needs_upkeep {
            self.engine.note_growth(topic);
        }
        Ok(())
    }

    /// Subscribes a queue to messages of an exchange. Creates the exchange if it does not exist.
    pub(super) async fn subscribe(
        &self,
        rights: &Rights,
        request: v1::SubscribeQueueRequest,
    ) -> Result<(), BrokerError> {
        let v1::SubscribeQueueRequest { queue, exchange, routing_keys } = request;
        let queues = self.broker.queues();
        let found = self.find_shared(rights, Operation::Write, &queue).await?;
        match queues.exchange(&exchange).await.map_err(broker_error) {
            Err(missing) if missing.code == ErrorCode::UnknownQueue => {
                if routing_keys.is_empty() {
                    return Ok(());
                }
                may_create_topic(rights, &exchange)?;
                let properties = ExchangeProperties::new(ExchangeKind::Topic);
                queues.declare_exchange(&exchange, properties).await.map_err(broker_error)?;
            }
            exchange => drop(exchange?),
        }
        queues.set_bindings(&exchange, &found.queue.name, &routing_keys).await.map_err(broker_error)
    }
}
