//! Forwards calls to partition leaders and group coordinators, and returns their responses.
//!
//! Each call is sent once. [`crate::leader_calls`] decides where to, and whether to send it again.
//!
//! Invariant: a forwarded call is never forwarded again. Otherwise, two nodes that consider each other the leader would
//! forward the call back and forth forever. The [`FORWARDED`] header marks a forwarded call. The login layer strips
//! this header from client calls, so clients cannot set it themselves.

mod caller;
mod connection_pool;
mod multiplexer;
mod produce_upstream;
mod small_calls;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError, KnownNodes, LeaderHint, Location};
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::{UnaryCall, v1};
use highwater_types::topic_name::DELAYED_TOPIC;
use highwater_types::{ErrorCode, NodeId, PartitionIndex, limits};
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Response, Status};

use self::connection_pool::{Lane, Metered, Pool};
use self::multiplexer::Multiplexer;
use crate::access::Rights;
use crate::convert::broker_error::from_status;
use crate::dial::Dial;
use crate::leader_calls::Effect;
use crate::request_id::propagate_request_id;
use crate::{convert, grpc_client};

pub use self::caller::caller_named_in;
pub use self::connection_pool::CallSlot;
pub(crate) use self::produce_upstream::{Outcome, ProduceUpstreams};

/// Header that marks a forwarded call. Its value is the id of the forwarding node.
pub const FORWARDED: &str = "highwater-forwarded";

/// Sender of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A client. The call can be forwarded.
    Client,
    /// This node. The call can be forwarded, and can write to an internal topic.
    ThisNode,
    /// Another node, which considers this node the leader. The call must not be forwarded again. It can write to an
    /// internal topic, because nodes do not forward such calls of clients.
    Node,
}

impl Origin {
    /// Returns the sender of a request.
    pub fn of<T>(request: &Request<T>) -> Self {
        if request.metadata().contains_key(FORWARDED) { Self::Node } else { Self::Client }
    }

    /// Returns whether a produce request stores delayed messages. No client has the right to write to their topic.
    pub(crate) fn delays_messages(self, request: &v1::ProduceRequest) -> bool {
        self != Self::Client && request.topic == DELAYED_TOPIC
    }
}

/// Returns the node that has forwarded a request.
pub fn forwarded_by<T>(request: &Request<T>) -> Option<NodeId> {
    request.metadata().get(FORWARDED)?.to_str().ok()?.parse().ok().map(NodeId)
}

/// Forwards calls to other nodes. Clones share the connections.
#[derive(Clone)]
pub struct Forwarding {
    node: NodeId,
    /// Rights of the client that sent the calls. The other node checks them again.
    sender: Rights,
    shared: Arc<Shared>,
}

struct Shared {
    pool: Pool,
    /// By the client address of their node.
    multiplexers: Mutex<BTreeMap<String, Multiplexer>>,
}

/// A gRPC client for one call to another node, and the connection pool slot for that call.
pub struct PooledClient<C> {
    /// Makes the call.
    pub client: C,
    /// Must be kept until the call has ended.
    pub slot: CallSlot,
}

/// The time that another node has for a call.
#[derive(Debug, Clone, Copy)]
pub struct Within {
    /// For executing it.
    pub work: Duration,
    /// For which the request lets it wait before that, as in a long poll.
    pub wait: Duration,
}

impl Within {
    /// Returns the time for a call that does not wait.
    pub const fn work(work: Duration) -> Self {
        Self { work, wait: Duration::ZERO }
    }

    fn deadline(self) -> Instant {
        deadline_after(self.work.saturating_add(self.wait))
    }
}

impl Forwarding {
    /// Creates an instance for calls forwarded by `node`. Connections are opened on first use.
    pub fn new(node: NodeId, dial: Dial, known: KnownNodes, received_bytes_max: usize) -> Self {
        let shared =
            Shared { pool: Pool::new(dial, known, received_bytes_max), multiplexers: Mutex::default() };
        Self { node, sender: Rights::of_node(), shared: Arc::new(shared) }
    }

    /// Returns an instance that forwards the calls of one client. It shares the connections.
    pub fn on_behalf_of(&self, sender: &Rights) -> Self {
        Self { node: self.node, sender: sender.clone(), shared: Arc::clone(&self.shared) }
    }

