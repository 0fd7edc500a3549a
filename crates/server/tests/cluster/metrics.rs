//! Tests the values on `/metrics`. Also checks that the documentation, the dashboard and the alerts use only
//! metrics that a node exposes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_client::{Client, NewQueue, ProducerRecord, TransactionConfig};
use highwater_harness::{eventually, eventually_some, soon};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::rabbit_mq_service_client::RabbitMqServiceClient;
use highwater_server::NodeConfig;

use crate::support::kafka_client::KafkaClient;
use crate::support::secure_node::SecureNode;
use crate::support::simulated::{Simulated, live, seeded};
use crate::support::{TestNode, append, batch, fetch, produce, promql, with_kafka};

/// Labels that Prometheus adds to every series.
const PROMETHEUS_OWN: [&str; 5] = ["instance", "job", "namespace", "cluster", "cluster_id"];

/// A response from `/metrics`, parsed as Prometheus would parse it.
struct Page {
    /// Type and help text of each metric, by name.
    families: BTreeMap<String, (String, String)>,
    /// Name, labels and value of each series.
    series: Vec<(String, BTreeMap<String, String>, f64)>,
}

impl Page {
    async fn of(node: &TestNode) -> Self {
        Self::parse(node.http("/metrics").await)
    }

    fn parse((status, text): (u16, String)) -> Self {
        assert_eq!(status, 200, "{text}");
        let mut page = Self { families: BTreeMap::new(), series: Vec::new() };
        for line in text.lines() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                let (name, meaning) = help.split_once(' ').expect("a meaning");
                let before = page.families.insert(name.to_owned(), (String::new(), meaning.to_owned()));
                assert!(before.is_none(), "{name} is there twice");
            } else if let Some(kind) = line.strip_prefix("# TYPE ") {
                let (name, kind) = kind.split_once(' ').expect("a type");
                page.families.get_mut(name).expect("its meaning comes first").0 = kind.to_owned();
            } else {
                page.series.push(series(line));
            }
        }
        page
    }

    /// Returns the sum of all series with this name and these labels.
    fn sum(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let has = |of: &BTreeMap<String, String>| {
            labels.iter().all(|(label, value)| of.get(*label).is_some_and(|found| found == value))
        };
        self.series.iter().filter(|(found, of, _)| found == name && has(of)).map(|(_, _, value)| value).sum()
    }
}

fn series(line: &str) -> (String, BTreeMap<String, String>, f64) {
    let (series, value) = line.rsplit_once(' ').expect("a value");
    let (name, labels) = series.split_once('{').unwrap_or((series, ""));
    let labels = labels.trim_end_matches('}').split("\",").filter(|label| !label.is_empty()).map(|label| {
        let (label, value) = label.split_once("=\"").expect("a label");
        (label.to_owned(), value.trim_end_matches('"').to_owned())
    });
    (name.to_owned(), labels.collect(), value.parse().expect("a number"))
}

fn deploy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name)
}

