//! Queue administration. All calls are safe to repeat. While a queue has no leader, they are retried until the request
//! timeout.

use std::time::Duration;

use highwater_proto::v1::{
    AlterQueueRequest, CreateQueueRequest, DeletePolicyRequest, DeleteQueueRequest, DescribeQueueRequest,
    DescribeQueueResponse, ImportMessagesRequest, ImportMessagesResponse, ListPoliciesRequest,
    ListQueueSettingsRequest, ListQueuesRequest, PurgeQueueRequest, Queue, QueueLimit, QueueOverflow,
    QueuePolicy, QueueSettings, RedriveQueueRequest, RedriveQueueResponse, SetPolicyRequest,
};
use highwater_types::ErrorCode;
use parking_lot::Mutex;

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;
use crate::group::CoordinatorClient;
use crate::queue::call_queue;

/// A queue to create.
///
/// ```
/// use highwater_client::NewQueue;
///
/// let queue = NewQueue::new("emails").dead_letter_queue("emails.failed");
/// # drop(queue);
/// ```
#[derive(Debug, Clone, PartialEq)]
#[must_use = "pass it to `Admin::create_queue` to create the queue"]
pub struct NewQueue {
    request: CreateQueueRequest,
}

impl NewQueue {
    /// Creates a request for a queue without limits. Names have 1 to 255 bytes.
    pub fn new(name: impl Into<String>) -> Self {
        Self { request: CreateQueueRequest { name: name.into(), ..CreateQueueRequest::default() } }
    }

    /// Sets the queue that receives the messages that cannot be processed. It is created if it does not exist. Without
    /// it, rejected messages are deleted.
    pub fn dead_letter_queue(mut self, name: impl Into<String>) -> Self {
        self.request.dead_letter_queue = name.into();
        self
    }

    /// Sets how often a message may be returned to the queue. After that, it counts as rejected.
    pub fn delivery_limit(mut self, returns: u32) -> Self {
        self.request.delivery_limit = Some(returns);
        self
    }

    /// Sets the time after which a message expires. Expired messages count as rejected.
    pub fn message_ttl(mut self, ttl: Duration) -> Self {
        self.request.message_ttl_ms = Some(milliseconds(ttl));
        self
    }

    /// Sets the maximum number of messages that wait for a consumer. By default, a full queue rejects new
    /// messages; see [`NewQueue::overflow`].
    pub fn max_messages(mut self, messages: u64) -> Self {
        self.request.max_messages = Some(messages);
        self
    }

    /// Sets the maximum total size of the messages that wait for a consumer, in bytes.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.request.max_bytes = Some(bytes);
        self
    }

    /// Sets what happens when the queue exceeds its maximum length.
    pub fn overflow(mut self, overflow: QueueOverflow) -> Self {
        self.request.overflow = overflow.into();
        self
    }

    /// Sets the highest priority of the messages, at least 1. Messages with a higher priority are delivered first. Cannot
    /// change later.
    pub fn max_priority(mut self, priority: u8) -> Self {
        self.request.max_priority = Some(priority.into());
        self
    }

    /// Delivers the messages of each key one at a time, in order. `source` says what the key of a message without a
    /// [key of its own](crate::NewMessage::key) is: `routing-key` or `header:NAME`. Excludes priorities. Cannot change later.
    pub fn order_by(mut self, source: impl Into<String>) -> Self {
        self.request.order_by = source.into();
        self
    }

    /// Deletes the queue if nobody uses it for this time. Cannot change later.
    pub fn expires(mut self, unused: Duration) -> Self {
        self.request.expires_ms = Some(milliseconds(unused));
        self
    }
}

impl From<NewQueue> for CreateQueueRequest {
    fn from(queue: NewQueue) -> Self {
        queue.request
    }
}