    /// Determines where a produce request can be executed. A forwarded request is always executed on this node.
    pub(crate) fn locate(broker: &Broker, origin: Origin, request: &v1::ProduceRequest) -> Location {
        let mut location = match convert::topic_ref(request.topic.clone(), &request.topic_id) {
            Ok(topic) => broker.partitions().locate(&topic, PartitionIndex(request.partition)),
            Err(error) => error.into(),
        };
        location.is_from_node = origin != Origin::Client;
        // The leader would take a client's request to an internal topic for one of this node.
        if origin == Origin::Node || (origin == Origin::Client && location.is_internal) {
            location.leader_elsewhere = None;
        }
        location
    }

    /// Creates a request that is marked as forwarded.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.marked(message);
        self.describe_call(request.metadata_mut().as_mut());
        request
    }

    fn marked<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(FORWARDED, MetadataValue::from(self.node.0));
        request
    }

    fn describe_call(&self, headers: &mut HeaderMap) {
        propagate_request_id(headers);
        caller::name_in(headers, &self.sender);
    }

    /// Makes a call with a small response.
    pub async fn call<R: UnaryCall>(
        &self,
        node: &LeaderHint,
        effect: Effect,
        request: R,
        within: Within,
    ) -> Result<R::Response, BrokerError> {
        let (channel, _slot) = self.shared.pool.channel(&node.address, Lane::of(within.wait))?;
        let call = highwater_proto::call(grpc_client!(Grpc, channel), self.request(request));
        await_response(node, effect, within.deadline(), Box::pin(call)).await
    }

    /// Makes a call that reads records. They count toward the connection pool's inbound budget while they arrive.
    pub(crate) async fn read<R: UnaryCall>(
        &self,
        node: &LeaderHint,
        request: R,
        within: Within,
    ) -> Result<R::Response, BrokerError> {
        let (channel, _slot) = self.shared.pool.metered(&node.address, Lane::of(within.wait))?;
        let call = highwater_proto::call(grpc_client!(Grpc, channel), self.request(request));
        await_response(node, Effect::Read, within.deadline(), Box::pin(call)).await
    }

    /// Returns a client for a stream of produce requests.
    fn log(&self, leader: &LeaderHint) -> Result<PooledClient<LogServiceClient<Channel>>, BrokerError> {
        let (channel, slot) = self.shared.pool.channel(&leader.address, Lane::Prompt)?;
        Ok(PooledClient { client: grpc_client!(LogServiceClient, channel), slot })
    }

    /// Returns a client for a subscription. Its records count toward the connection pool's inbound budget.
    pub fn subscriber(
        &self,
        leader: &LeaderHint,
    ) -> Result<PooledClient<LogServiceClient<Metered>>, BrokerError> {
        let (channel, slot) = self.shared.pool.metered(&leader.address, Lane::of(Duration::MAX))?;
        Ok(PooledClient { client: grpc_client!(LogServiceClient, channel), slot })
    }
}

