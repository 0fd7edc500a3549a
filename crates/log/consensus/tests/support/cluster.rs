//! A cluster of hosts in one process, with simulated disks and a simulated network whose links can be cut.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_consensus::{
    ConsensusError, DesiredMembers, Durability, HostParts, InitialState, Member, NodeProcess, PeerReply,
    PeerRequest, Ping, Pong, Proposal, RaftGroup, RaftHost, ReconcileOutcome, RefusedRequest, ReserveError,
    Seed, Transport, TransportError,
};
use highwater_harness::{Wait, until};
use highwater_storage::disk::SimDisk;
use highwater_storage::{Store, StoreOptions};
use highwater_types::{
    Incarnation, NodeId, Offset, ProcessEpoch, RaftGroupId, Random, SystemClock, SystemRandom, Term,
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{Counter, SERVING, batch, group_options, options, partition, small_journal, values};

/// Returns the id of the group used by all tests.
pub fn group_id() -> RaftGroupId {
    partition(0)
}

/// A cluster of nodes and their disks. Each running node has a host.
pub struct Cluster {
    net: Arc<Net>,
    disks: Mutex<BTreeMap<NodeId, SimDisk>>,
    seed: u64,
    durability: Durability,
    /// The term of the snapshot from which a restored group starts.
    restored_term: Option<Term>,
}

#[derive(Default)]
struct Net {
    state: Mutex<NetState>,
}

#[derive(Default)]
struct NetState {
    running: BTreeMap<NodeId, Running>,
    /// Number of requests sent, including lost ones.
    requests: u64,
    /// Links that are currently cut, as (sender, receiver) pairs.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Request delay on each slow link.
    slow: BTreeMap<(NodeId, NodeId), Duration>,
    /// Delay of all requests and pings.
    round_trip: Duration,
    /// Time that a node needs for each request, during which further requests wait.
    service_time: Duration,
    /// Time at which each node has served all requests that it has received.
    busy_until: BTreeMap<NodeId, Instant>,
    /// Held-back responses on each link, oldest first. A link that is not in this map delivers its responses
    /// normally.
    held: BTreeMap<(NodeId, NodeId), VecDeque<oneshot::Sender<()>>>,
    /// Held-back leadership transfer requests. `None` if these requests are delivered normally.
    late: Option<Vec<BoxFuture<'static, ()>>>,
    epochs: BTreeMap<NodeId, u64>,
    /// Number of times each node's disk was wiped.
    lives: BTreeMap<NodeId, u64>,
    /// All nodes in the cluster.
    nodes: BTreeSet<NodeId>,
    /// The initial voters of the group.
    founders: BTreeSet<Member>,
    /// Nodes that do not know any peers.
    newcomers: BTreeSet<NodeId>,
}

struct Running {
    host: Arc<RaftHost>,
    epoch: ProcessEpoch,
    pings: JoinHandle<()>,
    /// Closed when the process is killed. All connections of the process then break.
    gone: watch::Sender<()>,
}

/// The network as seen by one process. A killed process cannot reach any node.
struct Link {
    net: Arc<Net>,
    from: NodeProcess,
}

impl Link {
    /// Returns the host of `to` if requests can reach it.
    fn request_arrives(&self, to: NodeId) -> Result<Arc<RaftHost>, TransportError> {
        if self.net.state.lock().newcomers.contains(&self.from.node) {
            return Err(TransportError::Unreachable {
                node: to,
                reason: "its address is not known".to_owned(),
            });
        }
        self.arrives(to, (self.from.node, to))
    }

    /// Checks that a response from `to` can reach this node.
    fn answer_arrives(&self, to: NodeId) -> Result<(), TransportError> {
        let arrives = self.arrives(to, (to, self.from.node)).map(drop);
        arrives.map_err(|_| TransportError::Broken { node: to, reason: "no answer".to_owned() })
    }

    async fn travel(&self) {
        let round_trip = self.net.state.lock().round_trip;
        if !round_trip.is_zero() {
            sleep(round_trip).await;
        }
    }

    /// Waits until `to` has served its earlier requests and this one. A request that times out takes its time all the same.
    async fn until_served(&self, to: NodeId) {
        let served_at = {
            let (mut state, now) = (self.net.state.lock(), Instant::now());
            let service_time = state.service_time;
            if service_time.is_zero() {
                return;
            }
            let busy_until = state.busy_until.entry(to).or_insert(now);
            *busy_until = now.max(*busy_until) + service_time;
            *busy_until
        };
        sleep_until(served_at).await;
    }

    /// Waits while responses from `to` are held back.
    async fn until_let_go(&self, to: NodeId) {
        let held = {
            let mut state = self.net.state.lock();
            let Some(held) = state.held.get_mut(&(to, self.from.node)) else { return };
            let (sender, held_back) = oneshot::channel();
            held.push_back(sender);
            held_back
        };
        // Ignore the result: the test has either released this response or restored all links.
        let _ = held.await;
    }

    /// If the test holds back leadership transfer requests and `request` is one of them, queues it and returns
    /// `true`.
    fn is_late(&self, host: &Arc<RaftHost>, to: Member, group: RaftGroupId, request: &PeerRequest) -> bool {
        let mut state = self.net.state.lock();
        let (Some(late), PeerRequest::TransferLeader(_)) = (&mut state.late, request) else { return false };
        let (host, from, request) = (host.clone(), self.from, request.clone());
        late.push(Box::pin(async move {
            host.receive(from, to.incarnation, group, request).await.unwrap();
        }));
        true
    }

    fn arrives(&self, to: NodeId, way: (NodeId, NodeId)) -> Result<Arc<RaftHost>, TransportError> {
        let state = self.net.state.lock();
        let is_cut = state.cut.contains(&way);
        let is_alive = state.running.get(&self.from.node).is_some_and(|own| own.epoch == self.from.epoch);
        match state.running.get(&to) {
            Some(running) if is_alive && !is_cut => Ok(running.host.clone()),
            _ => Err(TransportError::Unreachable { node: to, reason: "no link".to_owned() }),
        }
    }
}

#[async_trait]
impl Transport for Link {
    async fn call(
        &self,
        to: Member,
        group: RaftGroupId,
        request: PeerRequest,
        deadline: Duration,
    ) -> Result<PeerReply, TransportError> {
        let expires = Instant::now() + deadline;
        let timed_out = || TransportError::Timeout { node: to.node, waited_ms: deadline.as_millis() };
        let delay = {
            let mut state = self.net.state.lock();
            state.requests += 1;
            state.slow.get(&(self.from.node, to.node)).copied()
        };
        self.travel().await;
        if let Some(delay) = delay {
            sleep(delay).await;
        }
        let host = self.request_arrives(to.node)?;
        timeout_at(expires, self.until_served(to.node)).await.map_err(|_| timed_out())?;
        if self.is_late(&host, to, group, &request) {
            sleep(deadline).await;
            return Err(timed_out());
        }
        let mut gone = self.net.state.lock().running.get(&to.node).map(|running| running.gone.subscribe());
        let is_gone = async {
            if let Some(gone) = &mut gone {
                while gone.changed().await.is_ok() {}
            }
        };
        let handled = host.receive(self.from, to.incarnation, group, request);
        let answered = tokio::select! {
            answered = timeout_at(expires, handled) => answered.map_err(|_| timed_out())?,
            () = is_gone => {
                return Err(TransportError::Broken { node: to.node, reason: "it is gone".to_owned() });
            }
        };
        timeout_at(expires, self.until_let_go(to.node)).await.map_err(|_| timed_out())?;
        self.answer_arrives(to.node)?;
        answered.map_err(|refused| TransportError::Refused { node: to.node, reason: refused.to_string() })
    }

    async fn ping(&self, to: NodeId, ping: Ping, _deadline: Duration) -> Result<Pong, TransportError> {
        self.travel().await;
        let host = self.request_arrives(to)?;
        let refused = |error: RefusedRequest| TransportError::Refused { node: to, reason: error.to_string() };
        let pong = host.receive_ping(self.from.node, ping).map_err(refused)?;
        self.answer_arrives(to)?;
        Ok(pong)
    }
}

impl Cluster {
    /// Creates a cluster without nodes. The seed determines the behavior of disks and elections.
    pub fn new(seed: u64) -> Self {
        Self::with(seed, Durability::Fsync)
    }

    /// Like [`Cluster::new`], but with the given durability for the group.
    pub fn with(seed: u64, durability: Durability) -> Self {
        Self { net: Arc::default(), disks: Mutex::default(), seed, durability, restored_term: None }
    }

    /// Lets the group start from a snapshot of this term, as after a restore. `None` means an empty group.
    pub fn restored_in(self, restored_term: Option<Term>) -> Self {
        Self { restored_term, ..self }
    }

    /// Starts the initial nodes, all of which are voters of a new group.
    pub async fn start_all(&self, nodes: &[NodeId]) {
        let founders = nodes.iter().map(|node| self.member(*node)).collect();
        self.net.state.lock().founders = founders;
        self.net.state.lock().nodes.extend(nodes);
        for node in nodes {
            self.start(*node).await;
            // Stagger the starts. In simulated time, nodes started at the same moment would keep campaigning
            // simultaneously.
            tokio::time::sleep(Duration::from_millis(7)).await;
        }
    }

    /// Starts a node on its existing disk, or on a new one if it has none.
    pub async fn start(&self, node: NodeId) {
        let (disk, is_new) = {
            let mut disks = self.disks.lock();
            let is_new = !disks.contains_key(&node);
            (disks.entry(node).or_insert_with(|| SimDisk::new(self.seed + node.0)).for_process(), is_new)
        };
        let member = self.member(node);
        let (epoch, founders) = {
            let mut state = self.net.state.lock();
            state.nodes.insert(node);
            let epoch = state.epochs.entry(node).or_default();
            *epoch += 1;
            (ProcessEpoch(*epoch), state.founders.clone())
        };
        let options = StoreOptions { power_lost: !is_new, ..options(small_journal()) };
        let store = Store::open(Arc::new(disk), &options, &SystemRandom).unwrap();
        let host = RaftHost::new(HostParts {
            member,
            epoch,
            store,
            clock: Arc::new(SystemClock),
            random: Arc::new(Seeded::new(self.seed << 32 | node.0 << 16 | epoch.0)),
            transport: Arc::new(Link { net: self.net.clone(), from: NodeProcess { node, epoch } }),
        });
        let pings = tokio::spawn(host.watch_nodes());
        self.net
            .state
            .lock()
            .running
            .insert(node, Running { host: host.clone(), epoch, pings, gone: watch::Sender::new(()) });
        self.introduce();
        let initial = match is_new && founders.contains(&member) {
            true => InitialState::New(founders),
            false => InitialState::Existing,
        };
        if let (Some(term), InitialState::New(voters)) = (self.restored_term, &initial) {
            let seed = Seed { term, next_offset: Offset::ZERO, state: Bytes::new() };
            host.seed_group(group_id(), group_options(self.durability), voters, seed).await.unwrap();
        }
        let machine = Box::new(Counter::default());
        host.start_group(group_id(), group_options(self.durability), initial, machine).await.unwrap();
    }

    /// Sets the peers of every node.
    fn introduce(&self) {
        let state = self.net.state.lock();
        for (node, running) in &state.running {
            let is_known = |peer: &NodeId| peer != node && !state.newcomers.contains(node);
            running.host.set_peers(state.nodes.iter().copied().filter(is_known).collect());
        }
    }

    /// Makes the node start without knowing any peers, like a node that has no metadata yet because its disk
    /// was wiped. Other nodes can still reach it.
    pub fn knows_nobody(&self, node: NodeId) {
        self.net.state.lock().newcomers.insert(node);
    }

    /// Returns the [`Member`] for a node: its id and the incarnation of its current disk.
    pub fn member(&self, node: NodeId) -> Member {
        let life = self.net.state.lock().lives.get(&node).copied().unwrap_or_default();
        Member { node, incarnation: Incarnation(node.0 << 32 | life) }
    }

    /// Kills a node and wipes its disk.
    pub fn wipe(&self, node: NodeId) {
        self.kill(node);
        self.disks.lock().remove(&node);
        *self.net.state.lock().lives.entry(node).or_default() += 1;
    }

    /// Returns the number of requests sent between replicas, not counting pings.
    pub fn requests(&self) -> u64 {
        self.net.state.lock().requests
    }

    /// Cuts the link from one node to another. The opposite direction still works.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.net.state.lock().cut.insert((from, to));
    }

    /// Delays requests from one node to another.
    pub fn slow(&self, from: NodeId, to: NodeId, delay: Duration) {
        self.net.state.lock().slow.insert((from, to), delay);
    }

    /// Puts the nodes at a distance from each other.
    pub fn set_round_trip(&self, round_trip: Duration) {
        self.net.state.lock().round_trip = round_trip;
    }

    /// Makes each node serve one request at a time, which takes `service_time`. Pings do not wait.
    pub fn limit_capacity(&self, service_time: Duration) {
        self.net.state.lock().service_time = service_time;
    }

    /// Holds back responses from one node to another until they are released or all links are restored.
    pub fn hold_answers(&self, from: NodeId, to: NodeId) {
        self.net.state.lock().held.entry((from, to)).or_default();
    }

    /// Releases the oldest held-back response whose caller is still waiting.
    pub async fn let_one_answer_go(&self, from: NodeId, to: NodeId) {
        let goes = || {
            let mut state = self.net.state.lock();
            let held = state.held.get_mut(&(from, to)).expect("they are held back");
            std::iter::from_fn(|| held.pop_front()).any(|answer| answer.send(()).is_ok())
        };
        until("a response is held back", goes).await;
    }

    /// Holds back leadership transfer requests. Their senders get no response.
    pub fn hold_transfer_requests(&self) {
        self.net.state.lock().late = Some(Vec::new());
    }

    /// Delivers the held-back requests and stops holding back new ones.
    pub async fn deliver_transfer_requests(&self) {
        let late = self.net.state.lock().late.take().expect("they are held back");
        assert!(!late.is_empty(), "nobody was asked to take over");
        for request in late {
            request.await;
        }
    }

    /// Simulates a power loss. The node's unsynced data is lost, and its process sends nothing more.
    pub fn kill(&self, node: NodeId) {
        let running = self.net.state.lock().running.remove(&node).expect("it runs");
        running.pings.abort();
        self.disks.lock()[&node].crash();
    }

    /// Cuts all links to and from a node.
    pub fn isolate(&self, node: NodeId) {
        let mut state = self.net.state.lock();
        let others: Vec<NodeId> = state.nodes.iter().copied().filter(|other| *other != node).collect();
        state.cut.extend(others.into_iter().flat_map(|other| [(node, other), (other, node)]));
    }

    /// Restores all links, including those that are slow or hold back responses.
    pub fn heal(&self) {
        let mut state = self.net.state.lock();
        state.cut.clear();
        state.slow.clear();
        state.held.clear();
    }

    /// Returns a node's disk, for example to corrupt it.
    pub fn disk(&self, node: NodeId) -> SimDisk {
        self.disks.lock()[&node].clone()
    }

    /// Returns the host of a running node.
    pub fn host(&self, node: NodeId) -> Arc<RaftHost> {
        self.net.state.lock().running[&node].host.clone()
    }

    /// Returns the group on a running node.
    pub fn group(&self, node: NodeId) -> RaftGroup {
        self.host(node).group(group_id()).unwrap()
    }

    /// Waits until a leader serves the group, and returns the leader's id.
    pub async fn leader(&self) -> NodeId {
        self.leader_among(|_| true).await
    }

    /// Like [`Cluster::leader`], but only accepts a leader that satisfies `may_lead`.
    pub async fn leader_among(&self, may_lead: impl Fn(NodeId) -> bool) -> NodeId {
        let serving = async {
            loop {
                let hosts: Vec<Arc<RaftHost>> =
                    self.net.state.lock().running.values().map(|running| running.host.clone()).collect();
                let serves = |host: &&Arc<RaftHost>| {
                    let group = host.group(group_id());
                    may_lead(host.node()) && group.is_some_and(|group| group.status().is_serving)
                };
                if let Some(leader) = hosts.iter().find(serves) {
                    return leader.node();
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let served = tokio::time::timeout(SERVING, serving).await;
        served.unwrap_or_else(|_| panic!("a leader serves in time: {}", self.account()))
    }

    /// Describes the group's state on each node, for assertion messages.
    pub fn account(&self) -> String {
        let state = self.net.state.lock();
        let mut account = String::new();
        for (node, running) in &state.running {
            let Some(group) = running.host.group(group_id()) else { continue };
            let (status, log) = (group.status(), group.log());
            let bounds = log.bounds();
            account += &format!(
                "\nnode {node}: {status:?}, vote {:?}, log {bounds:?}, committed {:?}, incarnation {:?}, in doubt {}, asked {}",
                log.vote(),
                log.committed(),
                log.incarnation(),
                log.may_lack_acked_entries(),
                group.has_rejoin_requests()
            );
        }
        account
    }

    /// Makes `node` propose a batch with a single value.
    pub async fn produce(&self, node: NodeId, value: u64) -> Result<Offset, ConsensusError> {
        let group = self.group(node);
        let batch = batch(value);
        let reservation = loop {
            let changed = group.log().room_changed();
            match group.log().reserve(batch.size_in_bytes()) {
                Ok(reservation) => break reservation,
                Err(ReserveError::Busy) => changed.await,
                Err(error) => panic!("{error}"),
            }
        };
        group
            .propose(Proposal::Batch { batch, reservation })
            .await
            .map(|proposed| proposed.base_offset.unwrap())
    }

    /// Discards the data of a node's replica and restarts the replica.
    pub async fn renew(&self, node: NodeId) {
        let host = self.host(node);
        let options = group_options(self.durability);
        host.reset_group(group_id(), options).await.unwrap();
        let machine = Box::new(Counter::default());
        host.start_group(group_id(), options, InitialState::Existing, machine).await.unwrap();
    }

    /// Removes a node's replica and the replica's data, as if the replica had moved to another node.
    pub async fn remove(&self, node: NodeId) {
        self.host(node).remove_group(group_id()).await.unwrap();
    }

    /// Starts a replica of the existing group on a running node that has none.
    pub async fn place(&self, node: NodeId) {
        let (options, machine) = (group_options(self.durability), Box::new(Counter::default()));
        self.host(node).start_group(group_id(), options, InitialState::Existing, machine).await.unwrap();
    }

    /// Returns whether the group has fully recovered: every node has a replica that is a voter under its
    /// current incarnation and has not lost any acknowledged entries.
    pub fn is_whole(&self) -> bool {
        let nodes = self.net.state.lock().nodes.clone();
        let hosts: Vec<Arc<RaftHost>> =
            self.net.state.lock().running.values().map(|running| running.host.clone()).collect();
        let groups: Vec<RaftGroup> = hosts.iter().filter_map(|host| host.group(group_id())).collect();
        let is_member = |group: &RaftGroup| {
            group.status().voters.iter().eq([&nodes]) && !group.log().may_lack_acked_entries()
        };
        let has_leader = groups.iter().any(|group| group.status().is_serving && !group.has_rejoin_requests());
        groups.len() == nodes.len() && has_leader && groups.iter().all(is_member)
    }

    /// Repeatedly reconciles the group, with all nodes as the desired voters, until the future is dropped. In
    /// production, the leader's broker runs this loop.
    pub async fn supervise(&self) {
        loop {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let hosts: Vec<Arc<RaftHost>> =
                self.net.state.lock().running.values().map(|running| running.host.clone()).collect();
            let nodes = self.net.state.lock().nodes.clone();
            let voters = nodes.into_iter().map(|node| self.member(node)).collect();
            let desired = DesiredMembers { voters, learners: BTreeSet::new() };
            for host in hosts {
                if let Some(group) = host.group(group_id())
                    && group.status().is_serving
                {
                    // Ignore errors, because failed steps are retried in the next round.
                    let _ = tokio::time::timeout(Duration::from_secs(5), group.reconcile(&desired)).await;
                }
            }
        }
    }

    /// Reconciles the group until `voters` are its only voters and one of them leads. Returns the number of
    /// steps.
    pub async fn change_voters(&self, voters: &[NodeId]) -> usize {
        let desired = DesiredMembers {
            voters: voters.iter().map(|node| self.member(*node)).collect(),
            learners: BTreeSet::new(),
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        let mut steps = 0;
        loop {
            assert!(Instant::now() < deadline, "the voters are {voters:?} in time: {}", self.account());
            let leader = self.leader().await;
            let group = self.group(leader);
            match group.reconcile(&desired).await {
                Ok(ReconcileOutcome::Done) => return steps,
                Ok(ReconcileOutcome::Stepped) => steps += 1,
                // The last member to remove is the leader itself, so it must first transfer its leadership.
                // Ignore errors, because a failed transfer is retried.
                Ok(ReconcileOutcome::CatchingUp(lag)) if lag.is_empty() => {
                    drop(group.transfer_leader(voters[0]).await);
                }
                Ok(ReconcileOutcome::CatchingUp(_)) | Err(_) => {}
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits for all replicas to recover on their own.
    pub async fn until_whole(&self) {
        let wait = Wait::new("all replicas are members");
        while !self.is_whole() {
            wait.pause().await.unwrap_or_else(|error| panic!("{error}: {}", self.account()));
        }
    }

    /// Returns the committed values on a node.
    pub fn values(&self, node: NodeId) -> Vec<String> {
        values(&self.group(node))
    }
}

/// A seeded random number generator (SplitMix64), for reproducible runs.
pub struct Seeded(AtomicU64);

impl Seeded {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self(AtomicU64::new(seed))
    }
}

impl Random for Seeded {
    fn fill(&self, out: &mut [u8]) {
        for chunk in out.chunks_mut(8) {
            let state = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
            let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            chunk.copy_from_slice(&(mixed ^ (mixed >> 31)).to_le_bytes()[..chunk.len()]);
        }
    }
}
