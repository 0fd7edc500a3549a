//! Tests the setting `standalone`. Other loopback addresses stand for those of a container.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use highwater_client::Client;
use highwater_harness::{Folder, TestNode, program, run_to_end};

use crate::support::node::{BINARY, Node, stderr};

const LISTENERS: [&str; 6] = ["grpc", "http", "kafka", "kafka-external", "amqp", "management"];

fn port(address: &str) -> &str {
    address.rsplit(':').next().expect("host:port")
}

/// Returns the host and the port of the first broker in the response to `Metadata` version 0.
fn broker_told_by(address: &str) -> (String, u32) {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.write_all(&[0, 0, 0, 14, 0, 3, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0]).expect("sent");
    // Size, correlation id, number of brokers, id, and length of the host.
    let mut head = [0; 18];
    stream.read_exact(&mut head).expect("a response");
    let (mut host, mut port) = (vec![0; head[17].into()], [0; 4]);
    stream.read_exact(&mut host).and_then(|()| stream.read_exact(&mut port)).expect("a broker");
    (String::from_utf8(host).expect("text"), u32::from_be_bytes(port))
}

fn http_status(address: &str, host: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).expect("it listens"), String::new());
    write!(stream, "GET /v1/topics HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").expect("sent");
    stream.read_to_string(&mut response).expect("a response");
    response[9..12].to_owned()
}

#[tokio::test]
async fn each_client_is_told_an_address_that_it_can_reach() {
    let folder = Folder::new();
    let mut serve = TestNode::serve(BINARY).listen(&["peer"], "127.0.0.1:0").listen(&LISTENERS, "[::]:0");
    serve.set_environment("HIGHWATER_STANDALONE", "true");
    serve.set_environment("HIGHWATER_DATA_DIR", folder.path().join("data"));
    let mut node = Node::run_by(serve);
    let warning = node
        .process
        .wait_for("it warns", |process| process.stderr().contains("nobody has to log in").then_some(()));
    warning.expect("it says that it has no logins");
    node.address = format!("127.0.0.9:{}", port(&node.address));
    node.stdout(&["topic", "create", "first"]);

    let described = Client::connect([&node.address]).expect("an address").admin().describe_cluster().await;
    assert_eq!(
        described.expect("described").external_addresses.into_values().collect::<Vec<_>>(),
        [node.address.clone()]
    );
    assert_eq!(broker_told_by(&format!("127.0.0.7:{}", port(&node.kafka))).0, "127.0.0.7");
    let http = format!("127.0.0.1:{}", port(&node.http));
    assert_eq!([http_status(&http, "broker:7402"), http_status(&http, "evil.example")], ["200", "403"]);

    let status: serde_json::Value =
        serde_json::from_str(&node.stdout(&["cluster", "status", "--output", "json"])).unwrap();
    let external =
        format!("127.0.0.1:{}", port(status["nodes"][0]["kafka_external_address"].as_str().unwrap()));
    assert!(stderr(&node.run(&["node", "advertise", "--kafka-external", "32768"])).contains("HOST:PORT"));
    node.stdout(&["node", "advertise", "--kafka-external", "localhost:32768"]);
    assert_eq!(broker_told_by(&external), ("localhost".to_owned(), 32768));
}

#[test]
fn a_bare_start_names_the_variable_and_seeds_are_refused() {
    let said = |arguments: &[&str]| {
        stderr(&run_to_end(program(BINARY).arg("serve").args(arguments)).expect("it ends"))
    };
    assert!(said(&[]).contains("HIGHWATER_STANDALONE=true"));
    let seeded = said(&["--check", "--standalone", "--data-dir", "data", "--cluster-seeds", "127.0.0.1:1"]);
    assert!(seeded.contains("a standalone node is a cluster by itself"), "{seeded}");
}
