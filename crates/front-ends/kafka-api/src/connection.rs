//! One client connection: receives requests, starts them and sends the responses in the order of the requests.
//!
//! ```text
//! receive: next frame ─▶ wait for the previous request, unless both are produce requests ─▶ start
//!                                                                                              │
//!          ┌─────────────────────────── requests in progress, in order ◀───────────────────────┘
//!          ▼
//! respond: await the oldest request in progress ─▶ write its response
//! ```
//!
//! After a produce request that exceeds the client's quota, the connection pauses before it receives the next
//! frame.
//!
//! Produce requests are pipelined: each starts as soon as all batches of the previous one have been queued by
//! their partitions. A request with many batches then waits in these queues (`produce.rs`). All other requests run
//! one at a time, as in Kafka.
//!
//! A request that has arrived whole is executed, even if the client does not wait for the response. Programs
//! commit their offsets or leave their group, and exit at once.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_gateway::access::{Principal, Rights};
use highwater_gateway::compute::polled_in_place;
use highwater_gateway::forward::Origin;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_gateway::quotas::Counted;
use highwater_gateway::{BrokerError, BytesPermit, ClientConnection};
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::{Api, DecodeError, ErrorCode, Frame, Reader, Request, RequestHeader, Version};
use highwater_listener::connection::{ClientStream, Connection, ConnectionInfo};
use highwater_types::limits::KAFKA_PIPELINED_REQUESTS_MAX;
use highwater_types::mutant;
use tokio::io::{AsyncRead, AsyncWrite, split};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::caller::Caller;
use crate::decode_request::{Decoded, decode_request};
use crate::fetch_session::FetchSession;
use crate::former_member::FormerMember;
use crate::frame_reader::{FrameError, FrameReader, ReceivedFrame};
use crate::group_members::GroupMembers;
use crate::handler::{Call, Handler};
use crate::in_progress::InProgress;
use crate::login::{SaslLogin, TRY_AGAIN};
use crate::produce_rounds::ProduceRounds;
use crate::request_stats::RequestStats;
use crate::response_writer::ResponseWriter;
use crate::share_session::ShareSession;
use crate::throttle::throttle_time_ms;
use crate::{Budgets, api_versions, produce, transactions};

/// Clients ask the broker that they are connected to, for as long as it answers. A node that is out of touch therefore
/// answers a connection's questions about the cluster only for this long. That is enough to learn of the other brokers,
/// and to use the partitions that only this node has.
const OUT_OF_TOUCH_GRACE: Duration = Duration::from_secs(2);

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
enum ConnectionError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the client sent an invalid request: {0}")]
    Decode(#[from] DecodeError),
    #[error("the client sent a request after its login had failed")]
    AlreadyRefused,
    #[error("{0}")]
    NotLoggedIn(BrokerError),
    #[error("the login failed: {0}")]
    LoginFailed(String),
    #[error("a batch was not written, and the client asked for no response (acks=0)")]
    UnansweredProduceFailed,
    #[error(
        "an EndTxn may be a late one for an earlier transaction; a client that still waits will send it again"
    )]
    LateEndTxn,
    #[error("this node is out of touch with the cluster, so the client should ask another one")]
    OutOfTouch,
}

/// Response to a request in progress. `None` if the client does not expect one.
type Response = BoxFuture<'static, Result<Option<Frame>, ConnectionError>>;

/// A request in progress.
struct Started {
    api: Api,
    received_at: Instant,
    response: Response,
    /// Permit that keeps the next request from starting. `None` if the request is pipelined.
    _turn: Option<OwnedSemaphorePermit>,
    /// Memory reserved for the request.
    _memory: ReceivedMemory,
}

impl Started {
    /// Creates a request whose response is already known.
    fn answered(api: Api, received_at: Instant, answer: Frame) -> Self {
        let response = std::future::ready(Ok(Some(answer))).boxed();
        Self { api, received_at, response, _turn: None, _memory: None }
    }
}

