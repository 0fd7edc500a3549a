//! Tests the Rust client's consumer groups on real nodes while members leave and crash, coordinators crash, and
//! topics change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{
    Client, ClientError, CommitMode, GroupConsumer, GroupConsumerConfig, RebalanceListener, Revocation,
    TopicPartition,
};
use highwater_harness::{soon, until};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_server::NodeConfig;
use highwater_types::TimestampMs;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::support::simulated::{Simulated, live, seeded};
use crate::support::{AnyNode, TestNode, append_at, three_nodes};

const GROUP: &str = "g";
const TOPIC: &str = "orders";
/// Session timeout that cannot expire during a test.
const FOR_LONG: Duration = Duration::from_secs(10 * 60);

/// Events and records received by one member.
#[derive(Debug, Default, Clone)]
struct Seen {
    owned: BTreeSet<u32>,
    /// Number of partitions that were revoked or lost.
    taken: usize,
    lost: usize,
    /// Partition and offset of each record, in the order received.
    records: Vec<(u32, i64)>,
}

#[derive(Clone, Default)]
struct Notes(Arc<Mutex<Seen>>);

impl Notes {
    fn gone(&self, partitions: &[TopicPartition]) {
        let mut seen = self.0.lock();
        seen.taken += partitions.len();
        partitions.iter().for_each(|of| _ = seen.owned.remove(&of.partition.0));
    }
}

impl RebalanceListener for Notes {
    async fn on_assigned(&mut self, partitions: &[TopicPartition]) {
        self.0.lock().owned.extend(partitions.iter().map(|of| of.partition.0));
    }

    async fn on_revoked(&mut self, revocation: Revocation<'_>) {
        self.gone(revocation.partitions);
    }

    async fn on_lost(&mut self, partitions: &[TopicPartition]) {
        self.0.lock().lost += partitions.len();
        self.gone(partitions);
    }
}

type Outcome = Result<(), ClientError>;

/// A group member that reads all records and commits on request.
struct Member {
    notes: Notes,
    commits: mpsc::Sender<oneshot::Sender<Outcome>>,
    task: JoinHandle<GroupConsumer>,
}

impl Member {
    fn join(nodes: &[TestNode]) -> Self {
        let servers: Vec<String> = nodes.iter().map(|node| node.node.grpc_address().to_string()).collect();
        Self::join_with(Client::connect(servers).expect("addresses"))
    }

    fn join_with(client: Client) -> Self {
        let notes = Notes::default();
        let (commits, mut asked) = mpsc::channel::<oneshot::Sender<Outcome>>(1);
        let told = notes.clone();
        let task = tokio::spawn(async move {
            let config =
                GroupConsumerConfig { commit: CommitMode::ByHand, ..GroupConsumerConfig::new(GROUP, [TOPIC]) };
            let mut consumer = client.group_consumer(config, told.clone()).expect("a consumer");
            loop {
                tokio::select! {
                    batch = consumer.next_batch() => {
                        let batch = batch.expect("no error surfaces");
                        let records = batch.records.iter().map(|record| (batch.partition.0, record.offset.0));
                        told.0.lock().records.extend(records);
                    }
                    asked = asked.recv() => match asked {
                        // Ignore the result, because sending cannot fail while the test waits for the answer.
                        Some(answer) => _ = answer.send(consumer.commit().await),
                        None => return consumer,
                    }
                }
            }
        });
        Self { notes, commits, task }
    }

    fn seen(&self) -> Seen {
        self.notes.0.lock().clone()
    }

    /// Commits all records received so far.
    async fn commit(&self) -> Outcome {
        let (answer, answered) = oneshot::channel();
        self.commits.send(answer).await.expect("it runs");
        soon("the commit is answered", answered).await.expect("it runs")
    }

    async fn leave(self) -> Seen {
        drop(self.commits);
        let consumer = soon("it ends", self.task).await.expect("no panic");
        soon("it leaves", consumer.close()).await.expect("in good order");
        self.notes.0.lock().clone()
    }
}

fn with_session_timeout(timeout: Duration) -> impl FnOnce(NodeConfig) -> NodeConfig {
    move |config| NodeConfig { groups: config.groups.clone().with_session_timeout(timeout), ..config }
}

/// Starts a node, and creates a topic with four partitions.
async fn node_with_orders() -> Vec<TestNode> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, with_session_timeout(FOR_LONG)).await;
    node.create(TOPIC, 4, &[]).await;
    vec![node]
}

/// Waits until each member owns `each` partitions.
async fn share(first: &Member, second: &Member, each: usize) {
    until("they share", || [first, second].iter().all(|member| member.seen().owned.len() == each)).await;
}

/// Appends `records` records to each partition.
async fn append_orders(node: &impl AnyNode, partitions: std::ops::Range<u32>, records: usize) {
    let mut log = LogServiceClient::new(node.grpc().await);
    for partition in partitions {
        for _ in 0..records {
            append_at(&mut log, TOPIC, partition, b"order", TimestampMs::NONE).await;
        }
    }
}

/// Returns how many times each record was delivered.
fn handed_out(seen: &[Seen]) -> BTreeMap<(u32, i64), usize> {
    let mut times = BTreeMap::new();
    seen.iter().flat_map(|seen| &seen.records).for_each(|record| *times.entry(*record).or_default() += 1);
    times
}

