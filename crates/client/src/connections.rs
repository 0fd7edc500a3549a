//! Channels to the cluster's servers: the configured addresses and the discovered nodes. Partition leaders
//! are not tracked here. Requests that any server can handle go to the *current* server.
//!
//! Channels connect on first use and reconnect after failures. If a server is unreachable, the call fails and
//! the next server becomes current. Reads are hedged: if the current server does not respond within 500 ms,
//! they are also sent to the next one. A survey of all nodes waits for up to 5 s. Retry delays are up to the caller.

mod commit_stream;
mod login_channel;
mod server;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_types::{ErrorCode, Gather as _};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::config::ClientConfig;
use crate::error::ClientError;

pub(crate) use server::Server;

/// How long to avoid a failed server while others are available.
const AVOID_FAILED_FOR: Duration = Duration::from_secs(10);

/// How long to wait for the response to a read before also sending the read to the next server. This covers hung
/// servers, whose connections stay open. A dead server is detected sooner, because its connections break.
const HEDGE_AFTER: Duration = Duration::from_millis(500);
/// Longer than the two seconds for which a server waits for the other nodes.
const SURVEY_HEDGE_AFTER_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct Pool {
    /// How long the server took that answered the last [`Connections::survey`].
    survey_time: Duration,
    servers: BTreeMap<Arc<str>, Server>,
    /// Candidates for the current server: the cluster's nodes, plus any other configured addresses. Never
    /// empty.
    addresses: Vec<Arc<str>>,
    current: usize,
    /// Maps each unreachable server to the time of its latest failure.
    failed: BTreeMap<Arc<str>, Instant>,
    /// Maps the address by which the cluster names a node to the one to connect to. Empty inside the cluster's network.
    routes: BTreeMap<String, String>,
}

/// Servers of one cluster and their channels.
#[derive(Debug)]
pub(crate) struct Connections {
    config: ClientConfig,
    seeds: Vec<Arc<str>>,
    pool: Mutex<Pool>,
}

impl Connections {
    /// Creates channels to the configured servers. Validates the addresses without connecting.
    pub(crate) fn new(config: &ClientConfig) -> Result<Self, ClientError> {
        config.check()?;
        let seeds: Vec<Arc<str>> = config.servers.iter().map(|address| Arc::from(address.as_str())).collect();
        if seeds.is_empty() {
            return Err(ClientError::NoServers);
        }
        let pool = Mutex::new(Pool { addresses: seeds.clone(), ..Pool::default() });
        let connections = Self { config: config.clone(), seeds, pool };
        for seed in &connections.seeds {
            connections.server(seed)?;
        }
        Ok(connections)
    }

    /// Returns the server at an address, creating its channel if necessary.
    ///
    /// # Errors
    /// Returns an error if the address is malformed.
    pub(crate) fn server(&self, address: &Arc<str>) -> Result<Server, ClientError> {
        let address = self.socket().unwrap_or(address);
        let mut pool = self.pool.lock();
        if let Some(server) = pool.servers.get(address) {
            return Ok(server.clone());
        }
        let server =
            Server::dial(address, pool.routes.get(&**address).map_or(address, String::as_str), &self.config)?;
        pool.servers.insert(Arc::clone(address), server.clone());
        Ok(server)
    }

    /// Returns the Unix socket among the configured addresses, if any. The client sends all calls through this socket,
    /// because it may have no login for the other nodes. The socket's node forwards calls that only another node can
    /// answer.
    pub(crate) fn socket(&self) -> Option<&Arc<str>> {
        self.seeds.iter().find(|address| server::is_unix_socket(address))
    }

    /// Returns the address of the current server.
    pub(crate) fn current(&self) -> Arc<str> {
        let pool = self.pool.lock();
        Arc::clone(&pool.addresses[pool.current])
    }

    pub(crate) fn count(&self) -> usize {
        self.pool.lock().addresses.len()
    }

    /// Marks the server at `address` as failed. If it is the current one, switches to the next.
    pub(crate) fn mark_failed(&self, address: &Arc<str>) {
        let now = Instant::now();
        let mut pool = self.pool.lock();
        pool.failed.insert(Arc::clone(address), now);
        if pool.addresses[pool.current] == *address {
            pool.rotate(now);
        }
    }

    /// If the server at `address` is the current one, switches to the next. Use this if a failure is only
    /// suspected: unlike [`Self::mark_failed`], it does not mark the server as failed.
    pub(crate) fn switch_from(&self, address: &Arc<str>) {
        let mut pool = self.pool.lock();
        if pool.addresses[pool.current] == *address {
            pool.rotate(Instant::now());
        }
    }

    /// Returns all servers, starting with the current one. Recently failed servers come last.
    fn by_preference(&self) -> Vec<Arc<str>> {
        let now = Instant::now();
        let pool = self.pool.lock();
        let (later, first) = pool.addresses.split_at(pool.current);
        let mut by_preference: Vec<Arc<str>> = first.iter().chain(later).cloned().collect();
        by_preference.sort_by_key(|address| pool.is_suspect(address, now));
        by_preference
    }