type ReceivedMemory = Option<Arc<BytesPermit>>;

/// Serves a connection until the client closes it, the node shuts down, or an error occurs.
pub(crate) async fn serve<IO: ClientStream>(
    mut connection: Connection<IO>,
    handler: Arc<Handler>,
    budgets: Budgets,
    stopping: CancellationToken,
) {
    let info = connection.info();
    let (peer, local) = (info.peer, connection.local_address().map(|local| local.ip()));
    let (reader, writer) = split(connection);
    let stats = Arc::clone(&handler.stats);
    let frames = FrameReader::new(reader, budgets.inbound, handler.gateway.access().login());
    let requests = Requests { local, ..Requests::new(frames, budgets.decoded, handler, &info) };
    let writer = ResponseWriter::new(writer, budgets.outbound, info);
    match run(requests, writer, &stats, stopping).await {
        Ok(()) => {}
        Err(ConnectionError::Frame(FrameError::Io(error))) => {
            tracing::debug!(?peer, %error, "a Kafka client's connection broke");
        }
        Err(error @ ConnectionError::OutOfTouch) => {
            tracing::debug!(?peer, %error, "sending a Kafka client away")
        }
        Err(error) => tracing::warn!(?peer, %error, "closing the connection of a Kafka client"),
    }
}

async fn run<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    mut requests: Requests<R>,
    writer: ResponseWriter<W>,
    stats: &RequestStats,
    stopping: CancellationToken,
) -> Result<(), ConnectionError> {
    let started = InProgress::new(KAFKA_PIPELINED_REQUESTS_MAX);
    let client_left = requests.client_left.clone();
    let mut respond = std::pin::pin!(respond(&started, writer, stats, &client_left));
    let received = tokio::select! {
        // Poll `receive` before `respond`, as `InProgress` requires.
        biased;
        received = requests.receive(&started) => {
            client_left.cancel();
            received
        }
        responded = &mut respond => return responded,
        () = stopping.cancelled() => Ok(()),
    };
    started.close();
    received.and(respond.await)
}

/// Executes the requests and sends the responses in order. Returns when `started` is closed and its last request is
/// complete. `client_left` is cancelled when no more requests can arrive.
async fn respond<W: AsyncWrite + Unpin>(
    started: &InProgress<Started>,
    mut writer: ResponseWriter<W>,
    stats: &RequestStats,
    client_left: &CancellationToken,
) -> Result<(), ConnectionError> {
    let mut is_client_reading = true;
    while let Some(Started { api, received_at, response, _turn, _memory }) = started.next().await {
        let frame = tokio::select! {
            biased;
            frame = response => frame?,
            () = client_left.cancelled(), if is_long_poll(api) => {
                // The client would take a later response for this one.
                is_client_reading = false;
                continue;
            }
        };
        stats.record(api, received_at.elapsed());
        let Some(frame) = frame.filter(|_| is_client_reading) else { continue };
        match writer.write(frame).await {
            // The client has closed the connection, but further requests may have arrived before that.
            Err(error) if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                is_client_reading = false;
            }
            written => written.map_err(FrameError::Io)?,
        }
    }
    Ok(())
}

/// Handles a request that any other node could answer too.
async fn unless_out_of_touch(
    handler: Arc<Handler>,
    call: Call,
    request: Request,
    connected_at: Instant,
) -> Result<Option<Frame>, ConnectionError> {
    let out_of_touch = async {
        while connected_at.elapsed() < OUT_OF_TOUCH_GRACE || !handler.gateway.cluster().is_out_of_touch() {
            tokio::time::sleep(OUT_OF_TOUCH_GRACE).await;
        }
    };
    tokio::select! {
        biased;
        () = out_of_touch => Err(ConnectionError::OutOfTouch),
        frame = handler.handle(&call, request) => Ok(Some(frame)),
    }
}

