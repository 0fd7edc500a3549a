//! Takes the calls about a transactional id to its coordinator, which is the leader of one of the groups' shards.

mod abort_orphans;
mod decide_here;
mod list;
mod send_markers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_group_coordinator::ClientConnection;
use highwater_transactions::{Action, Answer, Call, DecodeError, Enlist, Producer, Request, SHARDS_MAX};
use highwater_types::dynamic_settings::TRANSACTION_TIMEOUT_MAX;
use highwater_types::limits::TRANSACTIONAL_ID_BYTES_MAX;
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{
    Durability, ErrorCode, NodeId, PartitionId, PartitionIndex, PauseToken, TopicId, TransactionNumber,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::cluster::{Cluster, find_partition};
use crate::error::{BrokerError, LeaderHint};
use crate::leaders::Leaders;
use crate::remote::Remote;
use crate::replicas::LocalReplicas;
use crate::request::{InTransaction, PartitionRef};

pub use list::TransactionList;

/// Ids share their signals by a hash. With this many, a completion rarely wakes the call of another id.
const COMPLETION_SIGNALS: usize = 251;
/// For a call to another node. Ends before a client's attempt does, so that the client learns the reason.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// Serves transactions.
pub struct Transactions {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    remote: Arc<dyn Remote>,
    /// Wakes the calls that wait for a transaction to complete, or for a pause to end.
    completions: Vec<Arc<Notify>>,
    /// The topics with `durability=memory` that the log has named, so that not every transaction adds a line.
    warned_topics: Mutex<BTreeSet<TopicId>>,
}

impl Transactions {
    /// Creates the component, and starts no task.
    pub fn new(
        cluster: Arc<Cluster>,
        leaders: Arc<Leaders>,
        replicas: Arc<LocalReplicas>,
        remote: Arc<dyn Remote>,
    ) -> Self {
        Self {
            cluster,
            leaders,
            replicas,
            remote,
            completions: (0..COMPLETION_SIGNALS).map(|_| Arc::default()).collect(),
            warned_topics: Mutex::default(),
        }
    }

    /// Returns the node that coordinates an id.
    ///
    /// # Errors
    /// Returns `LEADER_NOT_AVAILABLE` during an election, and `UNSUPPORTED` during an upgrade.
    pub fn coordinator(&self, id: &str) -> Result<NodeId, BrokerError> {
        let shard = self.shard_of(id)?;
        let leader = self.leader_elsewhere(shard).map(|leader| leader.node);
        leader.or_else(|| self.leaders.current(&self.replicas, shard)).ok_or_else(no_coordinator)
    }

    /// Asks the coordinator of an id. A client with a `connection` must find that node itself. What the answer says is durable.
    /// If the future is dropped, the call may still take effect.
    ///
    /// # Errors
    /// After a retriable error, the call may have taken effect, and can be repeated.
    pub fn call<'a, R: Request>(
        &'a self,
        id: &'a str,
        request: R,
        connection: Option<ClientConnection>,
    ) -> BoxFuture<'a, Result<R::Answer, BrokerError>> {
        Box::pin(async move {
            let shard = self.shard_of(id)?;
            if let Action::Init(init) = request.action() {
                self.check_timeout(init.timeout_ms)?;
            }
            let call = Call { shard: shard.index, id: id.to_owned(), request };
            match connection {
                Some(_) => self.decide(shard, call, connection).await,
                None => self.route(shard, call).await,
            }
        })
    }

    /// Finds a partition that a client wants to add to a transaction.
    ///
    /// # Errors
    /// Returns an error if clients cannot write to it.
    pub fn participant(&self, partition: &PartitionRef) -> Result<PartitionId, BrokerError> {
        let image = self.cluster.image();
        let (_, id, ..) = find_partition(&image, partition)?;
        match image.topic(id.topic).filter(|topic| topic.name.is_internal()) {
            Some(topic) => {
                Err(BrokerError::invalid_request(format!("'{}' is the cluster's own topic", topic.name)))
            }
            None => Ok(id),
        }
    }

    /// Makes sure that a participant will get the transaction's marker, and returns the number that this marker will have.
    pub async fn enlist(
        &self,
        within: &InTransaction,
        producer: Producer,
        participant: PartitionId,
    ) -> Result<TransactionNumber, BrokerError> {
        self.warn_of_memory_durability(participant.topic);
        let enlist = Enlist { producer, participants: vec![participant], only_verifies: within.is_announced };
        self.call(&within.id, enlist, None).await.map_err(|error| {
            // The client must not take the coordinator's trouble for that of the participant, to which nothing was
            // written.
            if error.code.is_retriable() {
                BrokerError::new(ErrorCode::ConcurrentTransactions, error.message)
            } else {
                error
            }
        })
    }

    /// Ends the pause of a shard that this node leads. Returns whether it has held.
    pub async fn resume_commits(&self, shard: PartitionId, token: PauseToken) -> bool {
        let Ok(shard) = self.replicas.shard(shard) else { return false };
        let has_held = shard.with_transactions(move |coordinator, _| coordinator.resume_commits(token)).await;
        self.completions.iter().for_each(|completion| completion.notify_waiters());
        has_held == Ok(true)
    }

    fn warn_of_memory_durability(&self, id: TopicId) {
        let image = self.cluster.image();
        let Some(topic) = image.topic(id).filter(|topic| topic.config.durability == Durability::Memory) else {
            return;
        };
        let mut warned = self.warned_topics.lock();
        if warned.insert(id) {
            warned.retain(|other| image.topic(*other).is_some());
            tracing::warn!(
                topic = %topic.name,
                "a transaction writes to a topic with durability=memory, so a power cut can lose a part of it; \
                 set durability=fsync"
            );
        }
    }

    /// Takes a call to the shard's leader, which may be this node.
    async fn route<R: Request>(&self, shard: PartitionId, call: Call<R>) -> Result<R::Answer, BrokerError> {
        let Some(leader) = self.leader_elsewhere(shard) else { return self.decide(shard, call, None).await };
        let answer = tokio::select! {
            biased;
            answer = self.remote.call_coordinator(&leader.address, call.to_bytes().into()) => answer?,
            () = self.until_call_is_overdue() => {
                let message = format!("the coordinator on node {} did not answer in time", leader.node);
                return Err(BrokerError::new(ErrorCode::Unavailable, message));
            }
            () = self.leaders.until_led_by_other(&self.replicas, shard, leader.node) => {
                return Err(BrokerError::new(ErrorCode::Timeout, "the coordinator has changed before it answered"));
            }
        };
        <R::Answer as Answer>::from_bytes(&answer).map_err(undecodable)
    }

    async fn until_call_is_overdue(&self) {
        tokio::time::sleep(CALL_TIMEOUT).await;
        tokio::time::sleep(self.replicas.host().extra_time()).await;
    }

    fn check_timeout(&self, timeout_ms: u32) -> Result<(), BrokerError> {
        let name = TRANSACTION_TIMEOUT_MAX.name;
        let max = self.cluster.settings().number_on(self.cluster.node(), &TRANSACTION_TIMEOUT_MAX);
        if (1..=max).contains(&timeout_ms.into()) {
            return Ok(());
        }
        let message = format!(
            "a transaction's timeout must be 1 to {max} ms, not {timeout_ms}: change it, or the cluster's {name}"
        );
        Err(BrokerError::new(ErrorCode::InvalidTransactionTimeout, message))
    }

    fn shard_of(&self, id: &str) -> Result<PartitionId, BrokerError> {
        if !(1..=TRANSACTIONAL_ID_BYTES_MAX).contains(&id.len()) {
            return Err(BrokerError::invalid_request(format!(
                "a transactional id has 1 to {TRANSACTIONAL_ID_BYTES_MAX} bytes, not {}",
                id.len()
            )));
        }
        let index = crc32c::crc32c(id.as_bytes()).checked_rem(self.shard_count()).ok_or_else(no_coordinator)?;
        self.shard(PartitionIndex(index))
    }

    /// Returns 0 until the shards are created.
    fn shard_count(&self) -> u32 {
        let image = self.cluster.image();
        image.topic_by_name(GROUPS_TOPIC).map_or(0, |shards| shards.partition_count().min(SHARDS_MAX))
    }

    fn shard(&self, index: PartitionIndex) -> Result<PartitionId, BrokerError> {
        let topic = self.cluster.image().topic_by_name(GROUPS_TOPIC).ok_or_else(no_coordinator)?.id;
        Ok(PartitionId { topic, index })
    }

    fn leader_elsewhere(&self, partition: PartitionId) -> Option<LeaderHint> {
        self.cluster.hint(self.leaders.elsewhere(&self.replicas, partition)?)
    }

    fn completion(&self, id: &str) -> &Arc<Notify> {
        &self.completions[crc32c::crc32c(id.as_bytes()) as usize % COMPLETION_SIGNALS]
    }
}

fn undecodable(error: DecodeError) -> BrokerError {
    match error {
        DecodeError::UnknownAction { .. } => BrokerError::new(ErrorCode::Unsupported, error.to_string()),
        _ => BrokerError::invalid_request(format!("another node's message is not valid: {error}")),
    }
}

fn no_coordinator() -> BrokerError {
    BrokerError::new(
        ErrorCode::LeaderNotAvailable,
        "this node knows no coordinator of the transaction now; try again",
    )
}
