//! Tests reflection and health checks for gRPC tools, and the messages logged after a power loss.

use std::fs;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream;
use highwater_harness::soon;
use highwater_server::NodeConfig;
use tonic::{Code, Streaming};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{FileDescriptorResponse, ServerReflectionRequest};
use tonic_reflection::pb::v1alpha;

use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{TestNode, append};

const SERVICES: [&str; 2] = ["highwater.v1.LogService", "highwater.v1.AdminService"];

#[tokio::test]
async fn reflection_supports_v1alpha() {
    let node = TestNode::start().await;
    let mut client = v1alpha::server_reflection_client::ServerReflectionClient::new(node.connect().await);
    let question = v1alpha::server_reflection_request::MessageRequest::ListServices(String::new());
    let request = v1alpha::ServerReflectionRequest { message_request: Some(question), ..Default::default() };
    let answers = client.server_reflection_info(stream::iter([request])).await.expect("it is there");
    let answer = answers.into_inner().message().await.expect("answered").expect("one").message_response;
    let Some(v1alpha::server_reflection_response::MessageResponse::ListServicesResponse(listed)) = answer
    else {
        panic!("{answer:?}")
    };
    for service in SERVICES {
        assert!(listed.service.iter().any(|known| known.name == service), "{service} in {listed:?}");
    }
}

async fn reflect(node: &TestNode, question: MessageRequest) -> MessageResponse {
    let mut client = ServerReflectionClient::new(node.connect().await);
    let request = ServerReflectionRequest { message_request: Some(question), ..Default::default() };
    let answers = client.server_reflection_info(stream::iter([request])).await.expect("reflection is on");
    let answer = answers.into_inner().message().await.expect("answered").expect("one");
    answer.message_response.expect("always set")
}

#[tokio::test]
async fn reflection_lists_the_services_and_resolves_their_files() {
    let node = TestNode::start().await;
    let listed = reflect(&node, MessageRequest::ListServices(String::new())).await;
    let MessageResponse::ListServicesResponse(listed) = listed else { panic!("{listed:?}") };
    let names: Vec<_> = listed.service.iter().map(|service| service.name.as_str()).collect();
    for service in SERVICES.into_iter().chain(["grpc.health.v1.Health"]) {
        assert!(names.contains(&service), "{service} in {names:?}");
        let file = reflect(&node, MessageRequest::FileContainingSymbol(service.to_owned())).await;
        let MessageResponse::FileDescriptorResponse(FileDescriptorResponse { file_descriptor_proto }) = file
        else {
            panic!("{file:?}")
        };
        assert!(!file_descriptor_proto.is_empty());
    }
    let file = reflect(&node, MessageRequest::FileByFilename("highwater/v1/records.proto".to_owned())).await;
    assert!(matches!(file, MessageResponse::FileDescriptorResponse(_)), "{file:?}");
}

#[tokio::test]
async fn health_watchers_learn_of_a_shutdown_and_do_not_delay_it() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let patient = |config| NodeConfig { shutdown_deadline: Duration::from_secs(60 * 60), ..config };
    let node = TestNode::start_in(directory, patient).await;
    let mut reflection = ServerReflectionClient::new(node.connect().await);
    let silent = stream::pending::<ServerReflectionRequest>();
    let mut silent = reflection.server_reflection_info(silent).await.expect("reflection is on").into_inner();
    let mut health = HealthClient::new(node.connect().await);
    let mut watches = Vec::new();
    for service in SERVICES.into_iter().chain([""]) {
        let request = HealthCheckRequest { service: service.to_owned() };
        let answer = health.check(request.clone()).await.expect("known").into_inner();
        assert_eq!(answer.status(), ServingStatus::Serving, "{service}");
        let mut watch = health.watch(request).await.expect("known").into_inner();
        let first = watch.message().await.expect("open").expect("the state now");
        assert_eq!(first.status(), ServingStatus::Serving, "{service}");
        watches.push(watch);
    }
    let stopping = tokio::spawn(node.stop());
    for mut watch in watches {
        let next = soon("the news", watch.message()).await.expect("open").expect("a change");
        assert_eq!(next.status(), ServingStatus::NotServing);
        let end = soon("the end", watch.message()).await.expect_err("the node stops");
        assert_eq!(end.code(), Code::Unavailable, "{end:?}");
    }
    let end = soon("the end", silent.message()).await;
    assert!(!matches!(end, Ok(Some(_))), "{end:?}");
    soon("the stop", stopping).await.expect("a clean shutdown");
}

