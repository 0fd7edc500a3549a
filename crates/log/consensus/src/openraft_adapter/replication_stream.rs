//! Sends one follower the requests that openraft generates for it, and returns the responses in the same order.
//!
//! A follower stores one request at a time. While its disk sets the pace, a second request in flight gains nothing, and
//! entries that wait at the leader share a sync. While the distance sets the pace, requests are pipelined.
//! With 20 ms of round trip and a follower that needs 3 ms for a request, the leader sends one every 3 ms.
//!
//! Invariant: a request is pipelined only after a success in the same stream, so never during the search for the end of
//! the follower's log. Each request continues the previous one, and has nothing of a term after its leader's.
//!
//! `send_pipelined` hides the conflict of such a request from openraft, because the request may have overtaken an
//! earlier one. It skips a request without entries, because that would take another connection.

use std::future::pending;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{Stream, StreamExt as _};
use highwater_storage::LogId;
use highwater_types::RaftGroupId;
use openraft::alias::{EntryOf, LogIdOf};
use openraft::errors::{NetworkError, RPCError};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{AnyError, EntryPayload};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout};

use super::convert;
use super::network::RemoteReplica;
use super::type_config::{Command, Types};
use crate::catch_up_throttle::{CatchUpThrottle, IN_STEP_ENTRIES};
use crate::follower_acks::Ack;
use crate::openraft_adapter::append_request_size::PROBE_BYTES_MAX;

/// Maximum time to hold back requests to an unreachable node. After this time, they are sent anyway.
const UNREACHABLE_PROBE: Duration = Duration::from_secs(5);
/// Stays below the 16 appends that a follower of any version queues for a group.
const PIPELINED_MAX: u32 = 12;
const _: () = assert!(PIPELINED_MAX < 16, "a follower queues 16 appends");
/// Larger requests take longer to store than to travel.
const PIPELINED_BYTES_MAX: usize = 1 << 20;
/// A purge waits for the stream, so a follower with a hung disk may hold the stream up only this long.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);
/// The resolution of timers.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// Response to one request in a replication stream.
pub(super) type Appended = Result<AppendResult<Types>, RPCError<Types>>;
/// The reservation for a request with which the follower catches up.
type Memory = Option<OwnedSemaphorePermit>;
type Request = AppendEntriesRequest<Types>;

/// The replication to one follower, until a request fails or openraft starts another stream.
pub(super) struct ReplicationStream<'a, S> {
    replica: &'a RemoteReplica,
    throttle: &'a mut CatchUpThrottle,
    input: S,
    option: RPCOption,
    in_flight: FuturesOrdered<BoxFuture<'a, Response>>,
    in_flight_bytes: usize,
    /// The last entry of the newest request, and when that was sent.
    sent: Option<(LogId, Instant)>,
    /// How long the last response took. `None` before the first.
    latency: Option<Duration>,
    /// Whether openraft has no further request, or must not get a further response.
    has_ended: bool,
}

struct Response {
    previous: Option<LogIdOf<Types>>,
    last: Option<LogIdOf<Types>>,
    bytes: usize,
    latency: Duration,
    reply: Appended,
}

impl<'a, S: Stream<Item = Request> + Unpin> ReplicationStream<'a, S> {
    pub(super) fn new(
        replica: &'a RemoteReplica,
        throttle: &'a mut CatchUpThrottle,
        input: S,
        option: RPCOption,
    ) -> Self {
        let in_flight = FuturesOrdered::new();
        Self {
            replica,
            throttle,
            input,
            option,
            in_flight,
            in_flight_bytes: 0,
            sent: None,
            latency: None,
            has_ended: false,
        }
    }

