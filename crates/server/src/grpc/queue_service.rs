//! The `QueueService`: the API for work queues. RabbitMQ's clients use the same queues through [`crate::amqp`].
//!
//! Calls are not forwarded as a whole: [`QueueEngine`] reaches every queue from every node.

mod describe;
mod policies;
mod publish;
mod redrive;
mod replies;
mod settings;
mod take_session;

use std::sync::Arc;
use std::time::Duration;

use highwater_access::{Operation, Transfer};
use highwater_broker::{Broker, BrokerError, ByteBudget, QueueError, QueueOnTopic, REPLY_ADDRESS_PREFIX};
use highwater_proto::v1;
use highwater_proto::v1::queue_service_server::QueueService;
use highwater_routing::{DEFAULT_EXCHANGE, QueueOptions, QueueProperties, RoutingError};
use highwater_types::ErrorCode;
use highwater_types::limits::{AMQP_MESSAGE_BYTES_MAX, DELAY_MS_MAX, PRODUCE_TIMEOUT_MS_DEFAULT};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument as _;

use self::settings::SettingsChange;
use self::take_session::TakeSession;
use super::forward::{Forwarding, Origin};
use super::produce::produce;
use super::response_stream::{ResponseSender, ResponseStream};
use crate::access::permissions::{check_found_queue, may_create_queue};
use crate::access::{Access, Rights};
use crate::grpc::call_layer::record_topic;
use crate::grpc::convert::broker_error::status;
use crate::listener::connection::ConnectionInfo;
use crate::queues::api_messages::{has_upkeep, new_record};
use crate::queues::dead_letters::DeadLetters;
use crate::queues::{Delay, QueueEngine, QueueTopic};
use crate::quotas::Meter;

/// Maximum number of responses that wait to be sent to a consumer.
const RESPONSES_WAITING_MAX: usize = 16;

/// Implements the `QueueService`. Clones share the state.
#[derive(Clone)]
pub(crate) struct QueueCalls {
    pub(crate) broker: Arc<Broker>,
    pub(crate) access: Access,
    /// Forwards calls to partition leaders on other nodes.
    pub(crate) forwarding: Forwarding,
    pub(crate) engine: QueueEngine,
    /// Memory budget for responses that clients have not received yet.
    pub(crate) outbound: ByteBudget,
    pub(crate) stopping: CancellationToken,
}

impl QueueCalls {
    /// Returns a queue, if the client may perform an operation on it.
    async fn find(
        &self,
        rights: &Rights,
        operation: Operation,
        name: &str,
    ) -> Result<QueueOnTopic, BrokerError> {
        let found = self.broker.queues().any_queue(name).await.map_err(broker_error)?;
        check_found_queue(rights, operation, &found)?;
        Ok(found)
    }

    /// Like [`QueueCalls::find`], but rejects queues that are exclusive to the connection of an AMQP client.
    async fn find_shared(
        &self,
        rights: &Rights,
        operation: Operation,
        name: &str,
    ) -> Result<QueueOnTopic, BrokerError> {
        let found = self.find(rights, operation, name).await?;
        let owner = found.queue.properties.exclusive_to;
        match owner.is_some() {
            true => Err(broker_error(RoutingError::Locked { name: name.into(), owner }.into())),
            false => Ok(found),
        }
    }

    async fn create(
        &self,
        rights: &Rights,
        request: v1::CreateQueueRequest,
    ) -> Result<v1::CreateQueueResponse, BrokerError> {
        let settings = settings::of_new(&request)?;
        self.prepare_dead_letter_queue(rights, &request.name, &request.dead_letter_queue).await?;
        let (created, is_new) = self.declare(&request.name, settings).await?;
        if !is_new && !rights.has_cluster_right(Operation::Create) {
            check_found_queue(rights, Operation::Create, &created)?;
        }
        Ok(v1::CreateQueueResponse { is_new, topic: created.topic_name.to_string() })
    }

