//! The start of a connection: protocol, login, limits and virtual host.
//!
//! ```text
//! client: header    start-ok (login)    tune-ok    open
//! node:       start                 tune               open-ok
//! ```

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use highwater_access::is_token;
use highwater_amqp_wire::methods::{
    ConnectionOpen, ConnectionOpenOk, ConnectionStart, ConnectionStartOk, ConnectionTune, ConnectionTuneOk,
    ConnectionUpdateSecret,
};
use highwater_amqp_wire::{
    ChannelNumber, CommandAssembler, FrameKind, FrameLimits, Method, ReplyCode, Table, Value,
};
use highwater_gateway::access::{Access, Login, Principal, Rights};
use highwater_gateway::forward::Origin;
use highwater_gateway::{BrokerError, QueueError};
use highwater_listener::amqp_listing::AmqpListing;
use highwater_listener::connection::ConnectionInfo;
use highwater_proto::internal::v1::AmqpConnection;
use highwater_queues::QueueSession;
use highwater_types::ErrorCode;
use tokio::io::AsyncRead;

use crate::Services;
use crate::exception::Exception;
use crate::frame_reader::{FrameReader, ReceiveError};
use crate::listing::shown;
use crate::occupancy::Seat;
use crate::outbox::Outbox;

/// Product and version reported to clients. Some clients depend on them: kombu sets the prefetch limit of a
/// whole channel unless it sees RabbitMQ 3.3 or later.
const PRODUCT: &str = "RabbitMQ";
const PRODUCT_VERSION: &str = "4.1.0";
/// Optional features that the node announces to clients.
const CAPABILITIES: [&str; 9] = [
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "consumer_priorities",
    "authentication_failure_close",
    "per_consumer_qos",
    "direct_reply_to",
];
const PLAIN: &str = "PLAIN";
const AMQPLAIN: &str = "AMQPLAIN";
const EXTERNAL: &str = "EXTERNAL";
const ANONYMOUS: &str = "ANONYMOUS";
const CHANNEL_MAX: u16 = 2047;
const FRAME_BYTES_MAX: u32 = 128 << 10;
/// Smallest frame size limit that a client can negotiate, in bytes.
const FRAME_BYTES_MAX_MIN: u32 = 4096;
const HEARTBEAT_SECONDS: u16 = 60;

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Exception(#[from] Exception),
}

/// Result of a handshake.
pub(crate) struct Agreement {
    pub(crate) rights: Rights,
    /// The client's session in its virtual host.
    pub(crate) queues: QueueSession,
    pub(crate) seats: Vec<Seat>,
    pub(crate) listing: Arc<AmqpListing>,
    /// Name of a user who has logged in with a password or token.
    pub(crate) password_user: Option<Arc<str>>,
    /// Heartbeat interval. `None` if the client has disabled heartbeats.
    pub(crate) heartbeat: Option<Duration>,
    /// Whether the client understands `connection.blocked`.
    pub(crate) knows_blocking: bool,
    /// Whether it understands a `basic.cancel` from the node.
    pub(crate) knows_cancelling: bool,
}

impl Agreement {
    /// Returns the name with which the client has logged in, if it is known.
    pub(crate) fn user(&self) -> Option<Arc<str>> {
        self.password_user.clone().or_else(|| self.rights.user().map(Arc::from))
    }
}