    /// Makes the server at `address` the current one, if it is still listed.
    fn set_current(&self, address: &Arc<str>) {
        let mut pool = self.pool.lock();
        if let Some(index) = pool.addresses.iter().position(|other| other == address) {
            pool.current = index;
        }
    }

    /// Switches to the next server. Call this after an unhelpful response, for example if the server's metadata
    /// is outdated.
    pub(crate) fn rotate(&self) {
        self.pool.lock().rotate(Instant::now());
    }

    /// Connects to all nodes at their external addresses from now on, if the client was configured with one of these.
    pub(crate) fn set_external_addresses<'a>(
        &self,
        external: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) {
        let mut routes: BTreeMap<String, String> =
            external.into_iter().map(|(usual, external)| (usual.clone(), external.clone())).gather();
        if !routes
            .values()
            .any(|address| self.seeds.iter().any(|seed| seed.trim_start_matches("http://") == address))
        {
            routes.clear();
        }
        let mut pool = self.pool.lock();
        let before = std::mem::replace(&mut pool.routes, routes);
        let Pool { servers, routes, .. } = &mut *pool;
        servers.retain(|address, _| before.get(&**address) == routes.get(&**address));
    }

    /// Replaces the list of cluster nodes and drops the channels to removed nodes.
    pub(crate) fn set_nodes(&self, nodes: impl IntoIterator<Item = Arc<str>>) {
        if self.socket().is_some() {
            return;
        }
        let mut addresses: Vec<Arc<str>> =
            nodes.into_iter().filter(|address| server::endpoint(address, &self.config).is_ok()).collect();
        for seed in &self.seeds {
            if !addresses.contains(seed) {
                addresses.push(Arc::clone(seed));
            }
        }
        let mut pool = self.pool.lock();
        if pool.addresses == addresses {
            return;
        }
        let current = &pool.addresses[pool.current];
        pool.current = addresses.iter().position(|address| address == current).unwrap_or(0);
        pool.addresses = addresses;
        let Pool { servers, addresses, failed, .. } = &mut *pool;
        servers.retain(|address, _| addresses.contains(address));
        failed.retain(|address, _| addresses.contains(address));
    }

    /// Tries a read-only call on one server after another until one responds. If a server does not respond
    /// within 500 ms, the next one is called as well. Returns the first response and makes its sender the
    /// current server.
    pub(crate) async fn read_any<T, F>(&self, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.read_hedged(HEDGE_AFTER, HEDGE_AFTER, call).await
    }

    /// Like [`Connections::read_any`], for a call that makes all nodes visit all their partitions. That is slow in a large
    /// cluster, and each further server would repeat the work.
    pub(crate) async fn survey<T, F>(&self, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let first = (self.pool.lock().survey_time * 4).clamp(HEDGE_AFTER, SURVEY_HEDGE_AFTER_MAX);
        let timed = |server| {
            let (began, answer) = (Instant::now(), call(server));
            async move { answer.await.inspect(|_| self.pool.lock().survey_time = began.elapsed()) }
        };
        self.read_hedged(first, SURVEY_HEDGE_AFTER_MAX.min(first * 4), timed).await
    }

    /// Waits for `first` before it adds a second server, and for `later` before each further one.
    async fn read_hedged<T, F>(
        &self,
        first: Duration,
        later: Duration,
        call: impl Fn(Server) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut left, timeout) = (self.by_preference().into_iter(), self.config.request_timeout);
        // `silent` lists the servers that have not responded, in the order in which they were called.
        let (mut asked, mut silent) = (FuturesUnordered::new(), Vec::<Arc<str>>::new());
        let mut outcome = Err(ClientError::NoServers);
        loop {
            match left.next() {
                Some(address) => {
                    silent.push(Arc::clone(&address));
                    let call = &call;
                    asked.push(async move {
                        let answer = self.call_at(&address, timeout, call).await;
                        (address, answer)
                    });
                }
                None if asked.is_empty() => return outcome,
                None => {}
            }
            let next_turn = tokio::time::sleep(if silent.len() > 1 { later } else { first });
            tokio::select! {
                Some((address, answer)) = asked.next() => {
                    if !answer.as_ref().is_err_and(is_out_of_service) {
                        let longer = silent.iter().take_while(|asked| **asked != address);
                        longer.for_each(|silent| self.mark_failed(silent));
                        self.set_current(&address);
                        return answer;
                    }
                    silent.retain(|asked| *asked != address);
                    // What a node says about itself helps more than a broken connection.
                    if !matches!(outcome, Err(ClientError::Api(_))) {
                        outcome = answer;
                    }
                }
                () = next_turn, if left.len() > 0 => {}
            }
        }
    }

    /// Tries a call on one server after another until one is reachable. Only for idempotent calls: if a server executes
    /// the call but its response is lost, the next server executes the call again.
    pub(crate) async fn call_any<T, F>(&self, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut outcome = Err(ClientError::NoServers);
        for _ in 0..self.count() {
            outcome = self.call_once(&call).await;
            if !matches!(outcome, Err(ClientError::Connection { .. })) {
                break;
            }
        }
        outcome
    }

    /// Makes a call to the current server.
    pub(crate) async fn call_once<T, F>(&self, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_at(&self.current(), self.config.request_timeout, call).await
    }

    /// Makes a call to the server at `address`.
    pub(crate) async fn call_at<T, F>(
        &self,
        address: &Arc<str>,
        timeout: Duration,
        call: impl Fn(Server) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let server = self.server(address)?;
        let outcome = response_within(timeout, address, call(server)).await;
        match &outcome {
            Ok(_) => _ = self.pool.lock().failed.remove(address),
            Err(error) if is_out_of_service(error) => self.mark_failed(address),
            Err(_) => {}
        }
        outcome
    }
}

