//! Tests clients that hold a connection open without using it: their process hangs, or they have not sent
//! anything yet.

use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use highwater_client::{Client, ProducerConfig, ProducerRecord};
use highwater_harness::{soon, timeout_without_stalls};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_server::NodeConfig;
use highwater_types::limits;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

use crate::support::clusters::leader;
use crate::support::work_queues::{self, Taker};
use crate::support::{TestNode, batch, data, fetch, http_get, produce, three_nodes_with};

/// Opens a connection and makes one call. The client then hangs until the returned sender is dropped.
async fn hung_connection(node: &TestNode) -> mpsc::Sender<()> {
    let address = format!("http://{}", node.node.grpc_address());
    let (goes_on, stands_still) = mpsc::channel();
    let (answered, is_answered) = oneshot::channel();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let client = runtime.block_on(async {
            let mut client = AdminServiceClient::connect(address).await.expect("it listens");
            client.list_topics(v1::ListTopicsRequest::default()).await.expect("answered");
            client
        });
        answered.send(()).expect("it is waited for");
        // Block this thread, so that nothing reads from the connection.
        let _ = stands_still.recv();
        drop(client);
    });
    soon("the call is answered", is_answered).await.expect("no panic");
    goes_on
}

#[tokio::test]
async fn a_hung_client_does_not_delay_the_handover_of_partitions_at_shutdown() {
    // The test ends long before this deadline.
    let patient = |config| NodeConfig { shutdown_deadline: Duration::from_secs(60 * 60), ..config };
    let mut nodes = three_nodes_with(patient).await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let leads = leader(&nodes, "orders", 0).await;
    let place = nodes.iter().position(|node| node.node.id().0 == leads).expect("one of them");
    let leader = nodes.swap_remove(place);
    let client = hung_connection(&leader).await;
    let stops = tokio::spawn(leader.stop());
    let producer = Client::connect([nodes[0].node.grpc_address().to_string()]).expect("an address");
    let producer = producer.producer(ProducerConfig::default()).expect("a producer");
    let sent = producer.send("orders", ProducerRecord::value("first")).await.expect("buffered");
    soon("another node takes it", sent.wait()).await.expect("acknowledged");
    assert!(!stops.is_finished(), "the client held nothing up");
    drop(client);
    soon("the node stops", stops).await.expect("in good order");
}

#[tokio::test]
async fn a_connection_on_which_nothing_was_sent_does_not_delay_a_shutdown() {
    let free = Some(SocketAddr::from(([127, 0, 0, 1], 0)));
    // The test ends long before this deadline.
    let shutdown_deadline = Duration::from_secs(60 * 60);
    for listener in ["grpc", "http", "kafka", "amqp"] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let change = |config| NodeConfig { kafka: free, amqp: free, shutdown_deadline, ..config };
        let TestNode { node, directory } = TestNode::start_in(directory, change).await;
        let port = match listener {
            "grpc" => Some(node.grpc_address()),
            "http" => Some(node.http_address()),
            "kafka" => node.kafka_address(),
            _ => node.amqp_address(),
        };
        let silent = TcpStream::connect(port.expect("it is served")).await.expect("it listens");
        let accepted = format!("highwater_connections{{listener=\"{listener}\"}} ");
        soon("the connection is accepted", async {
            loop {
                let (_, metrics) = http_get(node.http_address(), "/metrics").await;
                let open = metrics.lines().find_map(|line| line.strip_prefix(&accepted)).expect("a metric");
                // The request for the metrics has a connection, too.
                if open.parse::<u64>().expect("a number") > u64::from(listener == "http") {
                    break;
                }
            }
        })
        .await;
        let what = format!("the node stops while a client is connected to {listener}");
        soon(&what, node.shutdown()).await.expect("in good order");
        drop((silent, directory));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_consumers_that_exhaust_the_memory_for_responses_are_evicted_for_a_healthy_one() {
    // Long before the frozen clients reach their ordinary deadline.
    let patience = Duration::from_millis(limits::SEND_DEADLINE_MS / 2);
    for format in [v1::RecordFormat::Batches, v1::RecordFormat::Records] {
        let small = |config| NodeConfig { memory_bytes_max: Some(128 << 20), ..config };
        let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), small).await;
        node.create("orders", 1, &[]).await;
        let mut log = node.log().await;
        for _ in 0..20 {
            log.produce(produce("orders", 0, batch(1, 900_000).into_bytes())).await.expect("appended");
        }
        let request = v1::FetchRequest { max_bytes: 50 << 20, format: format.into(), ..fetch("orders", 0, 0) };
        let mut frozen = JoinSet::new();
        for _ in 0..40 {
            let endpoint =
                Endpoint::from_shared(format!("http://{}", node.node.grpc_address())).expect("an address");
            // Without a window, the node can send no byte of the response.
            let channel = endpoint.initial_stream_window_size(0).connect().await.expect("it listens");
            let request = request.clone();
            frozen.spawn(async move { LogServiceClient::new(channel).fetch(request).await.is_err() });
        }
        let first =
            timeout_without_stalls(patience, frozen.join_next()).await.expect("a frozen client is evicted");
        assert!(first.expect("there are some").expect("no panic"));
        assert!(node.node.broker().partitions().outbound().shortage().is_recent());
        let answer =
            timeout_without_stalls(patience, log.fetch(request)).await.expect("in time").expect("answered");
        assert!(data(answer.into_inner().results.remove(0)).expect("records").next_offset > 0);
    }
}

#[tokio::test]
async fn a_worker_that_is_too_busy_to_answer_pings_finishes_its_message() {
    let node = TestNode::start().await;
    let mut queues = work_queues::queues(&node).await;
    work_queues::create(&mut queues, "tasks", "").await;
    work_queues::put(&mut queues, "tasks", &["long"]).await;
    let address = format!("http://{}", node.node.grpc_address());
    let worker = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let mut queues = QueueServiceClient::connect(address).await.expect("it listens");
            let mut taker = Taker::start(&mut queues, "tasks", 1).await;
            let message = taker.next().await;
            // Blocks the connection too, for longer than a vanished machine keeps its messages.
            thread::sleep(Duration::from_secs(17));
            taker.finish(&message).await;
        });
    });
    soon("the outcome is stored", worker).await.expect("the worker stays connected");
}