/// Performs the handshake after the protocol header has been received.
pub(crate) async fn shake_hands<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<R>,
    outbox: &Outbox,
    services: &Services,
    info: &ConnectionInfo,
    endpoints: AmqpConnection,
) -> Result<Agreement, HandshakeError> {
    outbox.method(ChannelNumber::CONNECTION, start(info, services.gateway.access().login()));
    let Method::ConnectionStartOk(login) = next_method(frames).await? else { return Err(out_of_order()) };
    let host = info.peer.map(|peer| peer.ip().to_canonical());
    let (rights, password_user) = log_in(&login, services, info, host).await?;
    let tune =
        ConnectionTune { channel_max: CHANNEL_MAX, frame_max: FRAME_BYTES_MAX, heartbeat: HEARTBEAT_SECONDS };
    outbox.method(ChannelNumber::CONNECTION, tune);
    let Method::ConnectionTuneOk(tuned) = next_method(frames).await? else { return Err(out_of_order()) };
    let limits = agree(&tuned)?;
    outbox.set_frame_bytes_max(limits.frame_bytes_max);
    frames.set_limits(limits);
    let Method::ConnectionOpen(open) = next_method(frames).await? else { return Err(out_of_order()) };
    let queues = open_host(&open, services, &rights).await?;
    let seats = services.occupancy.admit_connection(&queues)?;
    info.logins.set_known();
    info.logins.set_user(rights.user());
    if let Some(Value::LongString(name)) =
        ["connection_name", "product"].into_iter().find_map(|key| login.client_properties.get(key))
    {
        info.set_client_name(name);
    }
    let listing = info.list_amqp(AmqpConnection {
        virtual_host: queues.host().to_string(),
        user: rights.user().or(password_user.as_deref()).unwrap_or_default().to_owned(),
        mechanism: login.mechanism.clone(),
        client_properties_json: shown(&login.client_properties),
        is_encrypted: info.owner.is_encrypted(),
        connected_ms: services.gateway.clock().now().0,
        heartbeat_seconds: tuned.heartbeat.into(),
        frame_bytes_max: limits.frame_bytes_max,
        channels_max: limits.channel_max.0.into(),
        ..endpoints
    });
    outbox.method(ChannelNumber::CONNECTION, ConnectionOpenOk::default());
    let heartbeat = (tuned.heartbeat > 0).then(|| Duration::from_secs(tuned.heartbeat.into()));
    let knows = |capability: &str| match login.client_properties.get("capabilities") {
        Some(Value::Table(capabilities)) => {
            matches!(capabilities.get(capability), Some(Value::Bool(true)))
        }
        _ => false,
    };
    let (knows_blocking, knows_cancelling) = (knows("connection.blocked"), knows("consumer_cancel_notify"));
    Ok(Agreement { rights, queues, seats, listing, password_user, heartbeat, knows_blocking, knows_cancelling })
}

async fn next_method<R: AsyncRead + Unpin>(frames: &mut FrameReader<R>) -> Result<Method, HandshakeError> {
    loop {
        let frame = frames.next().await?;
        if frame.kind == FrameKind::Heartbeat {
            continue;
        }
        let command = CommandAssembler::new(0).push(frame).map_err(ReceiveError::from)?;
        return command.map(|command| command.method).ok_or_else(out_of_order);
    }
}

fn out_of_order() -> HandshakeError {
    let reason = "unexpected method: a connection must start with start-ok, tune-ok and open, in this order";
    Exception::new(ReplyCode::CommandInvalid, reason).into()
}

fn start(info: &ConnectionInfo, login: Login) -> ConnectionStart {
    let capabilities: Table = CAPABILITIES.iter().map(|name| (*name, Value::Bool(true))).collect();
    let platform = concat!("Highwater ", env!("CARGO_PKG_VERSION"));
    let text = |text: &'static str| Value::LongString(text.as_bytes());
    let server_properties = [
        ("capabilities", Value::Table(capabilities.fields())),
        ("product", text(PRODUCT)),
        ("version", text(PRODUCT_VERSION)),
        ("platform", text(platform)),
    ];
    let mut mechanisms = vec![PLAIN, AMQPLAIN];
    if info.owner.subject().is_some() {
        mechanisms.push(EXTERNAL);
    }
    if login == Login::NotRequired {
        mechanisms.push(ANONYMOUS);
    }
    ConnectionStart {
        version_major: 0,
        version_minor: 9,
        server_properties: server_properties.into_iter().collect(),
        mechanisms: mechanisms.join(" ").into_bytes().into(),
        locales: "en_US".into(),
    }
}

/// Checks the login. Returns the client's rights, and the user's name if the client has sent a password or token.
async fn log_in(
    login: &ConnectionStartOk,
    services: &Services,
    info: &ConnectionInfo,
    host: Option<IpAddr>,
) -> Result<(Rights, Option<Arc<str>>), Exception> {
    let access = services.gateway.access();
    let response = &login.response.0;
    let password = match login.mechanism.as_str() {
        PLAIN => plain(response),
        AMQPLAIN => amqplain(response),
        EXTERNAL if info.owner.subject().is_some() => {
            let rights = access.rights_of(&info.owner, info.peer);
            // The certificate may have been revoked, or be no user under the mapping.
            rights.check_login().map_err(refused)?;
            return Ok((rights, None));
        }
        ANONYMOUS if access.login() == Login::NotRequired => {
            return Ok((access.rights(Principal::Nobody, host), None));
        }
        other => {
            let reason = format!("the login mechanism {other} is not supported; use {PLAIN}");
            return Err(Exception::new(ReplyCode::AccessRefused, reason));
        }
    };
    let malformed = || Exception::new(ReplyCode::SyntaxError, "malformed login response");
    let (user, password) = password.ok_or_else(malformed)?;
    let login = check_secret(access, &user, &password, host).await.map_err(refused)?;
    // A token names its user, so the name that the client sends with it has no meaning.
    let user = login.user().and(login.login_name()).unwrap_or(&user).into();
    Ok((access.rights(login, host), Some(user)))
}