impl Pool {
    /// Switches to the next server. Skips servers that failed recently, unless all of them did.
    fn rotate(&mut self, now: Instant) {
        let count = self.addresses.len();
        let next = (1..=count).map(|step| (self.current + step) % count);
        let next = next
            .clone()
            .find(|index| !self.is_suspect(&self.addresses[*index], now))
            .or_else(|| next.clone().next());
        self.current = next.unwrap_or(0);
    }

    /// Returns true if the server failed recently.
    fn is_suspect(&self, address: &Arc<str>, now: Instant) -> bool {
        self.failed.get(address).is_some_and(|failed| now < *failed + AVOID_FAILED_FOR)
    }
}

/// Returns whether another server may succeed where one has failed: it is unreachable, or is starting or stopping. A node can
/// be starting for hours, if it waits for an operator.
fn is_out_of_service(error: &ClientError) -> bool {
    matches!(error, ClientError::Connection { .. }) || error.code() == Some(ErrorCode::Unavailable)
}

/// Waits for the response to a unary call or for a stream to open.
///
/// # Errors
/// Returns [`ClientError::Connection`] if there is no response within `timeout`. If the call fails, returns its
/// error.
pub(crate) async fn response_within<T>(
    timeout: Duration,
    server: &str,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, ClientError> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(ClientError::from_status(&status, server)),
        Err(_) => Err(no_answer(server, timeout)),
    }
}

/// Creates the error for a stream closed by the server.
pub(crate) fn stream_ended(server: &str) -> ClientError {
    ClientError::Connection { server: server.to_owned(), reason: "the server closed the stream".to_owned() }
}

/// Creates the error for a server that did not respond in time.
pub(crate) fn no_answer(server: &str, waited: Duration) -> ClientError {
    let reason = format!("no response within {} ms", waited.as_millis());
    ClientError::Connection { server: server.to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(address: &str) -> Arc<str> {
        address.into()
    }

    #[tokio::test]
    async fn an_invalid_address_is_refused_before_connecting() {
        for address in ["", "http://", "host with spaces:1", "ftp://127.0.0.1:7400"] {
            let error = Connections::new(&ClientConfig::new([address])).map(|_| ()).expect_err(address);
            assert!(matches!(error, ClientError::InvalidAddress { .. }), "{address}: {error}");
        }
        let none = Connections::new(&ClientConfig::new(Vec::<String>::new())).map(|_| ());
        assert_eq!(none, Err(ClientError::NoServers));
    }

    #[tokio::test]
    async fn a_failed_server_is_replaced_by_the_next_one_only_once() {
        let connections = Connections::new(&ClientConfig::new(["a:1", "b:1"])).expect("addresses");
        let first = connections.current();
        connections.mark_failed(&first);
        connections.mark_failed(&first);
        assert_eq!(&*connections.current(), "b:1");
    }

    #[tokio::test]
    async fn discovered_nodes_are_used_in_turn_and_removed_ones_are_forgotten() {
        let connections = Connections::new(&ClientConfig::new(["a:1"])).expect("an address");
        connections.set_nodes([address("b:1"), address("c:1"), address("no address")]);
        assert_eq!((&*connections.current(), connections.count()), ("a:1", 3));
        connections.server(&address("c:1")).expect("an address");
        connections.mark_failed(&address("a:1"));
        assert_eq!(&*connections.current(), "b:1");
        connections.rotate();
        assert_eq!(&*connections.current(), "c:1");
        connections.rotate();
        assert_eq!(&*connections.current(), "b:1", "what failed a moment ago is passed over");
        connections.set_nodes([address("b:1")]);
        assert_eq!(connections.count(), 2);
        assert!(!connections.pool.lock().servers.contains_key("c:1"));
    }
}
