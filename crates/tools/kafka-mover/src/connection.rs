//! A connection to one of Kafka's brokers, with one request at a time.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_access::{Mechanism, ScramClient};
use highwater_kafka_wire::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use highwater_kafka_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use highwater_kafka_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use highwater_kafka_wire::{Api, Frame, Message, RequestHeader};
use highwater_types::SystemRandom;
use highwater_types::address::host_of;
use highwater_types::ids::draw_uuid;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::{Login, MoveError, Source};

/// All requests that the move can send, and none of them changes anything. Later versions name topics by their ids.
const REQUESTS: [(Api, RangeInclusive<i16>); 13] = [
    (Api::ApiVersions, 0..=0),
    (Api::SaslHandshake, 1..=1),
    (Api::SaslAuthenticate, 0..=2),
    (Api::Metadata, 7..=12),
    (Api::ListOffsets, 4..=7),
    (Api::OffsetForLeaderEpoch, 2..=4),
    (Api::Fetch, 10..=12),
    (Api::DescribeConfigs, 1..=4),
    (Api::ListGroups, 4..=5),
    (Api::OffsetFetch, 7..=7),
    (Api::DescribeAcls, 1..=3),
    (Api::DescribeClientQuotas, 0..=1),
    (Api::DescribeUserScramCredentials, 0..=0),
];
/// Kafka's own limit for a request is 100 MiB. An alert of TLS reads as a length above this.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Outlasts a read from Kafka's tiered storage, and the pause of a quota.
const SILENCE_MAX: Duration = Duration::from_secs(60);

trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Socket for T {}

pub(crate) struct Connection {
    address: String,
    socket: Box<dyn Socket>,
    offered: Vec<ApiVersion>,
}

impl Connection {
    pub(crate) async fn open(source: &Source, address: &str) -> Result<Self, MoveError> {
        let socket = within(CONNECT_TIMEOUT, connect(source, address)).await;
        let socket = socket.map_err(|cause| MoveError::Unreachable { address: address.to_owned(), cause })?;
        let offered = vec![ApiVersion { api_key: Api::ApiVersions.key(), min_version: 0, max_version: 0 }];
        let mut connection = Self { address: address.to_owned(), socket, offered };
        let versions: ApiVersionsResponse =
            connection.call(Api::ApiVersions, &ApiVersionsRequest::default()).await?;
        connection.offered = versions.api_keys;
        if let Some(login) = &source.login {
            connection.log_in(login).await?;
        }
        Ok(connection)
    }

    /// After an error, or if the future is dropped, the connection must not be used again.
    pub(crate) async fn call<R: Message>(&mut self, api: Api, request: &impl Message) -> Result<R, MoveError> {
        let (_, known) = REQUESTS.iter().find(|(known, _)| *known == api).expect("the move only reads Kafka");
        let offered = self.offered.iter().find(|offered| offered.api_key == api.key());
        let number =
            offered.and_then(|it| known.clone().rfind(|n| (it.min_version..=it.max_version).contains(n)));
        let number =
            number.ok_or_else(|| MoveError::TooOld { address: self.address.clone(), api: api.name() })?;
        let header =
            RequestHeader { api, version: number, correlation_id: 0, client_id: Some("highwater-move".into()) };
        let answer = self.exchange(&Frame::request(&header, request).0.concat()).await;
        let undecodable = |reason| MoveError::Undecodable { address: self.address.clone(), reason };
        let answer = answer.map_err(|cause| MoveError::Unreachable { address: self.address.clone(), cause })?;
        let answer = answer.ok_or_else(|| undecodable("its answer begins with no length".to_owned()))?;
        let version = api.version(number).expect("the table has only versions that Highwater serves");
        Frame::read_response(api, version, answer)
            .map(|(_, response)| response)
            .map_err(|it| undecodable(it.to_string()))
    }

    async fn exchange(&mut self, request: &[u8]) -> io::Result<Option<Bytes>> {
        let closed =
            || io::Error::other("it has closed the connection; does it need --tls, --certificate or --sasl?");
        let begin = async {
            self.socket.write_all(request).await?;
            self.socket.flush().await?;
            self.socket.read_u32().await
        };
        let length = match within(SILENCE_MAX, begin).await {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(closed()),
            // With TLS 1.3, a server judges the client's certificate only after the handshake.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Err(advised(&error, "does it need --certificate, and trust the authority of that?"));
            }
            length => length? as usize,
        };
        if length > RESPONSE_BYTES_MAX {
            return Ok(None);
        }
        let (mut answer, mut rest) = (BytesMut::with_capacity(length), (&mut self.socket).take(length as u64));
        while answer.len() < length {
            if within(SILENCE_MAX, rest.read_buf(&mut answer)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(Some(answer.freeze()))
    }

    async fn log_in(&mut self, Login { scram, user, password }: &Login) -> Result<(), MoveError> {
        let mechanism = scram.map_or("PLAIN", Mechanism::name).to_owned();
        let agreed: SaslHandshakeResponse =
            self.call(Api::SaslHandshake, &SaslHandshakeRequest { mechanism }).await?;
        if agreed.error_code != 0 {
            let offered =
                if agreed.mechanisms.is_empty() { "no SASL".into() } else { agreed.mechanisms.join(", ") };
            return Err(MoveError::Login { reason: format!("this port offers {offered}; change --sasl") });
        }
        let Some(mechanism) = *scram else {
            return self.authenticate(format!("\0{user}\0{password}")).await.map(drop);
        };
        let nonce = draw_uuid(&SystemRandom).simple().to_string();
        let (client, first) = ScramClient::begin(mechanism, user, password, &nonce);
        let proven = client.prove(&self.authenticate(first).await?);
        let (second, expected) = proven.map_err(|error| MoveError::Login { reason: error.to_string() })?;
        match self.authenticate(second).await? == expected {
            true => Ok(()),
            false => Err(MoveError::Login { reason: "the server does not know the password".to_owned() }),
        }
    }

    async fn authenticate(&mut self, message: String) -> Result<Bytes, MoveError> {
        let request = SaslAuthenticateRequest { auth_bytes: message.into() };
        let answer: SaslAuthenticateResponse = self.call(Api::SaslAuthenticate, &request).await?;
        match answer.error_code {
            0 => Ok(answer.auth_bytes),
            code => Err(MoveError::Login {
                reason: answer.error_message.unwrap_or_else(|| format!("error {code}")),
            }),
        }
    }
}

async fn connect(source: &Source, address: &str) -> io::Result<Box<dyn Socket>> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let host = host_of(address);
    Ok(match &source.tls {
        Some(tls) => {
            let advice = match source.accepts_legacy_certificates {
                true => "does this port use TLS, and is --ca its authority?",
                false => {
                    "does this port use TLS, and is --ca its authority? A certificate of version 1, or with the host only in \
                     its common name, needs --legacy-certificates"
                }
            };
            Box::new(tls.connect(socket, host).await.map_err(|error| advised(&error, advice))?)
        }
        None => Box::new(socket),
    })
}

fn advised(error: &io::Error, advice: &str) -> io::Error {
    io::Error::new(error.kind(), format!("{error}; {advice}"))
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
