//! Tests that Kafka's own client logs in, with the file that `highwater user create` writes, with a certificate and with a
//! token, and that Kafka's console share consumer reads a queue. Kafka's programs run in Java, so the tests are skipped on
//! machines without Java or Kafka's jars.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use highwater_harness::{TestNode, kafka_jars, require, wait_for};

use crate::support::node::{BINARY, Node, stderr};
use crate::support::secure_cluster::SecureCluster;

/// The program sends a single record, so fully optimizing its code would cost more than it saves.
const JVM_OPTIONS: [&str; 3] = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

const ISSUER: &str = "https://login.example.com";
/// Public key of an identity provider, as a JSON Web Key Set.
const KEYS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"OaXQq-rdEakzwcwlhQmWh3a-JhDJ6uxaUgZ3IXPD3Lg"}]}"#;
/// Token of this provider for the user "porter" and the audience "highwater", valid until 2050. The private key no longer
/// exists.
const TOKEN: &str = concat!(
    "eyJhbGciOiJFZERTQSJ9.",
    "eyJpc3MiOiJodHRwczovL2xvZ2luLmV4YW1wbGUuY29tIiwiYXVkIjoiaGlnaHdhdGVyIiwic3ViIjoicG9ydGVyIiwiaWF0IjoxNzY3MjI1NjAwLCJl",
    "eHAiOjI1MjQ2MDgwMDB9.",
    "CASwfz_mbSATVnrvko6cGhzx58H1kZlY71vbHSs4czFRIvAFuxfu6hSTkY7M_r4J7eY_xrqrU3Bc-j54xXdwAA",
);

/// Returns a command that runs a class of Kafka. The class and its arguments still have to be added.
fn java(jars: &Path) -> Command {
    let mut java = Command::new("java");
    java.args(JVM_OPTIONS).arg("-cp").arg(jars.join("*"));
    java.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    java
}

/// Returns the arguments of a program that sends one record and prints the outcome.
fn send_to<'a>(topic: &'a str, servers: &'a str, login: &'a str) -> [&'a str; 9] {
    [
        "org.apache.kafka.tools.VerifiableProducer",
        "--bootstrap-server",
        servers,
        "--topic",
        topic,
        "--max-messages",
        "1",
        "--command-config",
        login,
    ]
}

/// Returns a PEM text from a profile as the value of a property. A backslash at the end of a line continues the value.
fn pem(profile: &str, name: &str) -> String {
    let (_, text) = profile.split_once(&format!("{name} = '''\n")).expect("the profile contains it");
    let (text, _) = text.split_once("'''").expect("it ends");
    text.trim_end().replace('\n', "\\n\\\n  ")
}

#[test]
fn kafkas_client_logs_in_with_each_mechanism_and_is_told_which_topic_it_may_not_write() {
    let jars = require!(kafka_jars());
    let cluster = SecureCluster::start(1);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    for topic in ["orders", "salaries"] {
        cluster.admin(&["topic", "create", topic]);
    }
    let create = ["user", "create", "porter", "--write", "orders", "--format", "kafka"];
    cluster.admin(&[&create[..], &["--out", "client.properties"]].concat());
    let folder = cluster.folder.path();
    let login = fs::read_to_string(folder.join("client.properties")).expect("written");
    let servers = login.lines().find_map(|line| line.strip_prefix("bootstrap.servers=")).expect("addresses");
    assert!(login.contains("sasl.mechanism=SCRAM-SHA-256\n") && login.contains(SCRAM), "{login}");

    // Each program sends one record and prints the outcome.
    let programs = [
        ("SCRAM-SHA-256", SCRAM, "orders"),
        ("SCRAM-SHA-512", SCRAM, "orders"),
        ("PLAIN", PLAIN, "orders"),
        ("SCRAM-SHA-512", SCRAM, "salaries"),
    ];
    let programs = programs.map(|(mechanism, module, topic)| {
        let file = folder.join(format!("{mechanism}-{topic}.properties"));
        let login = login.replace("SCRAM-SHA-256", mechanism).replace(SCRAM, module);
        fs::write(&file, login).expect("written");
        let mut java = java(&jars);
        java.args(send_to(topic, servers, file.to_str().expect("UTF-8")));
        (mechanism, topic, java.spawn().expect("java runs"))
    });
    for (mechanism, topic, program) in programs {
        let output = program.wait_with_output().expect("java ends");
        let events = String::from_utf8_lossy(&output.stdout);
        let expected = match topic {
            "orders" => "producer_send_success",
            _ => "Not authorized to access topics: [salaries]",
        };
        assert!(events.contains(expected), "{mechanism}, {topic}: {events}\n{}", stderr(&output));
    }
    let sent = cluster.admin(&["consume", "orders", "--from", "earliest", "--until-end"]);
    assert_eq!(sent.lines().count(), 3, "{sent}");
}

