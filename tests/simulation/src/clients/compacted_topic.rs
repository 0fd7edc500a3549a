//! A compacted topic whose keys are set and deleted under faults, and which is read as a table again and again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::v1::CreateTopicRequest;
use highwater_client::{Client, Compression, ProducerConfig, ProducerRecord};
use highwater_promises::Violation;
use highwater_types::PartitionIndex;
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, REPLICAS, Shared};

const TOPIC: &str = "table";
const PARTITION: PartitionIndex = PartitionIndex(0);
/// So many that most keys stay untouched for several passes.
const KEYS: u64 = 120;
const SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "4096"),
    ("min.cleanable.dirty.ratio", "0.1"),
    ("delete.retention.ms", "1000"),
];
/// A reader that takes longer than `delete.retention.ms` may miss tombstones.
const READ_TIME_MAX: Duration = Duration::from_millis(900);

/// The values that a key may have: the last acknowledged one, and those with an unknown outcome. `None` means deleted.
#[derive(Default)]
struct Expected {
    acknowledged: Option<String>,
    unknown: Vec<Option<String>>,
}

pub(super) async fn prepare(client: &Client) {
    let configs = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let request = CreateTopicRequest {
        name: TOPIC.to_owned(),
        partitions: 1,
        replication_factor: REPLICAS,
        configs,
        ..Default::default()
    };
    while !matches!(timeout(CALL_TIMEOUT, client.admin().describe_topic(TOPIC, false)).await, Ok(Ok(_))) {
        let _ = timeout(CALL_TIMEOUT, client.admin().create_topic(request.clone())).await;
        sleep(Duration::from_millis(200)).await;
    }
}

/// Writes and reads in turn. After the last fault, waits until all replicas have erased, and reads once more.
pub(super) async fn run(shared: Arc<Shared>) {
    let (client, chance) = (shared.client("table"), shared.chance("table"));
    let config = ProducerConfig { compression: *chance.pick(&Compression::ALL), ..ProducerConfig::default() };
    let producer = client.producer(config).expect("the settings are valid");
    let mut expected: BTreeMap<String, Expected> = BTreeMap::new();
    while shared.is_loading() {
        let mut sent = Vec::new();
        for _ in 0..chance.within(1..8) {
            let key = chance.below(KEYS).to_string();
            let value = (!chance.one_in(3))
                .then(|| (0..20).map(|_| chance.below(1 << 30).to_string()).collect::<String>());
            let record = ProducerRecord {
                value: value.clone().map(Into::into),
                ..ProducerRecord::tombstone(key.clone())
            };
            sent.extend(producer.send(TOPIC, record).await.ok().map(|delivery| (key, value, delivery)));
        }
        for (key, value, delivery) in sent {
            match (delivery.wait().await, expected.entry(key).or_default()) {
                (Ok(_), known) => known.acknowledged = value,
                (Err(_), known) => known.unknown.push(value),
            }
        }
        if chance.one_in(30) {
            let _ = timeout(READ_TIME_MAX, client.admin().compact_partition(TOPIC, PARTITION)).await;
        }
        if chance.one_in(3) {
            check(&shared, &client, &expected).await;
        }
        sleep(Duration::from_millis(chance.below(100))).await;
    }
    while !timeout(CALL_TIMEOUT, is_erased(&shared, &client)).await.unwrap_or(false)
        || !check(&shared, &client, &expected).await
    {
        sleep(Duration::from_millis(200)).await;
    }
    shared.in_flight.send_modify(|count| *count -= 1);
}

async fn is_erased(shared: &Shared, client: &Client) -> bool {
    let Ok(below) = client.admin().compact_partition(TOPIC, PARTITION).await else { return false };
    let Ok(described) = client.admin().describe_compaction(TOPIC, PARTITION).await else { return false };
    let behind =
        described.replicas.iter().find(|replica| replica.is_reachable && replica.erased_below_offset < below.0);
    behind
        .inspect(|replica| shared.trace.note(format_args!("{TOPIC} is not erased below {below}: {replica:?}")))
        .is_none()
}

/// Returns whether the table could be read.
async fn check(shared: &Shared, client: &Client, expected: &BTreeMap<String, Expected>) -> bool {
    let Ok(Ok(table)) = timeout(READ_TIME_MAX, client.table(TOPIC)).await else { return false };
    shared.trace.note(format_args!("{TOPIC} has {} keys", table.records().len()));
    for (key, Expected { acknowledged, unknown }) in expected {
        let found = table.get(key).map(|value| String::from_utf8_lossy(value).into_owned());
        if found != *acknowledged && !unknown.contains(&found) {
            shared
                .add(Violation::Lost, format!("{TOPIC}: key {key} has {found:?} instead of {acknowledged:?}"));
        }
    }
    true
}