/// New settings for an existing queue. Settings that are not named stay as they are.
///
/// ```
/// use std::time::Duration;
///
/// use highwater_client::QueueChange;
///
/// let change = QueueChange::new("emails").message_ttl(Some(Duration::from_secs(3600))).delivery_limit(None);
/// # drop(change);
/// ```
#[derive(Debug, Clone, PartialEq)]
#[must_use = "pass it to `Admin::alter_queue` to change the queue"]
pub struct QueueChange {
    request: AlterQueueRequest,
}

impl QueueChange {
    /// Creates a request that does not change anything yet.
    pub fn new(name: impl Into<String>) -> Self {
        Self { request: AlterQueueRequest { name: name.into(), ..AlterQueueRequest::default() } }
    }

    /// Sets the queue that receives the messages that cannot be processed. It is created if it does not exist. With
    /// `None`, rejected messages are deleted.
    pub fn dead_letter_queue(mut self, name: Option<&str>) -> Self {
        self.request.dead_letter_queue = Some(name.unwrap_or_default().to_owned());
        self
    }

    /// Sets how often a message may be returned to the queue. `None` removes the limit.
    pub fn delivery_limit(mut self, returns: Option<u32>) -> Self {
        self.request.delivery_limit = returns;
        self.remove(QueueLimit::Deliveries, returns.is_none())
    }

    /// Sets the time after which a message expires. `None` removes the limit.
    pub fn message_ttl(mut self, ttl: Option<Duration>) -> Self {
        self.request.message_ttl_ms = ttl.map(milliseconds);
        self.remove(QueueLimit::MessageTtl, ttl.is_none())
    }

    /// Sets the maximum number of messages that wait for a consumer. `None` removes the limit.
    pub fn max_messages(mut self, messages: Option<u64>) -> Self {
        self.request.max_messages = messages;
        self.remove(QueueLimit::Messages, messages.is_none())
    }

    /// Sets the maximum total size of the messages that wait for a consumer, in bytes. `None` removes the limit.
    pub fn max_bytes(mut self, bytes: Option<u64>) -> Self {
        self.request.max_bytes = bytes;
        self.remove(QueueLimit::Bytes, bytes.is_none())
    }

    /// Sets what happens when the queue exceeds its maximum length.
    pub fn overflow(mut self, overflow: QueueOverflow) -> Self {
        self.request.overflow = overflow.into();
        self
    }

    fn remove(mut self, limit: QueueLimit, is_removed: bool) -> Self {
        let limit = i32::from(limit);
        self.request.remove_limits.retain(|other| *other != limit);
        self.request.remove_limits.extend(is_removed.then_some(limit));
        self
    }
}