    async fn alter(&self, rights: &Rights, request: v1::AlterQueueRequest) -> Result<(), BrokerError> {
        let found = self.find_shared(rights, Operation::AlterConfigs, &request.name).await?;
        let dead_letter_queue = request.dead_letter_queue.clone().unwrap_or_default();
        let change = SettingsChange::new(request)?;
        self.prepare_dead_letter_queue(rights, &found.queue.name, &dead_letter_queue).await?;
        let altered = self.broker.queues().alter_queue(&found.queue, |settings| change.apply(settings)).await;
        altered.map_err(broker_error)
    }

    /// Creates the queue that receives the dead letters of another queue, unless it exists. Does nothing if its name is
    /// empty.
    async fn prepare_dead_letter_queue(
        &self,
        rights: &Rights,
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
        match self.find(rights, Operation::Write, dead_letter_queue).await {
            Err(missing) if missing.code == ErrorCode::UnknownQueue => {
                may_create_queue(rights, &self.broker, dead_letter_queue)?;
                self.declare(dead_letter_queue, QueueOptions::default()).await.map(drop)
            }
            found => found.map(drop),
        }
    }

    async fn declare(&self, name: &str, options: QueueOptions) -> Result<(QueueOnTopic, bool), BrokerError> {
        // RabbitMQ's clients declare most queues as durable. A repeated declaration must have the same properties.
        let properties = QueueProperties { is_durable: true, options, ..QueueProperties::default() };
        self.broker.queues().declare_queue(name, properties).await.map_err(broker_error)
    }

    /// Appends messages to a queue, either all of them or none. On return, they are durable.
    async fn append(
        &self,
        forwarding: &Forwarding,
        queue: &QueueOnTopic,
        records: Vec<v1::Record>,
        needs_upkeep: bool,
    ) -> Result<(), BrokerError> {
        let topic = QueueTopic::from(queue.clone());
        let request = v1::ProduceRequest {
            topic: topic.name.to_string(),
            topic_id: topic.id.to_string(),
            partition: 0,
            data: Some(v1::produce_request::Data::Records(v1::RecordList { records })),
            ..v1::ProduceRequest::default()
        };
        produce(&self.broker, forwarding, Origin::Client, request).await?;
        if needs_upkeep {
            self.engine.note_growth(&topic);
        }
        Ok(())
    }

    async fn put(&self, rights: &Rights, request: v1::PutMessagesRequest) -> Result<(), BrokerError> {
        if request.queue.starts_with(REPLY_ADDRESS_PREFIX) {
            return self.reply(request).await;
        }
        let queue = self.find(rights, Operation::Write, &request.queue).await?;
        if request.messages.is_empty() {
            return Err(BrokerError::invalid_request("the request has no messages; it must have at least one"));
        }
        if request.delay_ms > 0 {
            return self.put_delayed(&queue, request).await;
        }
        let (topic, options) = (QueueTopic::from(queue.clone()), &queue.queue.properties.options);
        // The places stay reserved until the queue contains the messages.
        let mut places = Vec::with_capacity(request.messages.len());
        for message in &request.messages {
            let place = self.engine.reserve(&topic, options, message.body.len() as u64).await?;
            places.push(place.ok_or_else(|| full_queue(&request.queue))?);
        }
        let expires = request.messages.iter().any(|message| message.ttl_ms.is_some());
        let records = request.messages.into_iter().map(|message| new_record(&request.queue, message));
        let records = records.collect::<Result<_, _>>()?;
        let needs_upkeep = expires || has_upkeep(&queue.queue);
        self.append(&self.forwarding.on_behalf_of(rights), &queue, records, needs_upkeep).await
    }