/// Waits for the response to a call, at most until the deadline.
pub async fn await_response<T>(
    leader: &LeaderHint,
    effect: Effect,
    deadline: Instant,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, BrokerError> {
    match timeout_at(deadline, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(call_error(leader, effect, &status)),
        Err(_) => Err(timed_out(leader, effect)),
    }
}

/// Returns the error for a failed call: either the leader's error or a connection error.
pub fn call_error(leader: &LeaderHint, effect: Effect, status: &Status) -> BrokerError {
    if v1::ErrorDetail::from_status(status).is_some() {
        return from_status(status);
    }
    let LeaderHint { node, address } = leader;
    let why = status.message();
    if is_unreached(status) {
        let message =
            format!("the leader, node {node} at {address}, cannot be reached: {why}; nothing was sent");
        return BrokerError::new(ErrorCode::Unavailable, message);
    }
    // This is how tonic refuses a message above a limit. A retry would fail too.
    if status.code() == Code::OutOfRange {
        let message = format!("a message is too large for the leader, node {node} at {address}: {why}");
        return BrokerError::new(ErrorCode::MessageTooLarge, message);
    }
    response_lost(leader, effect, why)
}

/// Returns the error for a leader that did not respond before the deadline.
pub fn timed_out(leader: &LeaderHint, effect: Effect) -> BrokerError {
    let LeaderHint { node, address } = leader;
    unanswered(effect, format!("the leader, node {node} at {address}, did not answer in time"))
}

/// Returns the error for a call whose connection broke before the response was received.
pub fn response_lost(leader: &LeaderHint, effect: Effect, why: &str) -> BrokerError {
    let LeaderHint { node, address } = leader;
    unanswered(effect, format!("the answer of the leader, node {node} at {address}, was lost: {why}"))
}

/// Returns the error for a call that was sent but got no response. Unless the call only reads, the error reports
/// that the outcome is unknown.
pub(crate) fn unanswered(effect: Effect, message: String) -> BrokerError {
    match effect {
        Effect::Read => BrokerError::new(ErrorCode::Unavailable, message),
        Effect::Idempotent | Effect::Once => {
            BrokerError::new(ErrorCode::Timeout, format!("{message}; it may or may not have taken effect"))
        }
    }
}

/// Returns whether the connection failed before the call was sent.
fn is_unreached(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// Returns the deadline for a forwarded call. It gives the other node `duration` to execute the call, plus time
/// for the round trip.
pub fn deadline_after(duration: Duration) -> Instant {
    Instant::now() + duration + Duration::from_millis(limits::FORWARD_GRACE_MS)
}

/// The part of a request that is sent to one leader.
pub struct LeaderPart {
    /// The leader, or `None` if it is this node.
    pub leader: Option<LeaderHint>,
    /// Indexes of this part's entries in the original request, in ascending order.
    pub indexes: Vec<usize>,
}

/// Splits a request into one part per leader. This node's part comes first. The others are ordered by
/// address.
pub fn split_by_leader(leaders: impl IntoIterator<Item = Option<LeaderHint>>) -> Vec<LeaderPart> {
    let mut shares: BTreeMap<Option<String>, LeaderPart> = BTreeMap::new();
    for (index, leader) in leaders.into_iter().enumerate() {
        let address = leader.as_ref().map(|leader| leader.address.clone());
        shares.entry(address).or_insert(LeaderPart { leader, indexes: Vec::new() }).indexes.push(index);
    }
    shares.into_values().collect()
}

/// Merges the results of all parts in the order of the original request. `missing` creates the result for an entry if
/// its node returned none.
pub fn merge<T>(
    count: usize,
    parts: impl IntoIterator<Item = (Vec<usize>, Vec<T>)>,
    mut missing: impl FnMut(usize) -> T,
) -> Vec<T> {
    let mut merged: Vec<Option<T>> = (0..count).map(|_| None).collect();
    for (indexes, results) in parts {
        for (index, result) in indexes.into_iter().zip(results) {
            merged[index] = Some(result);
        }
    }
    merged.into_iter().enumerate().map(|(index, result)| result.unwrap_or_else(|| missing(index))).collect()
}

/// Returns the error for an entry that has no result in the leader's response.
pub fn missing_result() -> BrokerError {
    BrokerError::new(ErrorCode::Internal, "the leader's answer has no result for this")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_a_split_request_are_merged_in_its_order() {
        let hint = |node: u64| Some(LeaderHint { node: NodeId(node), address: format!("n{node}:1") });
        let shares = split_by_leader([hint(3), None, hint(2), hint(3), None]);
        let indexes: Vec<_> = shares.iter().map(|share| share.indexes.clone()).collect();
        assert_eq!(indexes, [vec![1, 4], vec![2], vec![0, 3]]);
        assert!(shares[0].leader.is_none());
        let parts = indexes.into_iter().zip([vec!["b", "e"], vec!["c"], vec!["a"]]);
        assert_eq!(merge(5, parts, |_| "missing"), ["a", "b", "c", "missing", "e"]);
    }

    #[test]
    fn an_unanswered_call_has_an_unknown_outcome_only_if_it_writes() {
        let leader = LeaderHint { node: NodeId(2), address: "n2:1".to_owned() };
        let broken = Status::unavailable("connection reset");
        assert_eq!(call_error(&leader, Effect::Once, &broken).code, ErrorCode::Timeout);
        assert_eq!(call_error(&leader, Effect::Read, &broken).code, ErrorCode::Unavailable);
        let unreached = Status::from_error(Box::new(ConnectError("refused".into())));
        assert_eq!(call_error(&leader, Effect::Once, &unreached).code, ErrorCode::Unavailable);
        let told = v1::ErrorDetail::new(ErrorCode::NoSpace, "full").into_status();
        assert_eq!(call_error(&leader, Effect::Once, &told).code, ErrorCode::NoSpace);
    }
}