/// Returns whether a request can wait for minutes, for something that only its client needs. A waiting `JoinGroup`
/// would even keep a dead member in its group. A `ShareFetch` has acknowledgements too, so it ends its wait itself.
fn is_long_poll(api: Api) -> bool {
    matches!(api, Api::Fetch | Api::JoinGroup | Api::SyncGroup)
}

/// Receives the requests from one connection.
struct Requests<R> {
    frames: FrameReader<R>,
    /// Memory for requests with long arrays.
    decoded: InboundBudget,
    handler: Arc<Handler>,
    info: ConnectionInfo,
    /// See [`Call::local`].
    local: Option<IpAddr>,
    connection: ClientConnection,
    login: SaslLogin,
    /// Whether the next frames are SASL messages without request headers. Clients send such messages after
    /// version 0 of `SaslHandshake`.
    is_bare_login: bool,
    /// Whether a login has failed. The client is told the reason, but cannot try again on this connection.
    is_refused: bool,
    /// User of the first SASL login. Later logins must be for the same user and only extend the session.
    user: Option<String>,
    /// `None` until the first request. By then, the TLS handshake is complete and the client's certificate is
    /// known.
    rights: Option<Rights>,
    caller: Arc<Caller>,
    fetch_session: Arc<Mutex<Option<FetchSession>>>,
    share_session: Arc<Mutex<Option<ShareSession>>>,
    group_members: Arc<Mutex<GroupMembers>>,
    former_member: Arc<FormerMember>,
    produces: TaskTracker,
    rounds: Arc<ProduceRounds>,
    client_left: CancellationToken,
    /// Semaphore with one permit, so that only one request runs at a time. A produce request releases the
    /// permit as soon as its batches are queued.
    turn: Arc<Semaphore>,
    /// Delay before the next frame is received. Set when the client has exceeded its quota.
    pause: Duration,
    connected_at: Instant,
}

impl<R: AsyncRead + Unpin> Requests<R> {
    fn new(
        frames: FrameReader<R>,
        decoded: InboundBudget,
        handler: Arc<Handler>,
        info: &ConnectionInfo,
    ) -> Self {
        let host = info.peer.map(|peer| peer.ip().to_canonical());
        let caller = Caller { host, client_id: String::new() };
        let turn = Arc::new(Semaphore::new(1));
        Self {
            connection: handler.new_connection(),
            frames,
            decoded,
            handler,
            info: info.clone(),
            local: None,
            login: SaslLogin::default(),
            is_bare_login: false,
            is_refused: false,
            user: None,
            rights: None,
            caller: Arc::new(caller),
            fetch_session: Arc::default(),
            share_session: Arc::default(),
            group_members: Arc::default(),
            former_member: Arc::default(),
            produces: TaskTracker::new(),
            rounds: Arc::default(),
            client_left: CancellationToken::new(),
            turn,
            pause: Duration::ZERO,
            connected_at: Instant::now(),
        }
    }

    /// Starts requests until the client closes the connection.
    async fn receive(&mut self, started: &InProgress<Started>) -> Result<(), ConnectionError> {
        while let Some(frame) = self.frames.next().await? {
            let request = self.start(frame).await?;
            started.add(request).await;
            if !self.pause.is_zero() {
                tokio::time::sleep(std::mem::take(&mut self.pause)).await;
            }
        }
        Ok(())
    }