    /// Stores messages until their delay is over, either all of them or none.
    async fn put_delayed(
        &self,
        queue: &QueueOnTopic,
        request: v1::PutMessagesRequest,
    ) -> Result<(), BrokerError> {
        if request.delay_ms > DELAY_MS_MAX {
            let message =
                format!("delay_ms is {}, but can be at most {DELAY_MS_MAX} (10 years)", request.delay_ms);
            return Err(BrokerError::invalid_request(message));
        }
        if prost::Message::encoded_len(&request) as u64 > AMQP_MESSAGE_BYTES_MAX {
            let message =
                format!("delayed messages can have at most {AMQP_MESSAGE_BYTES_MAX} bytes per request");
            return Err(BrokerError::new(ErrorCode::MessageTooLarge, message));
        }
        self.broker.queues().ensure_delayed_topic().await?;
        let (now, delay) = (self.broker.clock().now(), Duration::from_millis(request.delay_ms));
        let (routing_keys, version) = (vec![queue.queue.name.to_string()], self.broker.cluster().version());
        let delay = Delay::new(now, delay, DEFAULT_EXCHANGE, routing_keys, version);
        let (level, key) = (QueueTopic::of_level(&self.broker, delay.level(now)), delay.key());
        let record = |message| {
            let record = new_record(&request.queue, message)?;
            Ok(v1::Record { key: Some(key.clone()), ..record })
        };
        let records = request.messages.into_iter().map(record).collect::<Result<_, BrokerError>>()?;
        self.engine.append(&level, records, Duration::from_millis(PRODUCE_TIMEOUT_MS_DEFAULT)).await
    }
}

/// Returns the error for a queue that rejects new messages, because it has its maximum length.
fn full_queue(name: &str) -> BrokerError {
    let message = format!("queue '{name}' is full, and nothing was written; try again later");
    BrokerError::new(ErrorCode::Throttled, message)
}

#[tonic::async_trait]
impl QueueService for QueueCalls {
    type ReceiveRepliesStream = ResponseStream<v1::ReceiveRepliesResponse>;
    type TakeMessagesStream = ResponseStream<v1::TakeMessagesResponse>;

