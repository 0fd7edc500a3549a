//! Sends each call to a random node, and repeats it as the API's contract says. Also does what a bad network does: it
//! cuts calls short with a deadline or a closed connection, loses responses, and delivers a copy of a request late.

use std::error::Error as _;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use highwater_checker::Violation;
use highwater_client::v1::admin_service_client::AdminServiceClient;
use highwater_client::v1::record_service_client::RecordServiceClient;
use highwater_client::v1::schema_service_client::SchemaServiceClient;
use highwater_client::v1::transaction_service_client::TransactionServiceClient;
use highwater_client::v1::work_service_client::WorkServiceClient;
use highwater_client::v1::{self, ErrorDetail};
use highwater_types::ErrorCode;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::StubLoad;
use super::connection::Connection;
use crate::clients::mix::{Calls, LENGTH, Problem, RETRY_INTERVAL};
use crate::clients::{Shared, impatience};
use crate::machine::name_of;
use crate::network::SimNetwork;
use crate::queue_checker::now;
use crate::seeded_random::SeededRandom;

/// Longer than an election.
const DEADLINE: Duration = Duration::from_secs(2);
/// A key needs many calls during the faults, so its clients turn to another node sooner.
const KEYS_DEADLINE: Duration = Duration::from_millis(900);
/// Clients behave for the last part of the load, so that a seed need not wait for abandoned leases after it.
const CALM: Duration = Duration::from_secs(4);
/// A late copy arrives while its client works on the response, after the next few calls, or after many.
const REPLAY_DELAYS_MS_MAX: [u64; 3] = [100, 1000, 4000];

/// The connections and random numbers that the clients of a load share.
pub(super) struct Stub<'a> {
    pub(super) calls: &'a Calls<'a>,
    pub(super) shared: &'a Shared,
    pub(super) chance: SeededRandom,
    network: SimNetwork,
    /// By the index of the node.
    connections: Mutex<Vec<Option<Connection>>>,
    calm_from: Duration,
}

/// The attempt of a call that was answered.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    node: u64,
    sent_at: Duration,
    /// True if no earlier attempt can have had an effect.
    pub(super) is_first: bool,
    /// True if a copy of the request will be sent later.
    pub(super) is_replayed: bool,
}

/// How an attempt ends unless it is answered within this time.
#[derive(Clone, Copy)]
enum Cut {
    Deadline(Duration),
    /// This also ends the calls of the other clients to that node.
    Close(Duration),
}

/// The request of a unary method.
pub(super) trait Call: Clone + fmt::Debug + 'static {
    type Response: 'static;
    const METHOD: &'static str;

    fn send(
        channel: Channel,
        request: Request<Self>,
    ) -> LocalBoxFuture<'static, Result<Self::Response, Status>>;
}

macro_rules! methods {
    ($($client:ident :: $method:ident ($request:ident) -> $response:ident;)*) => {$(
        impl Call for v1::$request {
            type Response = v1::$response;
            const METHOD: &'static str = stringify!($method);

            fn send(
                channel: Channel,
                request: Request<Self>,
            ) -> LocalBoxFuture<'static, Result<Self::Response, Status>> {
                Box::pin(async move { $client::new(channel).$method(request).await.map(tonic::Response::into_inner) })
            }
        }
    )*};
}

methods! {
    AdminServiceClient::erase_key(EraseKeyRequest) -> EraseKeyResponse;
    AdminServiceClient::describe_compaction(DescribeCompactionRequest) -> DescribeCompactionResponse;
    RecordServiceClient::init_writer(InitWriterRequest) -> InitWriterResponse;
    RecordServiceClient::write(WriteRequest) -> WriteResponse;
    RecordServiceClient::read(ReadRequest) -> ReadResponse;
    RecordServiceClient::poll(PollRequest) -> PollResponse;
    RecordServiceClient::commit(CommitRequest) -> CommitResponse;
    SchemaServiceClient::register_schema(RegisterSchemaRequest) -> RegisterSchemaResponse;
    SchemaServiceClient::get_schema(GetSchemaRequest) -> GetSchemaResponse;
    SchemaServiceClient::list_schema_versions(ListSchemaVersionsRequest) -> ListSchemaVersionsResponse;
    SchemaServiceClient::delete_schema_versions(DeleteSchemaVersionsRequest) -> DeleteSchemaVersionsResponse;
    WorkServiceClient::take(TakeRequest) -> TakeResponse;
    WorkServiceClient::extend(ExtendRequest) -> ExtendResponse;
    WorkServiceClient::settle(SettleRequest) -> SettleResponse;
    TransactionServiceClient::init_transactions(InitTransactionsRequest) -> InitTransactionsResponse;
    TransactionServiceClient::end_transaction(EndTransactionRequest) -> EndTransactionResponse;
}

impl<'a> Stub<'a> {
    pub(super) fn new(calls: &'a Calls<'a>) -> Self {
        let shared = calls.shared;
        Self {
            calls,
            shared,
            chance: shared.chance("stubs"),
            network: shared.network(Arc::new(shared.chance("stubs network"))),
            connections: Mutex::new(vec![None; shared.load.nodes as usize]),
            calm_from: now() + LENGTH - CALM,
        }
    }

    /// Makes a call that the cluster has no reason to refuse.
    pub(super) async fn call<C: Call>(
        &self,
        who: &str,
        request: &C,
    ) -> Result<(C::Response, Attempt), Problem> {
        let (response, attempt) = self.try_call(who, request, &[]).await?;
        Ok((response.expect("no refusal is allowed"), attempt))
    }