impl From<QueueChange> for AlterQueueRequest {
    fn from(change: QueueChange) -> Self {
        change.request
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Defines a method that makes one call for a queue.
macro_rules! call {
    ($admin:ident, $method:ident, $request:expr) => {{
        let request = $request;
        let call = |server: Server| {
            let request = request.clone();
            async move { server.queues().$method(request).await }
        };
        call_queue(&$admin.cluster, call).await
    }};
}

impl Admin {
    /// Creates the queue described by a [`NewQueue`]. Does nothing if it exists with the same settings. Returns whether
    /// the queue is new.
    ///
    /// Not cancel-safe: if the future is dropped, the queue may still be created.
    ///
    /// # Errors
    /// Returns an error if the queue exists with other settings, or if the cluster rejects the request or is
    /// unreachable.
    pub async fn create_queue(&self, queue: impl Into<CreateQueueRequest>) -> Result<bool, ClientError> {
        let mut request: CreateQueueRequest = queue.into();
        request.virtual_host = self.host_for(&request.virtual_host);
        Ok(call!(self, create_queue, request)?.is_new)
    }

    /// Changes the settings of a queue. Its messages and consumers stay.
    ///
    /// Not cancel-safe: if the future is dropped, the settings may still be changed.
    ///
    /// # Errors
    /// Returns `UNKNOWN_QUEUE` if the queue does not exist, or another error if the cluster rejects the request or is
    /// unreachable.
    pub async fn alter_queue(&self, change: impl Into<AlterQueueRequest>) -> Result<(), ClientError> {
        let mut request: AlterQueueRequest = change.into();
        request.virtual_host = self.host_for(&request.virtual_host);
        call!(self, alter_queue, request).map(drop)
    }

    /// Deletes a queue and its messages.
    ///
    /// Not cancel-safe: if the future is dropped, the queue may still be deleted.
    ///
    /// # Errors
    /// Returns `UNKNOWN_QUEUE` if the queue does not exist, or another error if the cluster rejects the request or is
    /// unreachable.
    pub async fn delete_queue(&self, name: &str) -> Result<(), ClientError> {
        let request =
            DeleteQueueRequest { name: name.to_owned(), virtual_host: self.cluster.virtual_host.clone() };
        let sends = Mutex::new(0_u32);
        let call = |server: Server| {
            *sends.lock() += 1;
            let request = request.clone();
            async move { server.queues().delete_queue(request).await }
        };
        match call_queue(&self.cluster, call).await {
            // An earlier attempt, whose response was lost, may have deleted the queue.
            Err(error) if error.code() == Some(ErrorCode::UnknownQueue) && *sends.lock() > 1 => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Lists all queues whose name starts with `prefix`, ordered by name. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable. If only the length of a queue is unknown,
    /// the call succeeds, and the queue contains the error.
    pub async fn list_queues(&self, prefix: &str) -> Result<Vec<Queue>, ClientError> {
        self.list_pages(ListQueuesRequest {
            name_prefix: prefix.to_owned(),
            virtual_host: self.cluster.virtual_host.clone(),
            ..Default::default()
        })
        .await
    }

    /// Like [`Admin::list_queues`], for all virtual hosts, ordered by host and name.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::list_queues`].
    pub async fn list_queues_of_all_hosts(&self, prefix: &str) -> Result<Vec<Queue>, ClientError> {
        self.list_pages(ListQueuesRequest {
            name_prefix: prefix.to_owned(),
            all_virtual_hosts: true,
            ..Default::default()
        })
        .await
    }

    /// Lists the queues of all virtual hosts with their own settings, ordered by host and name. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_queue_settings(&self) -> Result<Vec<QueueSettings>, ClientError> {
        let (mut queues, mut page_token) = (Vec::new(), String::new());
        loop {
            let page = call!(self, list_queue_settings, ListQueueSettingsRequest { page_token })?;
            let is_last = page.queues.is_empty() || page.next_page_token.is_empty();
            queues.extend(page.queues);
            page_token = page.next_page_token;
            if is_last {
                return Ok(queues);
            }
        }
    }

    /// Returns the virtual host that a request names, or else that of the client.
    fn host_for(&self, named: &str) -> String {
        if named.is_empty() { &self.cluster.virtual_host } else { named }.to_owned()
    }

    async fn list_pages(&self, first: ListQueuesRequest) -> Result<Vec<Queue>, ClientError> {
        let (mut queues, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = ListQueuesRequest { page_token: page_token.clone(), ..first.clone() };
            let page = call!(self, list_queues, request)?;
            if page.queues.is_empty() && !page.next_page_token.is_empty() {
                return Err(self.protocol("an empty page of queues that is not the last"));
            }
            queues.extend(page.queues);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(queues);
            }
        }
    }

    /// Describes a queue: its length and settings, its consumers, the messages that they hold or have returned, and the
    /// newest dead letters. Cancel-safe.
    ///
    /// # Errors
    /// Returns `UNKNOWN_QUEUE` if the queue does not exist, or another error if the cluster rejects the request or is
    /// unreachable.
    pub async fn describe_queue(&self, name: &str) -> Result<DescribeQueueResponse, ClientError> {
        call!(
            self,
            describe_queue,
            DescribeQueueRequest {
                name: name.to_owned(),
                virtual_host: self.cluster.virtual_host.clone(),
                include_messages: true
            }
        )
    }

    /// Stores the first of these messages from another AMQP broker that fit into the queue.
    ///
    /// If a response is lost, they can be stored twice. Not cancel-safe: if the future is dropped, they may still be stored.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::describe_queue`].
    pub async fn import_messages(
        &self,
        request: ImportMessagesRequest,
    ) -> Result<ImportMessagesResponse, ClientError> {
        let call = |server: Server| {
            let request = request.clone();
            async move { server.queues().import_messages(request).await }
        };
        let deadline = tokio::time::Instant::now() + self.cluster.config.request_timeout;
        let bytes = prost::Message::encoded_len(&request);
        CoordinatorClient::new(self.cluster.clone()).send_until(deadline, bytes, call, drop).await
    }

    /// Deletes all messages that no consumer holds, and returns their number.
    ///
    /// Not cancel-safe: if the future is dropped, the messages may still be deleted.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::describe_queue`].
    pub async fn purge_queue(&self, name: &str) -> Result<u64, ClientError> {
        Ok(call!(
            self,
            purge_queue,
            PurgeQueueRequest { name: name.to_owned(), virtual_host: self.cluster.virtual_host.clone() }
        )?
        .purged)
    }

    /// Creates a policy, which contains settings for all queues with matching names, or replaces the one with the same name.
    /// Returns once the queues have their new settings.
    ///
    /// Not cancel-safe: if the future is dropped, the policy may still be set.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the policy or is unreachable.
    pub async fn set_policy(&self, policy: QueuePolicy) -> Result<(), ClientError> {
        let policy = QueuePolicy { virtual_host: self.host_for(&policy.virtual_host), ..policy };
        call!(self, set_policy, SetPolicyRequest { policy: Some(policy) }).map(drop)
    }

    /// Deletes a policy. Its queues keep their own settings. Returns whether the policy existed.
    ///
    /// Not cancel-safe: if the future is dropped, the policy may still be deleted.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn delete_policy(&self, name: &str) -> Result<bool, ClientError> {
        let sends = Mutex::new(0_u32);
        let request =
            DeletePolicyRequest { name: name.to_owned(), virtual_host: self.cluster.virtual_host.clone() };
        let call = |server: Server| {
            *sends.lock() += 1;
            let request = request.clone();
            async move { server.queues().delete_policy(request).await }
        };
        let deleted = call_queue(&self.cluster, call).await?;
        // An earlier attempt, whose response was lost, may have deleted the policy.
        Ok(deleted.is_deleted || *sends.lock() > 1)
    }

    /// Lists the policies of the client's virtual host, ordered by name. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_policies(&self) -> Result<Vec<QueuePolicy>, ClientError> {
        let host = &self.cluster.virtual_host;
        let listed = call!(self, list_policies, ListPoliciesRequest { all_virtual_hosts: !host.is_empty() })?;
        Ok(listed.policies.into_iter().filter(|policy| policy.virtual_host == *host).collect())
    }

    /// Moves dead letters back to the queues that they came from. `name` is the queue that contains them. Returns how
    /// many messages were moved, and how many stay because they are not dead letters or their queue was deleted.
    ///
    /// If a response is lost, some messages can be moved twice. Not cancel-safe: if the future is dropped, some messages
    /// are moved and others are not.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::describe_queue`].
    pub async fn redrive_queue(&self, name: &str) -> Result<RedriveQueueResponse, ClientError> {
        let mut total = RedriveQueueResponse::default();
        loop {
            let part = call!(
                self,
                redrive_queue,
                RedriveQueueRequest { name: name.to_owned(), virtual_host: self.cluster.virtual_host.clone() }
            )?;
            total.moved += part.moved;
            total.kept = part.kept;
            total.is_done = part.is_done;
            if part.is_done || part.moved == 0 {
                return Ok(total);
            }
        }
    }
}
