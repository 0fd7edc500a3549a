//! `ProduceStream`: the client sends produce requests without waiting for earlier responses. Each stream is
//! served by one task.
//!
//! Each partition has a queue that keeps its requests and responses in order. Partitions do not block each
//! other. The task reads the next request only while there is room in the stream, in the partition's queue,
//! and in the node's budget for requests in flight. Otherwise, HTTP/2 flow control stops the client.
//!
//! If a full queue makes no progress, the whole stream waits for it, but only once and only for
//! [`limits::PRODUCE_LANE_STALL_MS`]. After that, requests for the queue's partition are rejected with
//! `THROTTLED` until the queue makes progress.
//!
//! Requests for partitions led by another node pass through the same queues. They are then sent to that node
//! in the same order; see `ProduceUpstreams`.
//!
//! The task owns all state of its stream. When the client disconnects, the task ends and drops all requests.
//! Those that a partition has queued go on, and keep their memory until their outcome.

mod partition_queue;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, FuturesUnordered};
use highwater_access::Transfer;
use highwater_broker::{BrokerError, BytesPermit};
use highwater_proto::v1;
use highwater_types::{ErrorCode, limits};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use self::partition_queue::{Answer, Event, PartitionQueues, QueuedProduce};
use super::added_partitions::catch_up;
use super::authorize::Authorize as _;
use crate::Session;
use crate::convert::{self, broker_error};
use crate::forward::ProduceUpstreams;
use crate::quotas::meter::Meter;

/// Maximum number of responses waiting to be sent. Each response uses a few dozen bytes.
const ANSWERS_WAITING_MAX: usize = 64;

type AdmissionFuture = Pin<Box<dyn Future<Output = Result<BytesPermit, BrokerError>> + Send>>;
type EventFuture = Pin<Box<dyn Future<Output = Event> + Send>>;

/// A response, or the error that ends the stream.
pub type Response = Result<v1::ProduceStreamResponse, BrokerError>;

/// The requests of a stream.
pub type Requests = BoxStream<'static, v1::ProduceStreamRequest>;

impl Session {
    /// Starts the task of a produce stream, and returns its responses. The task reads the next request only when the quota
    /// allows it. It calls `on_slow_reader` and ends if a response is not received in time.
    pub fn produce_stream(
        &self,
        requests: Requests,
        on_slow_reader: Box<dyn Fn(Duration) + Send>,
        stopping: CancellationToken,
    ) -> mpsc::Receiver<Response> {
        let (responses, receiver) = mpsc::channel(ANSWERS_WAITING_MAX);
        let stream = ProduceStream {
            session: self.clone(),
            meter: self.meter(Transfer::Produce),
            requests,
            responses,
            on_slow_reader,
            stopping,
            queues: PartitionQueues::default(),
            upstreams: ProduceUpstreams::new(Arc::clone(&self.broker), self.forwarding.clone(), self.origin),
            events: FuturesUnordered::new(),
            intake: Intake::Open,
        };
        tokio::spawn(stream.run().in_current_span());
        receiver
    }
}

/// The client has closed the stream, or does not receive its responses.
struct ClientGone;

/// Produce stream of one client.
struct ProduceStream {
    session: Session,
    meter: Meter,
    requests: Requests,
    responses: mpsc::Sender<Response>,
    on_slow_reader: Box<dyn Fn(Duration) + Send>,
    stopping: CancellationToken,
    queues: PartitionQueues,
    upstreams: ProduceUpstreams,
    events: FuturesUnordered<EventFuture>,
    intake: Intake,
}

/// State of the client's next request.
enum Intake {
    /// Not received yet. The task reads it once the stream has room.
    Open,
    /// Waiting for room in the node's budget.
    Admitting(QueuedProduce, AdmissionFuture),
    /// Waiting for room in the partition's queue, until the given time.
    QueueFull(QueuedProduce, Instant),
    /// No more requests are read, because the client has half-closed the stream or the node is shutting down.
    Ended(Option<BrokerError>),
}