/// Returns the error for a failed login.
fn refused(error: BrokerError) -> Exception {
    match error.code {
        // This node cannot check tokens yet. Clients try again after this error.
        ErrorCode::Unavailable => error.into(),
        _ => Exception::new(ReplyCode::AccessRefused, error.to_string()),
    }
}

/// Checks a password, or the token that a client has sent instead of one, as with RabbitMQ. If the cluster requires no
/// login, accepts every user and password.
async fn check_secret(
    access: &Access,
    user: &str,
    secret: &str,
    host: Option<IpAddr>,
) -> Result<Principal, BrokerError> {
    if access.login() == Login::NotRequired {
        let claimed = access.user_claimed_by(secret).unwrap_or_else(|| user.to_owned());
        return Ok(Principal::Anonymous { claimed: Some(claimed) });
    }
    match access.accepts_tokens() && is_token(secret) {
        true => access.check_token(secret, host).await,
        false => access.check_password(user, secret, host).await.map(Principal::PasswordUser),
    }
}

/// Checks the password or token with which a client renews its login. From then on, it applies to the whole connection.
pub(crate) async fn update_secret(
    agreement: &Agreement,
    update: &ConnectionUpdateSecret,
    access: &Access,
    peer: Option<SocketAddr>,
) -> Result<(), Exception> {
    // A client with a certificate has neither.
    let Some(user) = &agreement.password_user else { return Ok(()) };
    let secret = String::from_utf8_lossy(&update.new_secret.0);
    let checked = check_secret(access, user, &secret, peer.map(|peer| peer.ip().to_canonical())).await;
    let renewed = checked.and_then(|login| agreement.rights.renew(login));
    renewed.map_err(|error| Exception::new(ReplyCode::NotAllowed, format!("new secret was refused: {error}")))
}

/// Parses a `PLAIN` response: an authorization id, a user and a password, separated by zero bytes.
fn plain(response: &[u8]) -> Option<(String, String)> {
    let mut fields = response.split(|byte| *byte == 0).map(|field| String::from_utf8(field.to_vec()).ok());
    let (_, user, password) = (fields.next()?, fields.next()??, fields.next()??);
    fields.next().is_none().then_some((user, password))
}

/// Parses an `AMQPLAIN` response: a field table with a user and a password.
fn amqplain(response: &[u8]) -> Option<(String, String)> {
    let table = Table::decode(response.to_vec().into()).ok()?;
    let text = |name| table.get(name)?.as_str().map(str::to_owned);
    Some((text("LOGIN")?, text("PASSWORD")?))
}

/// Returns the limits that the client chose. If the client chose 0, the node's own limit applies.
fn agree(tuned: &ConnectionTuneOk) -> Result<FrameLimits, Exception> {
    let or_own = |chosen: u32, own: u32| if chosen == 0 { own } else { chosen };
    let frame_bytes_max = or_own(tuned.frame_max, FRAME_BYTES_MAX);
    let channel_max = or_own(tuned.channel_max.into(), CHANNEL_MAX.into());
    if !(FRAME_BYTES_MAX_MIN..=FRAME_BYTES_MAX).contains(&frame_bytes_max) || channel_max > CHANNEL_MAX.into() {
        let reason = format!(
            "frame_max must be between {FRAME_BYTES_MAX_MIN} and {FRAME_BYTES_MAX}, and channel_max at most \
             {CHANNEL_MAX}; the client requested {frame_bytes_max} and {channel_max}"
        );
        return Err(Exception::new(ReplyCode::NotAllowed, reason));
    }
    let channel_max = ChannelNumber(u16::try_from(channel_max).unwrap_or(CHANNEL_MAX));
    Ok(FrameLimits { frame_bytes_max, channel_max })
}

async fn open_host(
    open: &ConnectionOpen,
    services: &Services,
    rights: &Rights,
) -> Result<QueueSession, Exception> {
    let name = open.virtual_host.as_str();
    let missing = || Exception::new(ReplyCode::NotAllowed, format!("vhost {name} not found"));
    // Unlike in the gRPC API, an empty name does not mean `/`.
    if name.is_empty() {
        return Err(missing());
    }
    // Check this first. Otherwise, users without rights could find out which hosts exist.
    rights
        .require_host(&name.into())
        .map_err(|error| Exception::new(ReplyCode::NotAllowed, error.to_string()))?;
    let queues = services.engine.connect(services.gateway.session(rights.clone(), Origin::Client));
    queues.in_host(name).await.map_err(|error| match error {
        QueueError::Routing(_) => missing(),
        // The node cannot tell whether the host exists. After this code, clients try again.
        QueueError::Broker(error) => Exception::new(ReplyCode::ConnectionForced, error.to_string()),
    })
}