#[test]
fn kafkas_tools_log_in_with_a_certificate_and_kafkas_client_with_a_token() {
    let jars = require!(kafka_jars());
    let mut cluster = SecureCluster::prepare(1);
    let folder = cluster.folder.path().to_owned();
    let write = |name: &str, text: &str| {
        let path = folder.join(name);
        fs::write(&path, text).expect("written");
        path.to_str().expect("UTF-8").to_owned()
    };
    let keys = write("keys.json", KEYS);
    let node = cluster.file("node-1.toml");
    let configuration = fs::read_to_string(&node).expect("readable");
    let provider = format!("\n[oidc]\nissuer = \"{ISSUER}\"\naudience = \"highwater\"\nkeys = \"{keys}\"\n");
    fs::write(&node, configuration + &provider).expect("written");
    cluster.run_node(1, &node);
    cluster.admin(&["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    cluster.admin(&["topic", "create", "orders"]);

    // The administrator's certificate gives the user "porter" a right.
    let servers = format!("{}:9092", cluster.host(1));
    let profile = fs::read_to_string(cluster.file("admin.toml")).expect("readable");
    let trust = format!("ssl.truststore.type=PEM\nssl.truststore.certificates={}\n", pem(&profile, "ca"));
    let (certificate, key) = (pem(&profile, "certificate"), pem(&profile, "key"));
    let identity = format!("ssl.keystore.certificate.chain={certificate}\nssl.keystore.key={key}\n");
    let admin = format!("security.protocol=SSL\n{trust}ssl.keystore.type=PEM\n{identity}");
    let admin = write("admin.properties", &admin);
    let mut acls = java(&jars);
    acls.args([
        "org.apache.kafka.tools.AclCommand",
        "--bootstrap-server",
        &servers,
        "--command-config",
        &admin,
    ]);
    acls.args(["--add", "--allow-principal", "User:porter", "--operation", "Write", "--topic", "orders"]);
    let output = acls.output().expect("java runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}\n{}", stderr(&output));
    let rules = cluster.admin(&["acl", "list"]);
    assert!(rules.contains("porter") && rules.contains("topic orders"), "{rules}\n{printed}");

    let token = format!("file://{}", write("token", TOKEN));
    let package = "org.apache.kafka.common.security.oauthbearer";
    let login = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n{trust}\
         sasl.jaas.config={package}.OAuthBearerLoginModule required;\n\
         sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler\n\
         sasl.oauthbearer.token.endpoint.url={token}\n"
    );
    let login = write("token.properties", &login);
    let mut producer = java(&jars);
    // By default, Kafka's client reads no token from a file.
    producer.arg(format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={token}"));
    let path = token.trim_start_matches("file://");
    producer.arg(format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.files={path}"));
    let output = producer.args(send_to("orders", &servers, &login)).output().expect("java runs");
    let events = String::from_utf8_lossy(&output.stdout);
    assert!(events.contains("producer_send_success"), "{events}\n{}", stderr(&output));
}

#[test]
fn kafkas_console_share_consumer_takes_the_messages_of_a_queue() {
    let jars = require!(kafka_jars());
    let folder = tempfile::tempdir().expect("a temporary folder");
    let node =
        Node::run_by(TestNode::dev(BINARY).option("--port", "0").option("--data", folder.path().join("data")));
    node.stdout(&["queue", "create", "jobs"]);
    node.stdout(&["queue", "put", "jobs", "first", "second"]);
    let mut consumer = java(&jars);
    consumer.args(["org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--bootstrap-server", &node.kafka]);
    consumer.args(["--topic", "jobs", "--group", "jobs", "--max-messages", "2", "--timeout-ms", "60000"]);
    let output = consumer.output().expect("java runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "first\nsecond\n", "{}", stderr(&output));
    wait_for("the consumer has acknowledged both messages", || {
        let listed = node.stdout(&["queue", "list", "--output", "json"]);
        let queues: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
        queues[0]["waiting"] == 0 && queues[0]["held"] == 0
    });
}