impl ProduceStream {
    /// Serves the stream until the client ends it.
    async fn run(mut self) {
        // Create these two futures only once, because each new one would register this task again.
        let (responses, stopping) = (self.responses.clone(), self.stopping.clone());
        let mut client_gone = pin!(responses.closed());
        let mut stopped = pin!(stopping.cancelled());
        while !self.is_done() {
            if self.step(client_gone.as_mut(), stopped.as_mut()).await.is_err() {
                return;
            }
        }
        if let Intake::Ended(Some(end)) = self.intake {
            // Ignore the error: the client might have disconnected.
            let _ = self.responses.send(Err(end)).await;
        }
    }

    fn is_done(&self) -> bool {
        matches!(self.intake, Intake::Ended(_)) && self.queues.is_empty()
    }

    /// Waits for the next event and handles it. `client_gone` completes when the client has disconnected, and
    /// `stopped` when the node is shutting down.
    async fn step(
        &mut self,
        client_gone: Pin<&mut impl Future<Output = ()>>,
        stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<(), ClientGone> {
        let has_room = self.queues.has_room();
        let stall_ends = match &self.intake {
            Intake::QueueFull(_, stall_ends) => Some(*stall_ends),
            _ => None,
        };
        tokio::select! {
            biased;
            () = client_gone => return Err(ClientGone),
            Some(event) = self.events.next() => return self.on_event(event).await,
            admitted = admission(&mut self.intake) => return self.on_admitted(admitted).await,
            () = sleep_until(stall_ends) => return self.on_stalled().await,
            () = stopped, if !matches!(self.intake, Intake::Ended(_)) => {
                self.intake = Intake::Ended(Some(broker_error::shutting_down()));
            }
            request = async {
                self.meter.ready().await;
                self.requests.next().await
            }, if has_room && matches!(self.intake, Intake::Open) => {
                match request {
                    Some(request) => return self.on_request(request).await,
                    None => self.intake = Intake::Ended(None),
                }
            }
        }
        Ok(())
    }

    /// Handles a new request. The request first waits for room in the node's budget.
    async fn on_request(&mut self, request: v1::ProduceStreamRequest) -> Result<(), ClientGone> {
        let correlation_id = request.correlation_id;
        let Some(request) = request.request else {
            let error = BrokerError::invalid_request("the field 'request' is not set");
            return self.answer(Answer { correlation_id, result: Err(broker_error::detail(error)) }).await;
        };
        let allowed =
            if self.upstreams.delays_messages(&request) { Ok(()) } else { request.authorize(&self.session) };
        // Check the login second. If it expired between the two checks, the request would fail without ending the stream.
        if let Err(error) = self.session.rights.check_login() {
            self.intake = Intake::Ended(Some(error.clone()));
            return self.answer(Answer { correlation_id, result: Err(broker_error::detail(error)) }).await;
        }
        let allowed = match allowed {
            Ok(()) => catch_up(&self.session.broker, &request.topic, request.partition).await,
            refused => refused,
        };
        if let Err(error) = allowed {
            return self.answer(Answer { correlation_id, result: Err(broker_error::detail(error)) }).await;
        }
        let key = (Arc::from(request.topic.as_str()), request.partition);
        let (bytes, deadline) =
            (convert::produce_size(&request), convert::produce_deadline(request.timeout_ms));
        self.meter.count(bytes);
        let request = QueuedProduce::new(key, correlation_id, bytes, deadline, request);
        match self.session.broker.partitions().try_admit(bytes) {
            Some(permit) => self.enqueue(request.with_permit(permit)).await,
            None => {
                let broker = Arc::clone(&self.session.broker);
                let admission = Box::pin(async move { broker.partitions().admit(bytes, deadline).await });
                self.intake = Intake::Admitting(request, admission);
                Ok(())
            }
        }
    }

    /// Handles the result of waiting for the node's budget: either the request was admitted, or its deadline
    /// passed.
    async fn on_admitted(&mut self, admitted: Result<BytesPermit, BrokerError>) -> Result<(), ClientGone> {
        let Intake::Admitting(request, _) = std::mem::replace(&mut self.intake, Intake::Open) else {
            return Ok(());
        };
        match admitted {
            Ok(permit) => self.enqueue(request.with_permit(permit)).await,
            Err(error) => self.enqueue(request.failed(error)).await,
        }
    }

    /// Rejects the current request because its queue has been full for too long.
    async fn on_stalled(&mut self) -> Result<(), ClientGone> {
        let Intake::QueueFull(request, _) = std::mem::replace(&mut self.intake, Intake::Open) else {
            return Ok(());
        };
        self.queues.mark_stalled(&request);
        self.enqueue(request).await
    }

    /// Adds a request to its partition's queue. If the queue is full, starts waiting for room. If the queue is
    /// already stalled, rejects the request instead.
    async fn enqueue(&mut self, mut request: QueuedProduce) -> Result<(), ClientGone> {
        if !self.queues.queue_has_room(&request) {
            if !self.queues.is_stalled(&request) {
                let stall = Duration::from_millis(limits::PRODUCE_LANE_STALL_MS);
                self.intake = Intake::QueueFull(request, Instant::now() + stall);
                return Ok(());
            }
            request = throttled(request);
        }
        let key = request.key().clone();
        self.queues.push(request);
        self.advance(&key).await
    }

    /// Handles a queue event: a request was submitted or has a result.
    async fn on_event(&mut self, event: Event) -> Result<(), ClientGone> {
        let key = event.key().clone();
        self.queues.record(event, &mut self.events);
        self.advance(&key).await?;
        if let Intake::QueueFull(request, _) = &self.intake
            && self.queues.queue_has_room(request)
            && let Intake::QueueFull(request, _) = std::mem::replace(&mut self.intake, Intake::Open)
        {
            return self.enqueue(request).await;
        }
        Ok(())
    }

    /// Submits the next requests from a queue and sends the responses that are due.
    async fn advance(&mut self, key: &partition_queue::Key) -> Result<(), ClientGone> {
        loop {
            self.queues.start_next(key, &self.session.broker, &mut self.upstreams, &mut self.events);
            let Some(answer) = self.queues.next_answer(key) else {
                return Ok(());
            };
            self.answer(answer).await?;
        }
    }

    /// Sends a response. Disconnects the client if it does not receive the response in time.
    async fn answer(&mut self, answer: Answer) -> Result<(), ClientGone> {
        use v1::produce_stream_response::Result as Outcome;
        let result = match answer.result {
            Ok(produced) => Outcome::Ack(produced),
            Err(error) => Outcome::Error(error),
        };
        let response =
            v1::ProduceStreamResponse { correlation_id: answer.correlation_id, result: Some(result) };
        let deadline = Duration::from_millis(limits::SEND_DEADLINE_MS);
        match timeout(deadline, self.responses.send(Ok(response))).await {
            Ok(sent) => sent.map_err(|_| ClientGone),
            Err(_) => {
                (self.on_slow_reader)(deadline);
                Err(ClientGone)
            }
        }
    }
}

/// Waits until the node's budget has admitted or rejected the current request. Waits forever if no request is
/// waiting for the budget.
async fn admission(intake: &mut Intake) -> Result<BytesPermit, BrokerError> {
    match intake {
        Intake::Admitting(_, admission) => admission.await,
        _ => std::future::pending().await,
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

fn throttled(request: QueuedProduce) -> QueuedProduce {
    let (topic, partition) = request.key();
    let message = format!(
        "partition {partition} of '{topic}' makes no progress, and its queue on this stream is full; nothing \
         was written, send it again later"
    );
    let error = BrokerError::new(ErrorCode::Throttled, message)
        .with_topic(&**topic)
        .with_partition(highwater_types::PartitionIndex(*partition));
    request.failed(error)
}
