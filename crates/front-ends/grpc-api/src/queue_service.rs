//! The `QueueService`: the API for work queues.

mod large_messages;
mod leased_requests;
mod replies;
mod take_session;

use highwater_access::Transfer;
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::{BrokerError, MessageLimit};
use highwater_listener::connection::ConnectionInfo;
use highwater_proto::v1;
use highwater_proto::v1::queue_service_server::QueueService;
use highwater_queues::QueueSession;
use highwater_queues::calls::broker_error;
use highwater_routing::HostName;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument as _;

use self::leased_requests::LeasedRequests;
use self::take_session::TakeSession;
use crate::Api;
use crate::call_layer::record_topic;
use crate::response_stream::heartbeats::Heartbeats;
use crate::response_stream::{ResponseSender, ResponseStream};

/// Maximum number of responses that wait to be sent to a consumer.
const RESPONSES_WAITING_MAX: usize = 16;

impl Api {
    pub(crate) fn queues<T>(&self, request: &Request<T>) -> QueueSession {
        self.engine.session(self.session(request))
    }
}

/// Like [`move_to_host`], for a handler that returns a status.
pub(crate) async fn in_host(queues: QueueSession, host: &str) -> Result<QueueSession, Status> {
    move_to_host(queues, host).await.map_err(status)
}

/// Moves a session to the virtual host that a request names.
pub(crate) async fn move_to_host(queues: QueueSession, host: &str) -> Result<QueueSession, BrokerError> {
    let name = HostName::from(host);
    if name.is_default() {
        return Ok(queues);
    }
    // Check this first. Otherwise, users without rights could find out which hosts exist.
    if !queues.rights().lists_host(&name) {
        queues.rights().require_host(&name)?;
    }
    queues.in_host(host).await.map_err(broker_error)
}

#[highwater_macros::grpc_service(
    create_queue,
    alter_queue,
    delete_queue,
    list_queues,
    list_queue_settings,
    describe_queue,
    purge_queue,
    redrive_queue,
    subscribe_queue,
    set_policy,
    delete_policy,
    list_policies,
    browse_queue,
    list_bindings
)]
impl QueueService for Api {
    type ReceiveRepliesStream = ResponseStream<v1::ReceiveRepliesResponse>;
    type TakeMessagesStream = ResponseStream<v1::TakeMessagesResponse>;

    async fn init_queue_writer(
        &self,
        request: Request<v1::InitQueueWriterRequest>,
    ) -> Result<Response<v1::InitQueueWriterResponse>, Status> {
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        let queue = request.into_inner().queue;
        record_topic(&queue);
        let token = queues.init_writer(&queue).await.map_err(status)?;
        Ok(Response::new(v1::InitQueueWriterResponse { token }))
    }

    async fn put_messages(
        &self,
        request: Request<v1::PutMessagesRequest>,
    ) -> Result<Response<v1::PutMessagesResponse>, Status> {
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        let request = request.into_inner();
        record_topic(&request.queue);
        queues.put(request).await.map(Response::new).map_err(status)
    }

    async fn import_messages(
        &self,
        request: Request<v1::ImportMessagesRequest>,
    ) -> Result<Response<v1::ImportMessagesResponse>, Status> {
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        let request = request.into_inner();
        record_topic(&request.queue);
        queues.import_messages(request).await.map(Response::new).map_err(status)
    }

    async fn take_messages(
        &self,
        request: Request<Streaming<v1::TakeMessagesRequest>>,
    ) -> Result<Response<ResponseStream<v1::TakeMessagesResponse>>, Status> {
        let connection = ConnectionInfo::of(&request);
        let client = connection.as_ref().and_then(|connection| connection.peer);
        let (responses, response) =
            ResponseSender::open(RESPONSES_WAITING_MAX, self.outbound.clone(), connection);
        let queues = self.queues(&request);
        let session = TakeSession {
            deliverer: queues.deliverer(),
            queues,
            stopping: self.stopping.clone(),
            client,
            requests: LeasedRequests::new(request.into_inner()),
            responses,
        };
        tokio::spawn(session.run().in_current_span());
        Ok(Heartbeats::repeating_started().add_to(response))
    }

    async fn publish_messages(
        &self,
        request: Request<v1::PublishMessagesRequest>,
    ) -> Result<Response<v1::PublishMessagesResponse>, Status> {
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        let request = request.into_inner();
        record_topic(&request.exchange);
        let queues = queues.publish(request).await.map_err(status)?;
        Ok(Response::new(v1::PublishMessagesResponse { queues }))
    }

    async fn receive_replies(
        &self,
        request: Request<v1::ReceiveRepliesRequest>,
    ) -> Result<Response<ResponseStream<v1::ReceiveRepliesResponse>>, Status> {
        let queues = in_host(self.queues(&request), &replies::host_of(request.metadata())?).await?;
        let meter = self.session(&request).meter(Transfer::Consume);
        let connection = ConnectionInfo::of(&request);
        let (responses, response) =
            ResponseSender::open(RESPONSES_WAITING_MAX, self.outbound.clone(), connection);
        let limit = MessageLimit::of(request.get_ref().max_message_bytes);
        let mailbox = queues.open_mailbox(0);
        tokio::spawn(self.clone().pass_on_replies(mailbox, meter, limit, responses).in_current_span());
        Ok(Heartbeats::on_request(&request).add_to(response))
    }
}
