//! Tests reads while one of three leaders hangs: it accepts calls but never responds. Records from the other
//! leaders must still be returned in time.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use highwater_harness::{eventually, soon, timeout_without_stalls};
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::log_service_server::{LogService, LogServiceServer};
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_server::NodeEnvironment;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::Pending;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Request, Response, Status, Streaming};

use crate::support::clusters::leader;
use crate::support::{TestNode, append, at, data, describe, until_healthy};

/// Timeout for reads in this test. It is half of the timeout for calls between nodes, so a read that waits for
/// the hung node fails the test.
const BEFORE_A_CALL_TIMES_OUT: Duration = Duration::from_secs(15);

type Groups = GroupServiceClient<Channel>;

/// A service that never responds.
struct Hung;

#[tonic::async_trait]
impl LogService for Hung {
    type ProduceStreamStream = Pending<Result<v1::ProduceStreamResponse, Status>>;
    type SubscribeStream = Pending<Result<v1::SubscribeResponse, Status>>;

    async fn produce(&self, _: Request<v1::ProduceRequest>) -> Result<Response<v1::ProduceResponse>, Status> {
        pending().await
    }
    async fn produce_stream(
        &self,
        _: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        pending().await
    }
    async fn fetch(&self, _: Request<v1::FetchRequest>) -> Result<Response<v1::FetchResponse>, Status> {
        pending().await
    }
    async fn subscribe(
        &self,
        _: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        pending().await
    }
    async fn list_offsets(
        &self,
        _: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        pending().await
    }
    async fn init_producer(
        &self,
        _: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        pending().await
    }
}

async fn hang() -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let server = Server::builder().add_service(LogServiceServer::new(Hung));
    tokio::spawn(server.serve_with_incoming(highwater_peer::accepted(listener)));
    address
}

/// Three nodes, and a topic with a record in each partition. Only the first node sees the third one hang: its
/// calls to that node reach a service that never responds.
struct Scene {
    nodes: Vec<TestNode>,
    /// Partitions whose leader responds to the first node.
    within_reach: BTreeSet<u32>,
    hung: BTreeSet<u32>,
}

impl Scene {
    async fn begin() -> Self {
        Self::with_replicas(1).await
    }

    async fn with_replicas(replicas: u32) -> Self {
        let detours: Arc<Mutex<BTreeMap<String, SocketAddr>>> = Arc::default();
        let known = Arc::clone(&detours);
        let dial = move |endpoint: Endpoint| {
            let address = endpoint.uri().authority().map(ToString::to_string).unwrap_or_default();
            match known.lock().get(&address) {
                Some(detour) => {
                    Endpoint::from_shared(format!("http://{detour}")).expect("an address").connect_lazy()
                }
                None => endpoint.connect_lazy(),
            }
        };
        let replace = async move |parts: NodeEnvironment| NodeEnvironment { dial: Arc::new(dial), ..parts };
        let mut nodes = vec![TestNode::start_on(|config| config, replace).await];
        let seed = nodes[0].node.grpc_address().to_string();
        for id in 2..=3 {
            nodes.push(TestNode::join(id, &seed).await);
        }
        until_healthy(&nodes[1], 3).await;
        nodes[1].create_replicated("orders", 3, replicas, &[]).await;
        let (mut within_reach, mut hung) = (BTreeSet::new(), BTreeSet::new());
        let mut log = nodes[1].log().await;
        for partition in 0..3u32 {
            // Send these requests directly to the other nodes. If they went through the first node, it would
            // keep a working connection to the third one.
            let place = usize::try_from(partition).expect("small");
            let is_hung = leader(&nodes[1..], "orders", place).await == 3;
            if is_hung { &mut hung } else { &mut within_reach }.insert(partition);
            assert_eq!(append(&mut log, "orders", partition, b"news").await, 0);
        }
        assert!(!hung.is_empty() && within_reach.len() >= 2, "each node leads something");
        let hanging = hang().await;
        detours.lock().insert(nodes[2].node.peer_address().to_string(), hanging);
        Self { nodes, within_reach, hung }
    }

    async fn end(self) {
        for node in self.nodes {
            soon("it stops", node.stop()).await;
        }
    }
}

#[tokio::test]
async fn a_fetch_returns_the_records_of_the_leaders_that_answer() {
    let scene = Scene::begin().await;
    let request = v1::FetchRequest {
        partitions: (0..3).map(|partition| at("orders", partition, 0)).collect(),
        max_wait_ms: 100,
        ..v1::FetchRequest::default()
    };
    let mut log = scene.nodes[0].log().await;
    let fetched = timeout_without_stalls(BEFORE_A_CALL_TIMES_OUT, log.fetch(request))
        .await
        .expect("no other holds it up");
    for result in fetched.expect("answered").into_inner().results {
        let partition = result.partition;
        match data(result) {
            Ok(records) => {
                assert!(scene.within_reach.contains(&partition) && records.next_offset == 1, "{records:?}");
            }
            Err(code) => {
                assert!(scene.hung.contains(&partition), "{partition}: {code}");
                assert_eq!(code, "UNAVAILABLE");
            }
        }
    }
    scene.end().await;
}