    /// Returns the next response, or `None` at the end of the stream. Not cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Appended> {
        // openraft polls a closed stream to its end, which must not keep the log of a stopped group open.
        let replica = self.replica;
        let next = tokio::select! {
            biased;
            next = self.next_response() => next.unwrap_or_else(|error| Some(Err(error))),
            () = replica.network.until_group_is_dropped() => Some(Err(broken("the group has stopped"))),
        };
        if !matches!(next, Some(Ok(Ok(_)))) {
            self.end();
        }
        next
    }

    async fn next_response(&mut self) -> Result<Option<Appended>, RPCError<Types>> {
        if self.in_flight.is_empty() {
            if self.has_ended {
                return Ok(None);
            }
            assert_eq!(self.in_flight_bytes, 0, "no request to node {} is in flight", self.replica.target.node);
            self.until_ready().await?;
            let mut skipped = None;
            let request = loop {
                match self.input.next().await {
                    Some(request) if self.only_carries_commit(&request) => skipped = Some(self.skip(&request)),
                    Some(request) => break request,
                    // openraft expects a response to a skipped request only if it is the last one.
                    None => {
                        self.has_ended = true;
                        return Ok(skipped.map(|previous| Ok(Ok(previous))));
                    }
                }
            };
            let memory = reserve_memory(self.replica, &request).await?;
            let response = self.send(request, memory)?;
            if self.interval().is_none() {
                let response = response.await;
                return Ok(Some(self.receive(response)));
            }
            self.in_flight.push_back(response);
        }
        let response = Box::pin(self.pipeline()).await?;
        Ok(Some(self.receive(response)))
    }

    /// While the node is unreachable, takes no request from the input. openraft reads the entries of a request before it
    /// backs off, so each group would hold megabytes of entries that cannot be sent.
    async fn until_ready(&mut self) -> Result<(), RPCError<Types>> {
        let RemoteReplica { network, target, is_for_heartbeats, .. } = self.replica;
        if *is_for_heartbeats {
            return Ok(());
        }
        // openraft's stream would wake this task for each commit of a busy group, only to have its request skipped.
        if let Some((sent, _)) = self.sent {
            network.activity.until_quiet_or(|| network.log.bounds().1 != Some(sent)).await;
        }
        until_reachable(self.replica).await?;
        self.throttle.wait(network, target.node).await;
        Ok(())
    }

    /// Sends further requests until the oldest one has its response.
    async fn pipeline(&mut self) -> Result<Response, RPCError<Types>> {
        loop {
            let has_room = !self.has_ended
                && self.in_flight.len() < PIPELINED_MAX as usize
                && self.in_flight_bytes < PIPELINED_BYTES_MAX;
            let due = self.interval().zip(self.sent).filter(|_| has_room);
            let (replica, input) = (self.replica, &mut self.input);
            let next_request = async {
                let Some((interval, (sent, sent_at))) = due else { return pending().await };
                replica.network.activity.until(|| replica.network.log.bounds().1 != Some(sent)).await;
                if sent_at.elapsed() < interval {
                    sleep_until(sent_at + interval).await;
                }
                // A follower that lags must pass the throttle.
                let last = replica.network.log.bounds().1.map_or(0, |last| last.index.0);
                if last > sent.index.0 + IN_STEP_ENTRIES {
                    return pending().await;
                }
                input.next().await
            };
            let request = tokio::select! {
                biased;
                response = self.in_flight.next() => return Ok(response.expect("a request is in flight")),
                request = next_request => request,
            };
            match request {
                Some(request) => self.send_pipelined(request)?,
                None => self.has_ended = true,
            }
        }
    }

    fn send_pipelined(&mut self, request: Request) -> Result<(), RPCError<Types>> {
        assert!(
            self.latency.is_some() && !self.has_ended,
            "a request to node {} is pipelined without an earlier success",
            self.replica.target.node
        );
        let (requests, bytes) = (self.in_flight.len(), self.in_flight_bytes);
        assert!(
            (1..PIPELINED_MAX as usize).contains(&requests) && bytes < PIPELINED_BYTES_MAX,
            "a request is pipelined behind {requests} others of {bytes} bytes"
        );
        if request.entries.is_empty() {
            // The next response renews the lease from the time of the first request that ends at this entry, so not
            // from now (R14).
            self.skip(&request);
            return Ok(());
        }
        let response = self.send(request, None)?;
        self.in_flight.push_back(Box::pin(async move {
            let mut response = response.await;
            // openraft would conclude that the follower has lost entries which it has just acknowledged.
            if matches!(response.reply, Ok(Err(AppendError::Conflict { .. }))) {
                response.reply = Err(broken("a request has overtaken an earlier one"));
            }
            response
        }));
        Ok(())
    }

    fn send(&mut self, request: Request, memory: Memory) -> Result<BoxFuture<'a, Response>, RPCError<Types>> {
        let (replica, option, sent_at) = (self.replica, self.option.clone(), Instant::now());
        if !replica.is_for_heartbeats {
            self.assert_continues(&request);
        }
        let previous = request.prev_log_id;
        check_not_purged(replica, previous.as_ref())?;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let bytes = request.entries.iter().map(batch_bytes).sum();
        self.sent = last.as_ref().map(|last| (convert::log_id(last), sent_at));
        self.in_flight_bytes += bytes;
        Ok(Box::pin(async move {
            let reply = replica.append_entries(request, option).await;
            drop(memory);
            Response { previous, last, bytes, latency: sent_at.elapsed(), reply }
        }))
    }

    fn assert_continues(&self, request: &Request) {
        let (group, vote) = (self.replica.network.group, convert::vote(&request.vote));
        let (previous, sent) =
            (request.prev_log_id.as_ref().map(convert::log_id), self.sent.map(|(sent, _)| sent));
        assert!(
            sent.is_none() || sent == previous,
            "group {group} sent {sent:?}, and goes on after {previous:?}"
        );
        // A leader that is deposed while it reads the entries could otherwise send those of its successor.
        let last = request.entries.last().map(|entry| convert::log_id(&entry.log_id));
        assert!(last.is_none_or(|id| id.term <= vote.term), "group {group} sends {last:?} with {vote:?}");
        let committed = request.leader_commit.as_ref().map(convert::log_id);
        assert!(
            committed.is_none_or(|id| id.term <= vote.term),
            "group {group} commits {committed:?} with {vote:?}"
        );
    }

    fn receive(&mut self, response: Response) -> Appended {
        let Response { previous, last, bytes, latency, reply } = response;
        let reply = reply?;
        let is_whole = reply == Ok(last);
        self.throttle.answered(previous.as_ref(), last.filter(|_| is_whole).as_ref());
        assert!(bytes <= self.in_flight_bytes, "{bytes} of {} bytes are answered", self.in_flight_bytes);
        self.in_flight_bytes -= bytes;
        self.latency = Some(latency);
        if !is_whole {
            self.end();
        }
        Ok(reply)
    }

    /// Abandons the requests in flight. The follower may still store them.
    fn end(&mut self) {
        self.has_ended = true;
        self.in_flight.clear();
    }

    /// Returns the time between two pipelined requests, or `None` if each should wait for the response to the last.
    ///
    /// The follower's time includes its queue, so requests that come too fast lengthen the interval.
    fn interval(&self) -> Option<Duration> {
        let RemoteReplica { network, target, is_for_heartbeats, .. } = self.replica;
        let round_trip = network.liveness.round_trip(target.node)?;
        let interval =
            self.latency?.saturating_sub(round_trip).max(round_trip / PIPELINED_MAX).max(INTERVAL_MIN);
        // No commit waits for a learner.
        let is_voter = || network.status.get().is_some_and(|status| status.borrow().is_voter(target.node));
        (interval < round_trip && !is_for_heartbeats && network.group != RaftGroupId::Metadata && is_voter())
            .then_some(interval)
    }

    /// Returns true if a request only tells the follower the commit index: the request has no entries, and the
    /// follower already has all preceding ones. Always `false` for the metadata group, because every node
    /// should learn of its commits immediately.
    fn only_carries_commit(&self, request: &Request) -> bool {
        let stored = request.prev_log_id.as_ref().map(convert::log_id);
        !self.replica.is_for_heartbeats
            && request.entries.is_empty()
            && self.replica.is_acknowledged(self.wanted_ack(request, stored))
    }

    fn wanted_ack(&self, request: &Request, stored: Option<LogId>) -> Ack {
        let run = self.replica.network.liveness.support_from(self.replica.target.node, Duration::ZERO);
        Ack { vote: convert::vote(&request.vote), stored, committed: None, run }
    }

    /// A request with only a commit index would delay the next entries by a round trip, and those carry the commit index
    /// anyway. If no entries follow, the driver sends a heartbeat instead. Returns the entry before the request.
    fn skip(&self, request: &Request) -> Option<LogIdOf<Types>> {
        let network = &self.replica.network;
        assert!(request.entries.is_empty(), "group {} skips {} entries", network.group, request.entries.len());
        if !network.activity.is_busy() {
            network.driver.wake(network.group);
        }
        request.prev_log_id
    }
}

