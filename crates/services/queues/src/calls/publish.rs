//! `PublishMessages` and `SubscribeQueue`: messages for all queues that are interested in them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use highwater_broker::BrokerError;
use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, ExchangeKind, ExchangeProperties};
use highwater_types::ErrorCode;

use super::{broker_error, full_queue};
use crate::api_messages::new_content;
use crate::copies::{MessageCopy, copies};
use crate::message::write_sender;
use crate::rights::OnExchange;
use crate::schema_check::check_schemas;
use crate::{MissingExchange, Publication, QueueSession, QueueTopic, Reservation};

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

/// Subscribes a queue to messages of an exchange. Creates the exchange if it does not exist.
impl AdminCall<QueueSession> for v1::SubscribeQueueRequest {
    type Right = OnExchange<to::Consume>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.exchange)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let v1::SubscribeQueueRequest { queue, exchange, routing_keys, .. } = self;
        let routing = queues.queues();
        routing_keys.iter().try_for_each(|key| queues.check_source(&exchange, key))?;
        queues.check_bound_queue(&queue)?;
        let found = queues.find(to::DescribeTopic, &queue).await.map_err(broker_error)?;
        // This node may have learnt of the queue and its topic only now.
        queues.check_bound_queue(&queue)?;
        match routing.exchange(&exchange).await.map_err(broker_error) {
            Err(missing) if missing.code == ErrorCode::UnknownQueue => {
                if routing_keys.is_empty() {
                    return Ok(v1::SubscribeQueueResponse {});
                }

                let properties = ExchangeProperties::new(ExchangeKind::Topic);
                queues.declare_exchange(&exchange, properties).await.map_err(broker_error)?;
            }
            exchange => drop(exchange?),
        }
        routing.set_bindings(&exchange, &found.queue().name, &routing_keys).await.map_err(broker_error)?;
        Ok(v1::SubscribeQueueResponse {})
    }
}

impl QueueSession {
    /// Publishes messages to an exchange. Returns the number of queues that got any of them.
    pub fn publish(&self, request: v1::PublishMessagesRequest) -> BoxFuture<'_, Result<u32, BrokerError>> {
        Box::pin(async move {
            self.check_exchange(to::DescribeTopic, &request.exchange)?;
            let counted = self.session.count_or_reject(prost::Message::encoded_len(&request))?;
            let v1::PublishMessagesRequest { exchange, routing_key, messages, .. } = request;
            if exchange == DEFAULT_EXCHANGE {
                return Err(BrokerError::invalid_request(
                    "the request names no exchange; to reach a queue, use PutMessages",
                ));
            }
            if messages.is_empty() {
                return Err(BrokerError::invalid_request(
                    "the request has no messages; it must have at least one",
                ));
            }
            let mut batches: BTreeMap<QueueTopic, Batch> = BTreeMap::new();
            for message in messages {
                let (content, missing) = (Box::new(new_content(message)?), MissingExchange::HasNoQueues);
                let routed = self
                    .route(exchange.clone(), routing_key.clone(), Vec::new(), content, missing, counted)
                    .await;
                self.add_to_batches(routed.map_err(broker_error)?, &mut batches).await?;
            }
            for (topic, batch) in &batches {
                check_schemas(&self.broker, topic.id, &batch.records).await?;
            }
            let queues = u32::try_from(batches.len()).unwrap_or(u32::MAX);
            try_join_all(batches.into_iter().map(|(topic, batch)| self.store_to_end(topic, batch))).await?;
            Ok(queues)
        })
    }

    /// Adds a message to the batches of the queues that it reaches. Nothing is stored yet, so an error affects no queue.
    async fn add_to_batches(
        &self,
        message: Publication,
        batches: &mut BTreeMap<QueueTopic, Batch>,
    ) -> Result<(), BrokerError> {
        let bytes = message.body_bytes() as u64;
        let Publication { exchange, routing_key, content, routes, sender, .. } = message;
        for target in &routes.queues {
            let (topic, options) = (QueueTopic::from(target.clone()), &target.queue.properties.options);
            let place = self.engine.reserve(&topic, options, bytes).await?;
            let place = place.ok_or_else(|| full_queue(&target.queue.name))?;
            batches.entry(topic).or_default().places.push(place);
        }
        for copy in copies(&self.broker, self.host_id, routes, &exchange, &[routing_key], &content) {
            let MessageCopy { topic, mut record, needs_upkeep } = copy;
            write_sender(&mut record, sender.clone());
            let batch = batches.entry(topic).or_default();
            batch.records.push(record);
            batch.needs_upkeep |= needs_upkeep;
        }
        Ok(())
    }

    /// Goes on if the client goes away, so that the messages keep their places, and reach all of their queues.
    async fn store_to_end(&self, topic: QueueTopic, batch: Batch) -> Result<(), BrokerError> {
        if !topic.may_append_late() {
            return self.store_batch(&topic, batch).await;
        }
        let bytes: usize = batch.records.iter().map(prost::Message::encoded_len).sum();
        let queues = self.clone();
        let store = async move { queues.store_batch(&topic, batch).await };
        self.engine.detached().run_to_end(bytes, Box::pin(store)).await
    }

    /// Stores the messages for one queue. Retries while the queue has no leader. Otherwise, the client would also publish
    /// them to the other queues again.
    async fn store_batch(&self, topic: &QueueTopic, batch: Batch) -> Result<(), BrokerError> {
        let (records, places) = (&batch.records, &batch.places.into());
        let append = move || self.engine.append_into(topic, records.clone(), places, STORE_TIMEOUT);
        if let Err(error) = self.engine.0.calls.leader_calls().repeat(STORE_TIMEOUT, append).await {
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
}