/// Waits until the members have received `records` distinct records, and checks that none was delivered
/// twice.
async fn each_once(members: &[&Member], records: usize) {
    let seen = || members.iter().map(|member| member.seen()).collect::<Vec<_>>();
    until("every record is handed out", || handed_out(&seen()).len() == records).await;
    assert!(handed_out(&seen()).values().all(|times| *times == 1), "{:?}", seen());
}

#[tokio::test]
async fn a_leaving_consumer_hands_over_its_partitions_and_no_record_comes_twice() {
    let nodes = node_with_orders().await;
    let (first, second) = (Member::join(&nodes), Member::join(&nodes));
    share(&first, &second, 2).await;
    append_orders(&nodes[0], 0..4, 5).await;
    each_once(&[&first, &second], 20).await;
    first.commit().await.expect("committed");
    let left = first.leave().await;
    append_orders(&nodes[0], 0..4, 5).await;
    until("the other has all", || handed_out(&[left.clone(), second.seen()]).len() == 40).await;
    assert!(handed_out(&[left, second.seen()]).values().all(|times| *times == 1));
    assert_eq!(second.seen().owned.len(), 4);
}

#[test]
fn only_uncommitted_records_of_a_killed_consumer_come_again() {
    live(async {
        let node = Simulated::with_running_clock(with_session_timeout(Duration::from_secs(3))).await;
        node.create(TOPIC, 4).await;
        let (client, link) = node.client_with_link(seeded(2));
        let (killed, other) = (Member::join_with(client), Member::join_with(node.client(seeded(3))));
        share(&killed, &other, 2).await;
        append_orders(&node, 0..4, 5).await;
        each_once(&[&killed, &other], 20).await;
        killed.commit().await.expect("committed");
        append_orders(&node, 0..4, 3).await;
        each_once(&[&killed, &other], 32).await;
        let had = killed.seen().owned;
        // The link goes first, because a consumer that is dropped would leave its group.
        link.abort();
        link.await.expect_err("aborted");
        killed.task.abort();
        until("the other has all", || other.seen().owned.len() == 4).await;
        let of_killed = || {
            let records = other.seen().records.into_iter().filter(|(partition, _)| had.contains(partition));
            records.collect::<BTreeSet<_>>()
        };
        until("what was not committed comes", || of_killed().len() >= 6).await;
        let uncommitted = had.iter().flat_map(|partition| (5..8).map(|offset| (*partition, offset)));
        assert_eq!(of_killed(), uncommitted.collect());
        assert_eq!(other.seen().lost, 0, "who lives loses nothing");
    });
}

#[tokio::test]
async fn consumers_whose_coordinator_dies_keep_their_partitions_and_commit_at_the_next() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated(TOPIC, 4, 3, &[]).await;
    let (first, second) = (Member::join(&nodes), Member::join(&nodes));
    share(&first, &second, 2).await;
    append_orders(&nodes[0], 0..4, 5).await;
    each_once(&[&first, &second], 20).await;
    let client = Client::connect([nodes[0].node.grpc_address().to_string()]).expect("an address");
    let coordinator = client.admin().describe_group(GROUP, false).await.expect("known").coordinator;
    let before = [first.seen().taken, second.seen().taken];

    let place = nodes.iter().position(|node| node.node.id() == coordinator).expect("one of them");
    let directory = nodes.swap_remove(place).stop().await;
    for member in [&first, &second] {
        member.commit().await.expect("the next coordinator takes it");
    }
    append_orders(&nodes[0], 0..4, 5).await;
    each_once(&[&first, &second], 40).await;
    assert_eq!([first.seen().taken, second.seen().taken], before, "nothing was taken from anybody");
    drop(directory);
}

#[tokio::test]
async fn added_partitions_are_assigned_and_read_from_their_first_record() {
    let nodes = node_with_orders().await;
    let (first, second) = (Member::join(&nodes), Member::join(&nodes));
    share(&first, &second, 2).await;
    let add = v1::AddPartitionsRequest { topic: TOPIC.to_owned(), total_partitions: 8, ..Default::default() };
    nodes[0].admin().await.add_partitions(add).await.expect("added");
    append_orders(&nodes[0], 4..8, 5).await;
    share(&first, &second, 4).await;
    each_once(&[&first, &second], 20).await;
}

#[tokio::test]
async fn a_recreated_topic_is_read_from_its_start() {
    let nodes = node_with_orders().await;
    let member = Member::join(&nodes);
    append_orders(&nodes[0], 0..4, 5).await;
    each_once(&[&member], 20).await;
    member.commit().await.expect("committed");
    let delete = v1::DeleteTopicRequest { topic: TOPIC.to_owned(), ..Default::default() };
    nodes[0].admin().await.delete_topic(delete).await.expect("deleted");
    until("it has none", || member.seen().owned.is_empty()).await;
    nodes[0].create(TOPIC, 1, &[]).await;
    append_orders(&nodes[0], 0..1, 3).await;
    let successor = [(0, 0), (0, 1), (0, 2)];
    until("the new records come", || member.seen().records.ends_with(&successor)).await;
    member.commit().await.expect("the group goes on with the new topic");
}