    async fn start(&mut self, frame: ReceivedFrame) -> Result<Started, ConnectionError> {
        let ReceivedFrame { bytes, permit } = frame;
        let (frame_bytes, permit) = (bytes.len(), permit.map(Arc::new));
        let received_at = Instant::now();
        if self.is_refused {
            return Err(ConnectionError::AlreadyRefused);
        }
        if self.is_bare_login {
            let answer = self.continue_bare_login(bytes).await?;
            return Ok(Started::answered(Api::SaslAuthenticate, received_at, answer));
        }
        let mut reader = Reader::new(bytes);
        let header = RequestHeader::read(&mut reader)?;
        let turn = Arc::clone(&self.turn).acquire_owned().await.expect("the semaphore is never closed");
        let Some(version) = header.api.version(header.version) else {
            return match header.api {
                api @ Api::ApiVersions => Ok(Started {
                    api,
                    received_at,
                    response: std::future::ready(Ok(Some(api_versions::unsupported(&header)))).boxed(),
                    _turn: Some(turn),
                    _memory: permit,
                }),
                api => Err(DecodeError::UnsupportedVersion { api: api.name(), version: header.version }.into()),
            };
        };
        let api = header.api;
        let rights = match &self.rights {
            Some(rights) => rights.clone(),
            None => self.handler.gateway.access().rights_of(&self.info.owner, self.info.peer),
        };
        // Before the client has logged in, decode only the requests that it needs to log in.
        if !matches!(api, Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate) {
            rights.check_login().map_err(ConnectionError::NotLoggedIn)?;
        }
        let Decoded { request, long_arrays } =
            decode_request(api, version, reader, &self.decoded).await.map_err(|_| FrameError::NoRoom)?;
        let request = request?;
        if let Some(answer) = self.answer_login_step(&request, &header, version).await? {
            return Ok(Started::answered(api, received_at, answer));
        }
        self.keep_rights(&rights);
        let call = Call {
            caller: self.caller_of(&header),
            connection: self.connection,
            local: self.local,
            session: self.handler.gateway.session(rights, Origin::Client),
            header,
            version,
            fetch_session: Arc::clone(&self.fetch_session),
            share_session: Arc::clone(&self.share_session),
            group_members: Arc::clone(&self.group_members),
            former_member: Arc::clone(&self.former_member),
            produces: self.produces.clone(),
            rounds: Arc::clone(&self.rounds),
            client_left: self.client_left.clone(),
            memory: permit.clone(),
        };
        let is_pipelined = matches!(request, Request::Produce(_));
        let response = match long_arrays {
            None => self.dispatch(call, request, frame_bytes).await,
            Some(memory) => {
                let response = polled_in_place(Box::pin(self.dispatch(call, request, frame_bytes))).await;
                polled_in_place(response).inspect(|_| drop(memory)).boxed()
            }
        };
        // The next produce request can start before this one is complete.
        Ok(Started { api, received_at, response, _turn: (!is_pipelined).then_some(turn), _memory: permit })
    }

    /// Passes a request to its handler. Returns once the next request could follow it.
    async fn dispatch(&mut self, call: Call, request: Request, frame_bytes: usize) -> Response {
        let handler = Arc::clone(&self.handler);
        match request {
            Request::Produce(request) => {
                let (counted, pause) = call.session.count_produced(&call.caller.client_id, frame_bytes);
                self.pause = pause;
                start_produce(handler, call, request, counted, pause).await
            }
            // Fetches are frequent, and the future for all other requests is many times larger than theirs.
            Request::Fetch(request) => {
                async move { Ok(Some(call.respond(&handler.fetch(&call, request).await))) }.boxed()
            }
            Request::EndTxn(request) => async move {
                let response = transactions::end(&call, request).await.ok_or(ConnectionError::LateEndTxn)?;
                Ok(Some(call.respond(&response)))
            }
            .boxed(),
            Request::Metadata(_) | Request::FindCoordinator(_) | Request::InitProducerId(_) => {
                unless_out_of_touch(handler, call, request, self.connected_at).boxed()
            }
            request => async move { Ok(Some(handler.handle(&call, request).await)) }.boxed(),
        }
    }

    /// Returns `None` if the request is not a step of a login.
    async fn answer_login_step(
        &mut self,
        request: &Request,
        header: &RequestHeader,
        version: Version,
    ) -> Result<Option<Frame>, ConnectionError> {
        match request {
            Request::SaslHandshake(request) => {
                let may_send_secret =
                    self.info.owner.is_encrypted() || self.handler.options.allows_plaintext_passwords;
                let chosen = self.login.choose(request, self.handler.gateway.access(), may_send_secret);
                self.is_bare_login = version.number == 0 && chosen.error_code == 0;
                Ok(Some(Frame::response(header.api, version, header.correlation_id, &chosen)))
            }
            Request::SaslAuthenticate(request) => {
                let answer = self.continue_login(request).await?;
                Ok(Some(Frame::response(header.api, version, header.correlation_id, &answer)))
            }
            _ => Ok(None),
        }
    }

