//! SASL logins of Kafka clients: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` and `OAUTHBEARER`.

use std::net::IpAddr;

use highwater_access::{Mechanism, ScramExchange};
use highwater_gateway::BrokerError;
use highwater_gateway::access::{Access, PasswordLogin, Principal, wrong_password};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

/// Mechanism with which a client sends its password.
const PLAIN: &str = "PLAIN";
/// Mechanism with which a client sends a token from the identity provider.
const OAUTHBEARER: &str = "OAUTHBEARER";
/// Separator between the fields of the message that contains the token (RFC 7628).
const FIELD_END: u8 = 1;
const TOKEN_FIELD: &[u8] = b"auth=Bearer ";

/// Outcome of a login that this node cannot check at the moment. Never sent to a client.
pub(crate) const TRY_AGAIN: Kafka = Kafka::CoordinatorLoadInProgress;

/// State of a connection's login.
#[derive(Default)]
pub(crate) enum SaslLogin {
    /// The client has not chosen a mechanism.
    #[default]
    Start,
    /// The client sends its password next.
    Plain,
    /// The client sends its token next.
    Token,
    /// The client sends its first message next.
    Scram(Mechanism),
    /// The client sends its proof next.
    Proof(Box<ScramExchange>),
}

impl SaslLogin {
    /// Handles the client's choice of a mechanism.
    pub(crate) fn choose(
        &mut self,
        request: &SaslHandshakeRequest,
        access: &Access,
        may_send_secret: bool,
    ) -> SaslHandshakeResponse {
        let scram = Mechanism::ALL.map(|mechanism| (mechanism.name(), Self::Scram(mechanism)));
        let mut offered = Vec::from(scram);
        // These mechanisms transmit the password or token itself. Without TLS, anyone on the network path can read it.
        if may_send_secret {
            offered.push((PLAIN, Self::Plain));
            if access.accepts_tokens() {
                offered.push((OAUTHBEARER, Self::Token));
            }
        }
        let mechanisms = offered.iter().map(|(name, _)| (*name).to_owned()).collect();
        let chosen = offered.into_iter().find(|(name, _)| *name == request.mechanism);
        let error = if chosen.is_some() { Kafka::None } else { Kafka::UnsupportedSaslMechanism };
        *self = chosen.map(|(_, next)| next).unwrap_or_default();
        SaslHandshakeResponse { error_code: error.code(), mechanisms }
    }

    /// Handles a SASL message. Returns the user once the login has succeeded.
    pub(crate) async fn advance(
        &mut self,
        request: &SaslAuthenticateRequest,
        access: &Access,
        host: Option<IpAddr>,
    ) -> (SaslAuthenticateResponse, Option<Principal>) {
        let message = &request.auth_bytes;
        let outcome = match std::mem::take(self) {
            Self::Start => Err((Kafka::IllegalSaslState, "a login begins with SaslHandshake".to_owned())),
            Self::Plain => log_in_plain(message, access, host).await.map(|user| (Vec::new(), Some(user))),
            Self::Token => log_in_with_token(message, access, host).await.map(|user| (Vec::new(), Some(user))),
            Self::Scram(mechanism) => match access.begin_scram(mechanism, message) {
                Ok((exchange, answer)) => {
                    *self = Self::Proof(Box::new(exchange));
                    Ok((answer.into_bytes(), None))
                }
                Err(error) => Err((Kafka::SaslAuthenticationFailed, error.to_string())),
            },
            Self::Proof(exchange) => {
                let login = PasswordLogin::of(&exchange);
                match exchange.finish(message) {
                    Ok(answer) => {
                        access.note_login();
                        Ok((answer.into_bytes(), Some(Principal::PasswordUser(login))))
                    }
                    Err(reason) => {
                        access.note_failed_login(&login.user, host, &reason).await;
                        Err((Kafka::SaslAuthenticationFailed, wrong_password().to_string()))
                    }
                }
            }
        };
        match outcome {
            Ok((answer, user)) => {
                // Clients log in again on the same connection before the session expires (KIP-368).
                let session_lifetime_ms = user.as_ref().map_or(0, |user| access.remaining_ms(user));
                let auth_bytes = answer.into();
                (SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() }, user)
            }
            Err((code, reason)) => {
                let (error_code, error_message) = (code.code(), Some(reason));
                (SaslAuthenticateResponse { error_code, error_message, ..Default::default() }, None)
            }
        }
    }
}

/// Checks a `PLAIN` message: authorization id, user name and password, separated by zero bytes.
async fn log_in_plain(
    message: &[u8],
    access: &Access,
    host: Option<IpAddr>,
) -> Result<Principal, (Kafka, String)> {
    let mut fields = message.split(|byte| *byte == 0).map(|field| str::from_utf8(field).ok());
    let (_, user, password) = (fields.next(), fields.next().flatten(), fields.next().flatten());
    let (Some(user), Some(password), None) = (user, password, fields.next()) else {
        return Err(malformed());
    };
    let checked = access.check_password(user, password, host).await;
    checked.map(Principal::PasswordUser).map_err(refused)
}

/// Checks an `OAUTHBEARER` message: a header, the token and extensions (RFC 7628).
async fn log_in_with_token(
    message: &[u8],
    access: &Access,
    host: Option<IpAddr>,
) -> Result<Principal, (Kafka, String)> {
    let mut fields = message.split(|byte| *byte == FIELD_END);
    let token = fields.find_map(|field| field.strip_prefix(TOKEN_FIELD));
    let token = token.and_then(|token| str::from_utf8(token).ok()).ok_or_else(malformed)?;
    access.check_token(token, host).await.map_err(refused)
}

fn malformed() -> (Kafka, String) {
    (Kafka::SaslAuthenticationFailed, "the message of the login is malformed".to_owned())
}

fn refused(error: BrokerError) -> (Kafka, String) {
    let code = if error.code.is_retriable() { TRY_AGAIN } else { Kafka::SaslAuthenticationFailed };
    (code, error.to_string())
}