#[tokio::test]
async fn reflection_knows_the_details_of_errors() {
    let node = TestNode::start().await;
    for symbol in ["google.rpc.ErrorInfo", "google.rpc.Status", "google.protobuf.Any"] {
        let file = reflect(&node, MessageRequest::FileContainingSymbol(symbol.to_owned())).await;
        assert!(matches!(file, MessageResponse::FileDescriptorResponse(_)), "{symbol}: {file:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn data_services_are_unhealthy_without_a_majority_but_not_during_an_election() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    let mut health = HealthClient::new(nodes[2].channel());
    let request = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let mut watches = Vec::new();
    for name in ["Log", "Group", "Queue", "Transaction", "Record", "Work"] {
        let watch = health.watch(request(&format!("highwater.v1.{name}Service"))).await;
        watches.push(watch.expect("known").into_inner());
    }
    all_report(&mut watches, ServingStatus::Serving).await;

    // The first node has led the metadata since it founded the cluster.
    nodes.remove(0).stop().await;
    let change = tokio::time::timeout(Duration::from_secs(4), watches[0].message()).await;
    assert!(change.is_err(), "{change:?}");

    nodes.remove(0).stop().await;
    all_report(&mut watches, ServingStatus::NotServing).await;
    for service in ["", "highwater.v1.AdminService"] {
        let answer = health.check(request(service)).await.expect("known").into_inner();
        assert_eq!(answer.status(), ServingStatus::Serving, "{service}");
    }

    let _second = cluster.start_node(2).await;
    all_report(&mut watches, ServingStatus::Serving).await;
}

async fn all_report(watches: &mut [Streaming<HealthCheckResponse>], expected: ServingStatus) {
    for watch in watches {
        let next = soon("the news", watch.message()).await.expect("open").expect("a status");
        assert_eq!(next.status(), expected);
    }
}

#[tokio::test]
async fn health_checks_accept_only_small_requests() {
    let node = TestNode::start().await;
    let request = HealthCheckRequest { service: "x".repeat(2 << 10) };
    let refused = HealthClient::new(node.connect().await).check(request).await.expect_err("too large");
    assert_eq!(refused.code(), Code::OutOfRange, "{refused:?}");
}

/// Collects the log messages from this thread.
#[derive(Clone, Default)]
struct Logged(Arc<Mutex<Vec<u8>>>);

impl io::Write for Logged {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("not poisoned").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn after_a_power_cut_topics_with_memory_durability_are_logged() {
    let node = TestNode::start().await;
    node.create("risky", 2, &[("durability", "memory")]).await;
    node.create("safe", 1, &[]).await;
    let mut log = node.log().await;
    for _ in 0..3 {
        append(&mut log, "risky", 1, b"data").await;
        append(&mut log, "safe", 0, b"data").await;
    }
    let wreck = node.wreck();
    // Without the boot record, the node must assume a power loss.
    fs::remove_file(wreck.path().join("data/boot")).expect("removed");
    let logged = Logged::default();
    let writer = logged.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).with_ansi(false).finish();
    let guard = tracing::subscriber::set_default(subscriber);
    let survivor = TestNode::start_in(wreck, |config| config).await;
    let text = || String::from_utf8(logged.0.lock().expect("not poisoned").clone()).expect("text");
    let warnings: Vec<_> =
        text().lines().filter(|line| line.contains("may be gone")).map(str::to_owned).collect();
    assert_eq!(warnings.len(), 1, "{}", text());
    assert!(warnings[0].contains("WARN") && warnings[0].contains("'risky'"), "{warnings:?}");
    assert!(warnings[0].contains("offset 0 (partition 0), offset 3 (partition 1)"), "{warnings:?}");
    let directory = survivor.stop().await;
    let before = text().len();
    let _node = TestNode::start_in(directory, |config| config).await;
    assert!(!text()[before..].contains("may be gone"), "a clean stop loses nothing");
    drop(guard);
}