    /// Keeps the client's rights for its next requests.
    fn keep_rights(&mut self, rights: &Rights) {
        self.rights = Some(rights.clone());
        // Accept large requests only from clients that have logged in.
        if !self.frames.is_known() && rights.check_login().is_ok() {
            self.info.logins.set_known();
            self.frames.set_known();
        }
    }

    async fn continue_login(
        &mut self,
        request: &SaslAuthenticateRequest,
    ) -> Result<SaslAuthenticateResponse, ConnectionError> {
        let (mut answer, principal) =
            self.login.advance(request, self.handler.gateway.access(), self.caller.host).await;
        // Clients take every error in a login's response as final. After a closed connection, they try again.
        if answer.error_code == TRY_AGAIN.code() {
            return Err(ConnectionError::LoginFailed(answer.error_message.unwrap_or_default()));
        }
        let user = principal.as_ref().and_then(Principal::user);
        if user.is_some() && self.user.is_some() && user != self.user.as_deref() {
            let error_message = Some("a connection cannot change its user".to_owned());
            let error_code = ErrorCode::SaslAuthenticationFailed.code();
            answer = SaslAuthenticateResponse { error_code, error_message, ..Default::default() };
        }
        self.is_refused = answer.error_code != 0;
        if let Some(principal) = principal.filter(|_| !self.is_refused) {
            self.user = principal.user().map(str::to_owned);
            self.info.logins.set_user(principal.user());
            self.info.logins.set_known();
            self.rights = Some(self.handler.gateway.access().rights(principal, self.caller.host));
            self.is_bare_login = false;
            // Accept large requests from now on, because the client's next request might contain records for
            // many partitions.
            self.frames.set_known();
        }
        Ok(answer)
    }

    /// Handles a SASL message without a request header. The response has no field for an error, so a failed
    /// login closes the connection.
    async fn continue_bare_login(&mut self, message: Bytes) -> Result<Frame, ConnectionError> {
        let answer = self.continue_login(&SaslAuthenticateRequest { auth_bytes: message }).await?;
        match answer.error_message {
            Some(reason) => Err(ConnectionError::LoginFailed(reason)),
            None => Ok(Frame::login_message(answer.auth_bytes)),
        }
    }

    /// Returns the sender of a request. Reuses the previous [`Caller`] if the client id is the same, which it
    /// usually is.
    fn caller_of(&mut self, header: &RequestHeader) -> Arc<Caller> {
        let client_id = header.client_id.as_deref().unwrap_or_default();
        if self.caller.client_id != client_id {
            self.info.set_client_name(client_id.as_bytes());
            self.caller = Arc::new(Caller { client_id: client_id.to_owned(), ..Caller::clone(&self.caller) });
        }
        Arc::clone(&self.caller)
    }
}

/// Queues the batches in a produce request. The returned future waits until they are committed.
async fn start_produce(
    handler: Arc<Handler>,
    call: Call,
    request: highwater_kafka_wire::messages::produce::ProduceRequest,
    counted: Counted,
    pause: Duration,
) -> Response {
    let is_answered = request.acks != 0;
    let submitted = handler.submit_produce(&call, request, counted).await;
    let in_progress = call.produces.token();
    async move {
        let mut response = handler.produce_response(&call, submitted).await;
        drop(in_progress);
        response.throttle_time_ms = throttle_time_ms(pause);
        match is_answered {
            true => Ok(Some(call.respond(&response))),
            false if produce::has_error(&response) && !mutant!(FailureUnnoticed) => {
                Err(ConnectionError::UnansweredProduceFailed)
            }
            false => Ok(None),
        }
    }
    .boxed()
}