fn read(name: &str) -> String {
    std::fs::read_to_string(deploy(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Starts a node and gives every metric a value: produces records, lets a group lag, and causes a failed call
/// and a failed batch.
async fn busy_node() -> TestNode {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    let mut log = node.log().await;
    for _ in 0..3 {
        append(&mut log, "orders", 0, b"order").await;
    }
    log.fetch(fetch("orders", 0, 1)).await.expect("there are records");
    log.fetch(fetch("orders", 0, 99)).await.expect("the error is the partition's");
    log.produce(produce("nowhere", 0, batch(1, 1).into_bytes())).await.expect_err("there is no such topic");
    let mut groups = GroupServiceClient::new(node.connect().await);
    let commit = v1::CommitOffsetsRequest {
        group: "billing".to_owned(),
        offsets: vec![v1::OffsetCommit {
            topic: "orders".to_owned(),
            partition: 0,
            offset: 1,
            ..Default::default()
        }],
        ..Default::default()
    };
    eventually("the group has a coordinator", async || groups.commit_offsets(commit.clone()).await.is_ok())
        .await;
    let client = Client::connect([node.node.grpc_address().to_string()]).expect("an address");
    client.admin().create_queue(NewQueue::new("jobs")).await.expect("created");
    until_measured(&node, "jobs", [0, 0, 0]).await;
    let host = v1::SetDefinitionRequest { kind: "vhosts".into(), definition: r#"{"name": "shop"}"#.into() };
    RabbitMqServiceClient::new(node.connect().await).set_definition(host).await.expect("created");
    let shop = client.in_virtual_host("shop").await.expect("the host exists");
    shop.admin().create_queue(NewQueue::new("mails")).await.expect("created");
    until_measured(&node, "mails", [0, 0, 0]).await;
    node
}

/// Waits until the metrics show this number of waiting messages, held messages and consumers of a queue. Returns them.
async fn until_measured(node: &TestNode, queue: &str, expected: [u32; 3]) -> Page {
    let names =
        ["waiting_messages", "held_messages", "consumers"].map(|name| format!("highwater_queue_{name}"));
    eventually_some("the queue is measured", async || {
        let page = Page::of(node).await;
        let is_shown = page
            .series
            .iter()
            .any(|(name, labels, _)| *name == names[0] && labels.get("queue").is_some_and(|of| of == queue));
        let shown = names.each_ref().map(|name| page.sum(name, &[("queue", queue)]));
        (is_shown && shown == expected.map(f64::from)).then_some(page)
    })
    .await
}

#[tokio::test]
async fn events_are_counted_and_a_deleted_topic_disappears() {
    let node = busy_node().await;
    let _connected = node.connect().await;
    let page = Page::of(&node).await;
    let of_orders = [("topic", "orders")];
    assert_eq!(page.sum("highwater_topic_produced_records_total", &of_orders), 3.0);
    assert_eq!(page.sum("highwater_topic_consumed_records_total", &of_orders), 2.0);
    let stored = page.sum("highwater_topic_log_bytes", &of_orders);
    assert!(stored > 0.0);
    assert_eq!(page.sum("highwater_topic_produced_bytes_total", &of_orders), stored);
    assert_eq!(page.sum("highwater_produce_duration_seconds_count", &[]), 3.0);
    assert_eq!(page.sum("highwater_produce_failures_total", &[("code", "UNKNOWN_TOPIC_OR_PARTITION")]), 1.0);
    assert_eq!(page.sum("highwater_fetch_failures_total", &[("code", "OFFSET_OUT_OF_RANGE")]), 1.0);
    assert_eq!(page.sum("highwater_requests_total", &[("method", "Produce"), ("code", "OK")]), 3.0);
    assert_eq!(page.sum("highwater_requests_total", &[("method", "Produce"), ("code", "NOT_FOUND")]), 1.0);
    assert_eq!(page.sum("highwater_requests_in_progress", &[("method", "Produce")]), 0.0);
    assert!(page.sum("highwater_journal_sync_duration_seconds_count", &[]) >= 3.0);
    assert!(page.sum("highwater_journal_commit_changes_sum", &[]) >= 3.0);
    assert!(page.sum("highwater_connections", &[("listener", "grpc")]) >= 1.0);
    assert_eq!(page.sum("highwater_group_topic_lag_records", &[("group", "billing")]), 2.0);
    assert_eq!((page.sum("highwater_ready", &[]), page.sum("highwater_controller", &[])), (1.0, 1.0));
    assert_eq!(page.sum("highwater_cluster_partitions_without_leader", &[]), 0.0);
    assert!(highwater_system::os::IS_PORTABLE || page.sum("process_resident_memory_bytes", &[]) > 1e6);

    let request = v1::DeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() };
    node.admin().await.delete_topic(request).await.expect("deleted");
    let page = Page::of(&node).await;
    let named =
        page.series.iter().filter(|(_, labels, _)| labels.get("topic").is_some_and(|topic| topic == "orders"));
    assert_eq!(named.count(), 0, "a deleted topic has no figures");
}

#[tokio::test]
async fn requests_of_kafkas_clients_are_counted_by_api() {
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let mut client = KafkaClient::connect(&node).await;
    for _ in 0..3 {
        let _: DescribeClusterResponse =
            client.call(Api::DescribeCluster, &DescribeClusterRequest::default()).await;
    }
    let page = Page::of(&node).await;
    let count = "highwater_kafka_request_duration_seconds_count";
    assert_eq!(page.sum(count, &[("api", "DescribeCluster")]), 3.0);
    assert_eq!(page.sum(count, &[]), 3.0, "no other API was used");
}

#[tokio::test]
async fn a_queue_shows_its_length_its_consumers_and_how_long_messages_wait() {
    let node = TestNode::start().await;
    let client = Client::connect([node.node.grpc_address().to_string()]).expect("an address");
    // The upkeep notices the first message at once if messages can expire.
    let jobs = NewQueue::new("jobs").message_ttl(Duration::from_secs(24 * 60 * 60));
    client.admin().create_queue(jobs).await.expect("created");
    let jobs = client.queue("jobs");
    jobs.put_all(["1", "2", "3"]).await.expect("put");
    until_measured(&node, "jobs", [3, 0, 0]).await;
    let mut consumer = jobs.consumer(1);
    let held = consumer.next().await.expect("a message");
    let page = until_measured(&node, "jobs", [2, 1, 1]).await;
    let age = |page: &Page| page.sum("highwater_queue_oldest_message_seconds", &[("queue", "jobs")]);
    assert!(age(&page) < 60.0);
    eventually("the oldest message gets older", async || age(&Page::of(&node).await) >= 1.0).await;

    held.finish().await.expect("stored");
    client.admin().delete_queue("jobs").await.expect("deleted");
    let page = Page::of(&node).await;
    assert!(
        page.series.iter().all(|(_, labels, _)| !labels.contains_key("queue")),
        "a deleted queue has no figures"
    );
}

#[tokio::test]
async fn the_documented_metrics_match_a_running_node() {
    let page = Page::of(&TestNode::start().await).await;
    let rows = page
        .families
        .iter()
        .map(|(name, (kind, meaning))| [format!("`{name}`"), kind.clone(), meaning.clone()]);
    let table = highwater_harness::markdown_table(["metric", "type", "meaning"], rows);
    highwater_harness::assert_generated("metrics.md", "metrics", &table);
}

/// Collects all expressions in the dashboard.
fn drawn(value: &serde_json::Value, found: &mut Vec<String>) {
    match value {
        serde_json::Value::Object(fields) => {
            for (name, value) in fields {
                match value.as_str() {
                    Some(expression) if name == "expr" => found.push(expression.to_owned()),
                    // A dashboard variable that takes its values from a label.
                    Some(query) if name == "definition" => {
                        let inner = query.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
                        let (metric, label) =
                            inner.and_then(|inner| inner.split_once(", ")).expect("label_values(…)");
                        found.push(format!("sum by ({label}) ({metric})"));
                    }
                    _ => drawn(value, found),
                }
            }
        }
        serde_json::Value::Array(elements) => elements.iter().for_each(|element| drawn(element, found)),
        _ => {}
    }
}

/// Returns the metrics of a node once they name an open transaction.
fn page_with_old_transaction() -> Page {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        node.create("orders", 1).await;
        let client = node.client(seeded(2));
        let mut producer =
            client.transactional_producer(TransactionConfig::new("stuck")).await.expect("a producer");
        let mut open = producer.begin().await.expect("begun");
        open.send("orders", ProducerRecord::value("")).await.expect("sent").await.expect("stored");
        soon("a metric names the transaction", async {
            loop {
                let page = Page::parse(node.http("/metrics").await);
                let mut ids = page.series.iter().filter_map(|(_, labels, _)| labels.get("transactional_id"));
                if ids.any(|id| id == "stuck") {
                    return page;
                }
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        })
        .await
    })
}

#[tokio::test]
async fn the_dashboard_and_the_alerts_use_only_existing_metrics() {
    let mut page = Page::of(&busy_node().await).await;
    // A node with certificates exposes one more metric.
    page.series.extend(Page::of(&SecureNode::start(&[]).await.node).await.series);
    page.series.extend(tokio::task::spawn_blocking(page_with_old_transaction).await.expect("no panic").series);
    page.series.extend(page_with_backup().await.series);
    let mut labels: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (name, of, _) in &page.series {
        labels.entry(name).or_default().extend(of.keys().map(String::as_str));
    }
    let mut expressions = Vec::new();
    drawn(&serde_json::from_str(&read("grafana-dashboard.json")).expect("JSON"), &mut expressions);
    let drawn = expressions.len();
    let alerts = read("prometheus-alerts.yaml");
    expressions.extend(alerts.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).map(str::to_owned));
    assert!(
        drawn > 20
            && expressions.len() - drawn
                == alerts.matches("- alert: ").count() + alerts.matches("- record: ").count()
    );

    let mut wrong = Vec::new();
    for expression in &expressions {
        let selected = match promql::selected(expression) {
            Ok(selected) => selected,
            Err(error) => {
                wrong.push(format!("{expression}: {error}"));
                continue;
            }
        };
        for selected in selected {
            // Prometheus itself provides these series.
            if selected.name == "up" || alerts.contains(&format!("- record: {}\n", selected.name)) {
                continue;
            }
            // Only Linux tells a process its private memory.
            if highwater_system::os::IS_PORTABLE && selected.name == "highwater_memory_bytes" {
                continue;
            }
            let Some(known) = labels.get(selected.name.as_str()) else {
                wrong.push(format!("{expression}: no node shows {}", selected.name));
                continue;
            };
            let is_known =
                |label: &&String| known.contains(label.as_str()) || PROMETHEUS_OWN.contains(&label.as_str());
            wrong.extend(
                selected
                    .labels
                    .iter()
                    .filter(|label| !is_known(label))
                    .map(|label| format!("{expression}: {} has no label {label}", selected.name)),
            );
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn invalid_expressions_are_refused() {
    let whole = "sum by (topic) (rate(a_total{topic=~\"x\"}[5m])) / 2 > b";
    let names: Vec<String> =
        promql::selected(whole).expect("whole").into_iter().map(|selected| selected.name).collect();
    assert_eq!(names, ["a_total", "b"]);
    for slip in ["sum(a", "rates(a[5m])", "a{topic}", "a b", "a[5x]", "a >", "A"] {
        assert!(promql::selected(slip).is_err(), "{slip}");
    }
}

#[tokio::test]
async fn a_call_that_is_cancelled_before_its_message_arrives_is_no_failure_of_the_node() {
    let node = TestNode::start().await;
    let address = node.node.grpc_address();
    let stream = tokio::net::TcpStream::connect(address).await.expect("accepted");
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    tokio::spawn(connection);
    let head = http::Request::post(format!("http://{address}/highwater.v1.LogService/Produce"))
        .header("content-type", "application/grpc")
        .body(())
        .expect("a request");
    let (_response, mut request) = client.ready().await.expect("open").send_request(head, false).expect("open");
    let until_one = async |name| {
        while Page::of(&node).await.sum(name, &[("method", "Produce")]) < 1.0 {
            tokio::task::yield_now().await;
        }
    };
    soon("the call to begin", until_one("highwater_requests_in_progress")).await;

    request.send_reset(h2::Reason::CANCEL);
    soon("the call to end", until_one("highwater_requests_total")).await;
    let cancelled = [("method", "Produce"), ("code", "CANCELLED")];
    assert_eq!(Page::of(&node).await.sum("highwater_requests_total", &cancelled), 1.0);
}

/// Also has the series of a standby.
async fn page_with_backup() -> Page {
    let [bucket, data, standby_data] = [(); 3].map(|()| tempfile::tempdir().expect("a temporary directory"));
    let storage_url = Some(format!("file://{}", bucket.path().display()).parse().expect("an address"));
    let node =
        TestNode::start_in(data, |config| NodeConfig { storage_url: Option::clone(&storage_url), ..config })
            .await;
    let admin = Client::connect([node.node.grpc_address().to_string()]).expect("an address").admin();
    let set = [("backup.enable".to_owned(), "true".to_owned())].into();
    admin
        .alter_cluster_settings(v1::AlterClusterSettingsRequest { set, reset: Vec::new() })
        .await
        .expect("changed");
    let page_with = async |node: &TestNode, metric: &str| {
        let found = async || {
            Some(Page::of(node).await).filter(|page| page.series.iter().any(|(name, ..)| name == metric))
        };
        eventually_some("a metric has the age of a restore point", found).await
    };
    let mut page = page_with(&node, "highwater_backup_age_seconds").await;
    let as_standby = |config| NodeConfig { storage_restore_url: storage_url.clone(), storage_url, ..config };
    let standby = TestNode::start_in(standby_data, as_standby).await;
    page.series.extend(page_with(&standby, "highwater_standby_age_seconds").await.series);
    page
}
