//! Tests that a node exports the calls it handles as OpenTelemetry spans and logs slow calls.

use std::net::SocketAddr;
use std::path::Path;

use highwater_harness::{Process, TestNode, soon};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use tokio::sync::mpsc;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use crate::support::node::{BINARY, Node};

/// A trace collector that forwards the requests it receives.
struct Collector(mpsc::UnboundedSender<ExportTraceServiceRequest>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.send(request.into_inner()).expect("the test goes on");
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

async fn collector() -> (SocketAddr, mpsc::UnboundedReceiver<ExportTraceServiceRequest>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let (sender, received) = mpsc::unbounded_channel();
    let server = tonic::transport::Server::builder().add_service(TraceServiceServer::new(Collector(sender)));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    (address, received)
}

/// Prepares a node on free ports. It stops when its stdin is closed.
fn serve(data: &Path) -> TestNode {
    TestNode::serve(BINARY)
        // Do not inherit any settings from the test environment.
        .without_variables(std::env::vars_os().map(|(name, _)| name))
        .args(["--node-id=1", "--cluster-first-voters=1@127.0.0.1:7400", "--stop-with-input"])
        .listen(&["grpc", "peer", "http"], "127.0.0.1:0")
        .option("--data-dir", data)
}

/// Starts a node that sends its traces to the collector.
fn traced_node(data: &Path, collector: SocketAddr) -> Node {
    let mut node = serve(data).option("--telemetry-otlp-endpoint", collector.to_string());
    // With this delay, spans are sent only when the node stops.
    node.set_environment("OTEL_BSP_SCHEDULE_DELAY", "3600000");
    Node::run_by(node)
}

/// Returns the first entry of a node's log that has `value` in `field`. Every complete line must be JSON.
fn logged(node: &Process, field: &str, value: &str) -> Option<serde_json::Value> {
    let parse = |line: &str| {
        serde_json::from_str::<serde_json::Value>(line).unwrap_or_else(|error| panic!("{line}: {error}"))
    };
    let entries: Vec<serde_json::Value> =
        node.stderr().split_inclusive('\n').filter(|line| line.ends_with('\n')).map(parse).collect();
    entries.into_iter().find(|entry| entry[field] == value)
}

fn text<'a>(attributes: &'a [KeyValue], key: &str) -> Option<&'a str> {
    let found = attributes.iter().find(|attribute| attribute.key == key)?;
    match &found.value {
        Some(AnyValue { value: Some(Value::StringValue(text)) }) => Some(text),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_are_spans_of_the_callers_trace_and_are_exported_before_the_node_stops() {
    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
    const PARENT: &str = "b7ad6b7169203331";
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (collector, mut received) = collector().await;
    let mut node = traced_node(&folder.path().join("data"), collector);

    let mut admin =
        AdminServiceClient::connect(format!("http://{}", node.address)).await.expect("the node serves");
    let mut request =
        Request::new(v1::DeleteTopicRequest { topic: "nowhere".to_owned(), ..Default::default() });
    let parent = format!("00-{TRACE}-{PARENT}-01").parse().expect("a header");
    request.metadata_mut().insert("traceparent", parent);
    let refused = admin.delete_topic(request).await.expect_err("there is no such topic");
    assert_eq!(refused.metadata().get("highwater-request-id").expect("the call's id"), TRACE);
    node.process.close_input();

    let sent = async {
        loop {
            let export = received.recv().await.expect("the collector goes on");
            for resource in export.resource_spans {
                let attributes = resource.resource.expect("who sends").attributes;
                assert_eq!(text(&attributes, "service.name"), Some("highwater"));
                assert_eq!(text(&attributes, "service.instance.id"), Some("1"));
                let mut spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
                if let Some(span) = spans.find(|span| hex(&span.trace_id) == TRACE) {
                    return span;
                }
            }
        }
    };
    let span: Span = soon("the span is sent", sent).await;
    assert_eq!(span.name, "highwater.v1.AdminService/DeleteTopic");
    assert_eq!((span.kind(), hex(&span.parent_span_id).as_str()), (SpanKind::Server, PARENT));
    assert_eq!(text(&span.attributes, "topic"), Some("nowhere"));
    assert_eq!(text(&span.attributes, "code"), Some("UNKNOWN_TOPIC_OR_PARTITION"));
    assert!(node.process.wait_until_ended().expect("the node stops").success());
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_calls_are_logged_with_the_callers_request_id() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // With this threshold, every call counts as slow.
    let mut node =
        serve(&folder.path().join("data")).args(["--log-format=json", "--log-slow-calls=1ns"]).spawned();
    let running = node.wait_for("it runs", |node| logged(node, "message", "the node is running"));
    let running = running.expect("it says where it listens");
    let address = running["grpc"].as_str().expect("an address").to_owned();

    let mut admin = AdminServiceClient::connect(format!("http://{address}")).await.expect("the node serves");
    let mut request = Request::new(v1::CreateTopicRequest { name: "orders".to_owned(), ..Default::default() });
    request.metadata_mut().insert("highwater-request-id", "checkout 17".parse().expect("a header"));
    admin.create_topic(request).await.expect("created");
    let call = |node: &Process| logged(node, "request_id", "checkout 17");
    let told = node.wait_for("it logs the call", call).expect("the call is in the log");
    assert_eq!((told["level"].as_str(), told["method"].as_str()), (Some("WARN"), Some("CreateTopic")));
    assert_eq!((told["topic"].as_str(), told["code"].as_str()), (Some("orders"), Some("OK")));
    assert!(told["peer"].as_str().is_some_and(|peer| peer.starts_with("127.0.0.1:")), "{told}");
    node.close_input();
    assert!(node.wait_until_ended().expect("it ends").success());
    assert!(call(&node).is_some(), "the log is JSON to its end");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