/// Waits until the node is reachable, for at most 5 s.
///
/// # Errors
/// Returns an error if a purge of the log is requested while waiting. The error ends the stream to the
/// node. Otherwise, an unreachable node would block the purge, because openraft does not purge entries that
/// a stream might still send.
async fn until_reachable(replica: &RemoteReplica) -> Result<(), RPCError<Types>> {
    let (network, node) = (&replica.network, replica.target.node);
    if network.group == RaftGroupId::Metadata || network.liveness.support_from(node, Duration::ZERO).is_some() {
        return Ok(());
    }
    let mut purges = network.purges.clone();
    // Ignore earlier purges.
    purges.mark_unchanged();
    tokio::select! {
        _ = timeout(UNREACHABLE_PROBE, network.liveness.wait_for_support_from(node)) => Ok(()),
        Ok(()) = purges.changed() => {
            Err(broken(&format!("the log's start is purged, and node {node} is unreachable: its entries are dropped")))
        }
    }
}

/// Waits until the follower has room for a request with entries that a majority has stored without it.
async fn reserve_memory(replica: &RemoteReplica, request: &Request) -> Result<Memory, RPCError<Types>> {
    let (network, bytes) = (&replica.network, request.entries.iter().map(batch_bytes).sum());
    if bytes <= PROBE_BYTES_MAX || request.prev_log_id.as_ref().map(convert::log_id) >= network.log.applied_id()
    {
        return Ok(None);
    }
    let peers = network.liveness.judge.read().peer_count();
    let reserved = timeout(MEMORY_WAIT_MAX, network.catch_up_memory.reserve(replica.target.node, peers, bytes));
    reserved.await.map(Some).map_err(|_| broken("the follower is busy with other partitions"))
}

/// Returns an error if the next entries for the follower have been purged since the stream started.
/// openraft then checks whether the follower needs a snapshot.
fn check_not_purged(replica: &RemoteReplica, previous: Option<&LogIdOf<Types>>) -> Result<(), RPCError<Types>> {
    let (Some(purged), _) = replica.network.log.bounds() else { return Ok(()) };
    if previous.is_some_and(|previous| previous.index >= purged.index.0) {
        return Ok(());
    }
    Err(broken(&format!("the next entries of node {} were purged", replica.target.node)))
}

fn batch_bytes(entry: &EntryOf<Types>) -> usize {
    match &entry.payload {
        EntryPayload::Normal(Command::Stamped(batch)) => batch.size_in_bytes(),
        _ => 0,
    }
}

fn broken(reason: &str) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(&AnyError::error(reason)))
}
