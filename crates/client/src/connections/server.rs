//! A server: its address, connection settings and gRPC services.

use std::sync::Arc;

use highwater_proto::internal::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::backup_service_client::BackupServiceClient;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::monitor_service_client::MonitorServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::rabbit_mq_service_client::RabbitMqServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::schema_service_client::SchemaServiceClient;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_proto::v1::{CommitOffsetsRequest, CommitOffsetsResponse};
use highwater_types::limits::{GRPC_MESSAGE_BYTES_MAX, HTTP2_FRAME_BYTES};
use tonic::transport::Endpoint;
use tonic::{Response, Status};

use super::commit_stream::CommitStreams;
use super::login_channel::LoginChannel;
use crate::config::ClientConfig;
use crate::error::ClientError;
use crate::login::Authorization;

/// HTTP/2 flow-control window: maximum number of bytes that the server sends ahead of the client's reads.
const WINDOW_BYTES: u32 = 8 << 20;

/// Prefix of the address of a Unix socket, followed by the socket's path.
const UNIX_SOCKET: &str = "unix:";

/// A server and its channel.
#[derive(Debug, Clone)]
pub(crate) struct Server {
    /// Address exactly as specified by the user or the cluster.
    pub(crate) address: Arc<str>,
    channel: LoginChannel,
    commits: Arc<CommitStreams>,
}

impl Server {
    /// Creates the channel to a server, which is reached at `route`. The channel connects on its first call.
    ///
    /// # Errors
    /// Returns an error if the address is malformed.
    pub(super) fn dial(address: &Arc<str>, route: &str, config: &ClientConfig) -> Result<Self, ClientError> {
        let endpoint = endpoint(route, config)?;
        let (channel, login) = match is_unix_socket(address) {
            true => (endpoint.connect_lazy(), None),
            false => ((config.dial)(endpoint), config.login.as_ref()),
        };
        let authorization = login.and_then(Authorization::new).map(Arc::new);
        let channel = LoginChannel { channel, authorization };
        Ok(Self { address: Arc::clone(address), channel, commits: Arc::default() })
    }

    pub(crate) fn log(&self) -> LogServiceClient<LoginChannel> {
        LogServiceClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn records(&self) -> RecordServiceClient<LoginChannel> {
        RecordServiceClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn cluster(&self) -> ClusterServiceClient<LoginChannel> {
        ClusterServiceClient::new(self.channel.clone())
    }

    pub(crate) fn monitor(&self) -> MonitorServiceClient<LoginChannel> {
        MonitorServiceClient::new(self.channel.clone()).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn groups(&self) -> GroupServiceClient<LoginChannel> {
        GroupServiceClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn queues(&self) -> QueueServiceClient<LoginChannel> {
        QueueServiceClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    /// Commits offsets, with the same result as the `CommitOffsets` API call.
    pub(crate) async fn commit_offsets(
        &self,
        request: CommitOffsetsRequest,
    ) -> Result<Response<CommitOffsetsResponse>, Status> {
        self.commits.commit(self.groups(), request).await
    }

    pub(crate) fn transactions(&self) -> TransactionServiceClient<LoginChannel> {
        TransactionServiceClient::new(self.channel.clone()).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn backups(&self) -> BackupServiceClient<LoginChannel> {
        BackupServiceClient::new(self.channel.clone()).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn rabbitmq(&self) -> RabbitMqServiceClient<LoginChannel> {
        RabbitMqServiceClient::new(self.channel.clone()).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn schemas(&self) -> SchemaServiceClient<LoginChannel> {
        SchemaServiceClient::new(self.channel.clone()).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn access(&self) -> AccessServiceClient<LoginChannel> {
        AccessServiceClient::new(self.channel.clone()).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    pub(crate) fn admin(&self) -> AdminServiceClient<LoginChannel> {
        AdminServiceClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }
}

/// Returns whether an address names the Unix socket of a node on this machine.
pub(super) fn is_unix_socket(address: &str) -> bool {
    address.starts_with(UNIX_SOCKET)
}

/// Returns the connection settings for the server at an address.
///
/// # Errors
/// Returns an error if the address is malformed.
pub(super) fn endpoint(address: &str, config: &ClientConfig) -> Result<Endpoint, ClientError> {
    let invalid = || ClientError::InvalidAddress { address: address.to_owned() };
    let is_socket = is_unix_socket(address);
    let is_uri = is_socket || address.contains("://");
    let uri = if is_uri { address.to_owned() } else { format!("http://{address}") };
    let endpoint = Endpoint::from_shared(uri).map_err(|_| invalid())?;
    let is_valid = match is_socket {
        true => address.len() > UNIX_SOCKET.len(),
        false => {
            endpoint.uri().host().is_some_and(|host| !host.is_empty())
                && endpoint.uri().scheme_str() == Some("http")
        }
    };
    if !is_valid {
        return Err(invalid());
    }
    Ok(endpoint
        .connect_timeout(config.connect_timeout)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(config.keep_alive_interval)
        .keep_alive_timeout(config.keep_alive_timeout)
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(WINDOW_BYTES)
        .max_frame_size(HTTP2_FRAME_BYTES))
}