    /// Returns no response after one of the `refusals`. Any other error that is not to be retried is a problem.
    pub(super) async fn try_call<C: Call>(
        &self,
        who: &str,
        request: &C,
        refusals: &[ErrorCode],
    ) -> Result<(Option<C::Response>, Attempt), Problem> {
        let mut is_first = true;
        let mut answer = loop {
            let attempt = Attempt { node: self.any_node(), sent_at: now(), is_first, is_replayed: false };
            let cut = self.misbehaves(12).then(|| self.draw_cut(impatience::moment(&self.chance)));
            let status = match self.send(attempt.node, request, cut).await {
                Ok(response) => break (Some(response), attempt),
                Err(status) => status,
            };
            let code = ErrorDetail::from_status(&status).and_then(|detail| detail.error_code());
            let what = format!(
                "{who}: {} {attempt} got {:?}, {code:?}: {}",
                C::METHOD,
                status.code(),
                status.message()
            );
            if code.is_some_and(|code| refusals.contains(&code)) {
                self.shared.trace.note(what);
                break (None, attempt);
            }
            // `TransactionService` and `QueueService` name a full disk.
            if !matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
                && code != Some(ErrorCode::NoSpace)
            {
                return Err(Problem(Violation::ErrorSurfaced, format!("{what}; the request was {request:?}")));
            }
            self.calls.note(Problem::unavailable(what));
            is_first = false;
            sleep(RETRY_INTERVAL).await;
        };
        // A copy of InitTransactions rightly fences the producer.
        if C::METHOD != v1::InitTransactionsRequest::METHOD && self.misbehaves(8) {
            self.replay(format!("{who}: a late copy of {} {}", C::METHOD, answer.1), request.clone());
            answer.1.is_replayed = true;
        }
        Ok(answer)
    }

    /// Makes one attempt whose outcome does not matter.
    pub(super) async fn send_once<C: Call>(&self, request: &C) {
        let _ = self.send(self.any_node(), request, None).await;
    }

    /// Makes one attempt, and cuts it short after a time in this range. Its outcome is unknown.
    pub(super) async fn abandon<C: Call>(&self, request: &C, after_ms: Range<u64>) {
        let cut = self.draw_cut(Duration::from_millis(self.chance.within(after_ms)));
        let _ = self.send(self.any_node(), request, Some(cut)).await;
    }

    /// Returns true once in so many `times`, and never near the end of the load.
    pub(super) fn misbehaves(&self, times: u64) -> bool {
        now() < self.calm_from && self.chance.one_in(times)
    }

    pub(super) async fn pause(&self, ms: Range<u64>) {
        sleep(Duration::from_millis(self.chance.within(ms))).await;
    }

    fn draw_cut(&self, after: Duration) -> Cut {
        if self.chance.one_in(4) { Cut::Close(after) } else { Cut::Deadline(after) }
    }

    async fn send<C: Call>(&self, node: u64, message: &C, cut: Option<Cut>) -> Result<C::Response, Status> {
        let usual = if self.shared.load.stubs == StubLoad::Keys { KEYS_DEADLINE } else { DEADLINE };
        let (deadline, patience) = match cut {
            None => (usual, usual),
            Some(Cut::Deadline(after)) => (after, after),
            Some(Cut::Close(after)) => (usual, after),
        };
        let mut request = Request::new(message.clone());
        request.set_timeout(deadline);
        let connection = self.connection(node);
        let failure = match timeout(patience, C::send(connection.channel.clone(), request)).await {
            Ok(Ok(_)) if self.misbehaves(15) => {
                return Err(Status::unavailable("the response is dropped on purpose"));
            }
            // Only a status that tonic has made itself has a source. Unlike other gRPC libraries, it calls a broken
            // connection UNKNOWN or CANCELLED.
            Ok(Err(status)) if status.source().is_some() => Status::unavailable(status.message()),
            Ok(answer) => return answer,
            Err(_) => Status::deadline_exceeded(format!("no answer within {patience:?}")),
        };
        match cut {
            // Such a short deadline says nothing about the connection.
            Some(Cut::Deadline(_)) => return Err(failure),
            Some(Cut::Close(_)) => {
                self.shared.trace.note(format_args!("the stubs close their connection to {}", name_of(node)));
                connection.close();
            }
            None => {}
        }
        // A simulated connection does not recover from a lost packet.
        self.connections.lock()[node as usize - 1] = None;
        Err(failure)
    }

    /// Nobody waits for the copy's answer, so it may be any. The checks notice if the copy does harm.
    fn replay<C: Call>(&self, what: String, message: C) {
        let delay = Duration::from_millis(self.chance.below(*self.chance.pick(&REPLAY_DELAYS_MS_MAX)));
        let node = self.any_node();
        let (channel, trace) = (self.connection(node).channel, Arc::clone(&self.shared.trace));
        tokio::task::spawn_local(async move {
            sleep(delay).await;
            trace.note(format_args!("{what} goes to {}", name_of(node)));
            let _ = timeout(DEADLINE, C::send(channel, Request::new(message))).await;
        });
    }

    fn any_node(&self) -> u64 {
        1 + self.chance.below(self.shared.load.nodes)
    }

    fn connection(&self, node: u64) -> Connection {
        let dial = || Connection::to(node, self.network.clone());
        self.connections.lock()[node as usize - 1].get_or_insert_with(dial).clone()
    }
}

impl Attempt {
    /// Returns the time before which a lease from this attempt certainly runs.
    pub(super) fn lease_end(self, lease: Duration) -> Duration {
        // Machines take turns within a tick, and nodes only estimate each other's clocks.
        self.sent_at + lease - Duration::from_millis(100)
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_first { "sent" } else { "repeated" };
        write!(f, "({verb} to {} at {:.3?})", name_of(self.node), self.sent_at)
    }
}