    async fn create_queue(
        &self,
        request: Request<v1::CreateQueueRequest>,
    ) -> Result<Response<v1::CreateQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.name);
        self.create(&rights, request).await.map(Response::new).map_err(status)
    }

    async fn alter_queue(
        &self,
        request: Request<v1::AlterQueueRequest>,
    ) -> Result<Response<v1::AlterQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.name);
        self.alter(&rights, request).await.map_err(status)?;
        Ok(Response::new(v1::AlterQueueResponse {}))
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let name = request.into_inner().name;
        record_topic(&name);
        let found = self.find_shared(&rights, Operation::Delete, &name).await.map_err(status)?;
        let deleted = self.broker.queues().delete_queue(&found.queue).await;
        deleted.map_err(|error| status(broker_error(error)))?;
        Ok(Response::new(v1::DeleteQueueResponse {}))
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> Result<Response<v1::ListQueuesResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        Ok(Response::new(self.list(&rights, request.into_inner()).await))
    }

    async fn describe_queue(
        &self,
        request: Request<v1::DescribeQueueRequest>,
    ) -> Result<Response<v1::DescribeQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.name);
        self.describe(&rights, request).await.map(Response::new).map_err(status)
    }

    async fn put_messages(
        &self,
        request: Request<v1::PutMessagesRequest>,
    ) -> Result<Response<v1::PutMessagesResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let mut meter = Meter::of(&self.access, &request, Transfer::Produce);
        meter.check_ready().map_err(status)?;
        let request = request.into_inner();
        record_topic(&request.queue);
        meter.count(prost::Message::encoded_len(&request));
        self.put(&rights, request).await.map_err(status)?;
        Ok(Response::new(v1::PutMessagesResponse {}))
    }

    async fn take_messages(
        &self,
        request: Request<Streaming<v1::TakeMessagesRequest>>,
    ) -> Result<Response<Self::TakeMessagesStream>, Status> {
        let connection = ConnectionInfo::of(&request);
        let client = connection.as_ref().and_then(|connection| connection.peer);
        let (responses, response) =
            ResponseSender::open(RESPONSES_WAITING_MAX, self.outbound.clone(), connection);
        let session = TakeSession {
            calls: self.clone(),
            rights: self.access.sender(&request),
            meter: Meter::of(&self.access, &request, Transfer::Consume),
            dead_letters: DeadLetters::new(Arc::clone(&self.broker), self.engine.clone()),
            client,
            requests: request.into_inner(),
            responses,
        };
        tokio::spawn(session.run().in_current_span());
        Ok(response)
    }

    async fn purge_queue(
        &self,
        request: Request<v1::PurgeQueueRequest>,
    ) -> Result<Response<v1::PurgeQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let name = request.into_inner().name;
        record_topic(&name);
        let found = self.find_shared(&rights, Operation::Delete, &name).await.map_err(status)?;
        let purged = self.engine.purge(&found.into()).await.map_err(status)?;
        Ok(Response::new(v1::PurgeQueueResponse { purged }))
    }

    async fn redrive_queue(
        &self,
        request: Request<v1::RedriveQueueRequest>,
    ) -> Result<Response<v1::RedriveQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let client = ConnectionInfo::of(&request).and_then(|connection| connection.peer);
        let name = request.into_inner().name;
        record_topic(&name);
        self.redrive(&rights, client, &name).await.map(Response::new).map_err(status)
    }

    async fn publish_messages(
        &self,
        request: Request<v1::PublishMessagesRequest>,
    ) -> Result<Response<v1::PublishMessagesResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let mut meter = Meter::of(&self.access, &request, Transfer::Produce);
        meter.check_ready().map_err(status)?;
        let request = request.into_inner();
        record_topic(&request.exchange);
        meter.count(prost::Message::encoded_len(&request));
        let queues = self.publish(&rights, request).await.map_err(status)?;
        Ok(Response::new(v1::PublishMessagesResponse { queues }))
    }

    async fn subscribe_queue(
        &self,
        request: Request<v1::SubscribeQueueRequest>,
    ) -> Result<Response<v1::SubscribeQueueResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.queue);
        self.subscribe(&rights, request).await.map_err(status)?;
        Ok(Response::new(v1::SubscribeQueueResponse {}))
    }

    async fn receive_replies(
        &self,
        request: Request<v1::ReceiveRepliesRequest>,
    ) -> Result<Response<Self::ReceiveRepliesStream>, Status> {
        self.access.admit(&request, &self.broker)?;
        let meter = Meter::of(&self.access, &request, Transfer::Consume);
        let connection = ConnectionInfo::of(&request);
        let (responses, response) =
            ResponseSender::open(RESPONSES_WAITING_MAX, self.outbound.clone(), connection);
        let queues = self.broker.queues();
        let mailbox = queues.open_mailbox(queues.open_connection(), 0);
        tokio::spawn(self.clone().pass_on_replies(mailbox, meter, responses).in_current_span());
        Ok(response)
    }

    async fn set_policy(
        &self,
        request: Request<v1::SetPolicyRequest>,
    ) -> Result<Response<v1::SetPolicyResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        let name = request.policy.as_ref().map(|policy| policy.name.as_str()).unwrap_or_default();
        rights.log_change(&format_args!("set policy {name}"));
        self.put_policy(&rights, request).await.map_err(status)?;
        Ok(Response::new(v1::SetPolicyResponse {}))
    }

    async fn delete_policy(
        &self,
        request: Request<v1::DeletePolicyRequest>,
    ) -> Result<Response<v1::DeletePolicyResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let name = request.into_inner().name;
        rights.log_change(&format_args!("delete policy {name}"));
        let is_deleted = self.remove_policy(&name).await.map_err(status)?;
        Ok(Response::new(v1::DeletePolicyResponse { is_deleted }))
    }

    async fn list_policies(
        &self,
        request: Request<v1::ListPoliciesRequest>,
    ) -> Result<Response<v1::ListPoliciesResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        Ok(Response::new(v1::ListPoliciesResponse { policies: self.policies() }))
    }
}

/// Converts an error from a request for queues.
fn broker_error(error: QueueError) -> BrokerError {
    match error {
        QueueError::Broker(error) => error,
        QueueError::Routing(RoutingError::NotFound(missing)) => {
            BrokerError::new(ErrorCode::UnknownQueue, format!("there is no {missing}"))
        }
        QueueError::Routing(RoutingError::Different { existing, property, current, requested }) => {
            let message = format!(
                "{existing} has {property}={current}, not {requested}; request the same settings, or alter the queue"
            );
            BrokerError::invalid_request(message)
        }
        QueueError::Routing(error) => BrokerError::invalid_request(error.to_string()),
    }
}