#[tokio::test]
async fn a_subscription_starts_without_the_hung_leader_and_without_credit() {
    let scene = Scene::begin().await;
    let start = v1::SubscribeStart { topic: "orders".to_owned(), ..v1::SubscribeStart::default() };
    let (requests, receiver) = mpsc::channel(2);
    let message = Some(v1::subscribe_request::Message::Start(start));
    requests.send(v1::SubscribeRequest { message }).await.expect("open");
    let mut log = scene.nodes[0].log().await;
    let subscribed = soon("it begins", log.subscribe(ReceiverStream::new(receiver))).await;
    let mut pushes = subscribed.expect("subscribed").into_inner();
    let mut next = async || {
        let message = timeout_without_stalls(BEFORE_A_CALL_TIMES_OUT, pushes.message())
            .await
            .expect("no other holds it up");
        match message.expect("goes on").expect("a message").message.expect("always set") {
            v1::subscribe_response::Message::Push(push) => push,
            v1::subscribe_response::Message::Error(error) => panic!("{error:?}"),
        }
    };
    let mut started = BTreeSet::new();
    while started != scene.within_reach {
        let push = next().await;
        assert_eq!((push.charged_bytes, push.data.expect("where it starts").next_offset), (0, 0));
        assert!(started.insert(push.partition), "each starts once");
    }
    let credit = v1::SubscribeCredit { bytes: 1 << 20 };
    let message = Some(v1::subscribe_request::Message::Credit(credit));
    requests.send(v1::SubscribeRequest { message }).await.expect("open");
    let mut read = BTreeSet::new();
    while read != scene.within_reach {
        let push = next().await;
        assert_eq!(push.data.expect("records").next_offset, 1);
        assert!(read.insert(push.partition));
    }
    drop(requests);
    scene.end().await;
}

#[tokio::test]
async fn a_subscription_leaves_a_hung_leader_for_its_successor() {
    let scene = Scene::with_replicas(3).await;
    let start = v1::SubscribeStart { topic: "orders".to_owned(), credit_bytes: 1 << 20, ..Default::default() };
    let (requests, receiver) = mpsc::channel(1);
    let message = Some(v1::subscribe_request::Message::Start(start));
    requests.send(v1::SubscribeRequest { message }).await.expect("open");
    let mut log = scene.nodes[0].log().await;
    let mut pushes = log.subscribe(ReceiverStream::new(receiver)).await.expect("subscribed").into_inner();
    let mut read = async |mut partitions: BTreeSet<u32>| {
        while !partitions.is_empty() {
            let message = pushes.message().await.expect("goes on").expect("a message").message;
            let Some(v1::subscribe_response::Message::Push(push)) = message else { panic!("{message:?}") };
            assert!(push.charged_bytes == 0 || partitions.remove(&push.partition), "each record comes once");
        }
    };
    soon("the others are read", read(scene.within_reach.clone())).await;
    for &partition in &scene.hung {
        let topic = "orders".to_owned();
        let transfer = v1::TransferLeaderRequest { topic, partition, to_node_id: 2, ..Default::default() };
        scene.nodes[1].admin().await.transfer_leader(transfer).await.expect("moved");
    }
    timeout_without_stalls(BEFORE_A_CALL_TIMES_OUT, read(scene.hung.clone())).await.expect("it follows");
    scene.end().await;
}

/// Returns a group that the third node does not coordinate and will not take over.
async fn group_within_reach(scene: &Scene) -> String {
    let mut client = Groups::new(scene.nodes[1].connect().await);
    for number in 0.. {
        let group = format!("g{number}");
        let begun = v1::OffsetCommit { topic: "orders".to_owned(), ..Default::default() };
        let begin =
            v1::CommitOffsetsRequest { group: group.clone(), offsets: vec![begun], ..Default::default() };
        until_answered(&mut client, |mut client| {
            let begin = begin.clone();
            async move { client.commit_offsets(begin).await }
        })
        .await;
        until_groups_have_their_leaders(scene).await;
        let describe = v1::DescribeGroupRequest { group: group.clone(), include_lag: false };
        let described = until_answered(&mut client, |mut client| {
            let describe = describe.clone();
            async move { client.describe_group(describe).await }
        })
        .await;
        if described.coordinator_node_id != 3 {
            return group;
        }
    }
    unreachable!("some group is coordinated by another node")
}

/// Retries a call until the group's coordinator responds.
async fn until_answered<T, F>(client: &mut Groups, call: impl Fn(Groups) -> F) -> T
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    soon("a coordinator answers", async {
        loop {
            match call(client.clone()).await {
                Ok(answer) => return answer.into_inner(),
                Err(status) => assert_eq!(status.code(), Code::Unavailable, "{status}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Waits until every group has its final coordinator. Before that, a group can still move, for example to the
/// third node.
async fn until_groups_have_their_leaders(scene: &Scene) {
    eventually("the shards have their preferred leaders", async || {
        !describe(&scene.nodes[1], "__groups")
            .await
            .partitions
            .iter()
            .any(|shard| shard.leader_node_id != shard.replica_node_ids.first().copied())
    })
    .await;
}

#[tokio::test]
async fn a_member_reads_from_the_leaders_that_answer() {
    let scene = Scene::begin().await;
    let (group, topics) = (group_within_reach(&scene).await, vec!["orders".to_owned()]);
    let mut request = v1::PollRequest { group, topics, wait_ms: Some(100), ..Default::default() };
    let (mut client, mut read) = (RecordServiceClient::new(scene.nodes[0].connect().await), BTreeSet::new());
    let all = async {
        while read != scene.within_reach {
            let page = client.poll(request.clone()).await.expect("a page").into_inner();
            read.extend(page.records.iter().map(|record| record.partition));
            request.token = page.token;
        }
    };
    timeout_without_stalls(BEFORE_A_CALL_TIMES_OUT, all).await.expect("no other holds it up");
    scene.end().await;
}
