//! Receives the replies to a client's calls, over one stream for all of them. The first call opens the stream, and the next
//! call after a failure opens it again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{ReceiveRepliesRequest, ReceiveRepliesResponse};
use highwater_proto::{HEARTBEATS_KEY, VIRTUAL_HOST_KEY};
use highwater_types::limits::GRPC_MESSAGE_BYTES_MAX;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::{Request, Streaming};

use super::calls::Reply;
use crate::cluster::Cluster;
use crate::connections::{no_answer, response_within, stream_ended};
use crate::error::ClientError;

/// Maximum time that a node may take to open the stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// The client's stream of replies, if it is open.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    /// Locked while the stream is being opened.
    stream: tokio::sync::Mutex<Option<Arc<ReplyStream>>>,
}

/// A stream of replies. Dropping it closes its address.
#[derive(Debug)]
pub(super) struct ReplyStream {
    address: String,
    callers: Arc<Mutex<Callers>>,
    reader: AbortHandle,
}

/// The calls that wait for a reply.
#[derive(Debug, Default)]
struct Callers {
    last_id: u64,
    /// By correlation id.
    waiting: HashMap<u64, oneshot::Sender<Reply>>,
    /// Whether the stream has ended, so that no further replies arrive.
    is_over: bool,
}

/// A reply that has not arrived yet. Dropping it cancels the wait.
#[derive(Debug)]
pub(super) struct ExpectedReply {
    pub(super) id: u64,
    reply: oneshot::Receiver<Reply>,
    callers: Arc<Mutex<Callers>>,
}

impl Replies {
    /// Returns the open stream. If there is none, opens it, and retries for as long as it takes. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the client.
    pub(super) async fn stream(&self, cluster: &Arc<Cluster>) -> Result<Arc<ReplyStream>, ClientError> {
        let mut stream = self.stream.lock().await;
        if let Some(open) = stream.as_ref().filter(|open| !open.callers.lock().is_over) {
            return Ok(Arc::clone(open));
        }
        let mut backoff = cluster.config.leader_backoff();
        let opened = loop {
            match ReplyStream::open(cluster).await {
                Err(error) if error.is_retriable() => tokio::time::sleep(backoff.next_wait()).await,
                opened => break opened?,
            }
        };
        Ok(Arc::clone(stream.insert(Arc::new(opened))))
    }
}

impl ReplyStream {
    /// Opens a stream to the current server. If this fails, the next attempt uses another server.
    async fn open(cluster: &Arc<Cluster>) -> Result<Self, ClientError> {
        let connections = &cluster.connections;
        let server = connections.current();
        let opened = Self::open_at(cluster, &server).await;
        match &opened {
            Err(ClientError::Connection { .. }) => connections.mark_failed(&server),
            Err(error) if error.is_retriable() => connections.switch_from(&server),
            _ => {}
        }
        opened
    }

    async fn open_at(cluster: &Arc<Cluster>, server: &Arc<str>) -> Result<Self, ClientError> {
        let mut client = cluster.connections.server(server)?.queues();
        let within = OPEN_TIMEOUT.min(cluster.config.request_timeout);
        // A proxy that closes the quiet stream would fail all calls that wait for a slow reply.
        let mut request =
            Request::new(ReceiveRepliesRequest { max_message_bytes: GRPC_MESSAGE_BYTES_MAX as u32 });
        request.metadata_mut().insert(HEARTBEATS_KEY, MetadataValue::from_static("true"));
        if !cluster.virtual_host.is_empty() {
            let host = MetadataValue::from_bytes(cluster.virtual_host.as_bytes());
            request.metadata_mut().insert_bin(VIRTUAL_HOST_KEY, host);
        }
        let opened = client.receive_replies(request);
        let mut replies = response_within(within, server, opened).await?;
        let first = timeout(within, replies.message()).await.map_err(|_| no_answer(server, within))?;
        let first = first.map_err(|status| ClientError::from_status(&status, server))?;
        let address = first.ok_or_else(|| stream_ended(server))?.address;
        if address.is_empty() {
            return Err(cluster.protocol("a stream of replies that does not begin with an address"));
        }
        let callers = Arc::default();
        let reader = tokio::spawn(read(replies, Arc::clone(&callers))).abort_handle();
        Ok(Self { address, callers, reader })
    }

    /// Returns the address for replies.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Registers a call. Returns `None` if the stream has ended.
    pub(super) fn expect_reply(&self) -> Option<ExpectedReply> {
        let (sender, reply) = oneshot::channel();
        let mut callers = self.callers.lock();
        if callers.is_over {
            return None;
        }
        callers.last_id += 1;
        let id = callers.last_id;
        callers.waiting.insert(id, sender);
        Some(ExpectedReply { id, reply, callers: Arc::clone(&self.callers) })
    }
}

impl Drop for ReplyStream {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl ExpectedReply {
    /// Waits for the reply. Returns `None` if the stream ends first.
    pub(super) async fn wait(mut self) -> Option<Reply> {
        (&mut self.reply).await.ok()
    }
}

impl Drop for ExpectedReply {
    fn drop(&mut self) {
        self.callers.lock().waiting.remove(&self.id);
    }
}

/// Passes replies to their callers until the stream ends.
async fn read(mut replies: Streaming<ReceiveRepliesResponse>, callers: Arc<Mutex<Callers>>) {
    while let Ok(Some(response)) = replies.message().await {
        let Some(reply) = response.reply.map(Reply::from_proto) else { continue };
        // A message can be handled twice. Nobody waits for the second reply.
        let id = reply.correlation_id().and_then(|id| id.parse().ok());
        let caller = id.and_then(|id: u64| callers.lock().waiting.remove(&id));
        if let Some(caller) = caller {
            // Ignore the error: the caller has just given up.
            let _ = caller.send(reply);
        }
    }
    let waiting = {
        let mut callers = callers.lock();
        callers.is_over = true;
        std::mem::take(&mut callers.waiting)
    };
    // Dropping the senders ends the calls.
    drop(waiting);
}
