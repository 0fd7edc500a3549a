//! Backs up and tiers all topics while the bucket misbehaves. Checks that recorded restore points stay whole, and that a restored
//! topic has what was acknowledged before its point.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_archive::{BucketFaults, RestorePoint, SimBucket};
use highwater_checker::Violation;
use highwater_client::v1::{self, OffsetPlace};
use highwater_client::{Client, ClientError, ConsumerConfig, Record, StartPosition};
use highwater_types::{Offset, PartitionIndex, RestorePointId};
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, Phase, Shared};
use crate::partition::TopicPartition;

const SOURCE: &str = "t0";
const PARTITION: PartitionIndex = PartitionIndex(0);
const PAUSE: Duration = Duration::from_millis(200);
/// A node that needs no consent has joined by then.
const OPERATOR_DELAY: Duration = Duration::from_secs(6);

pub(super) async fn prepare(shared: &Shared, client: &Client) {
    let chance = shared.chance("backup settings");
    let settings = [
        ("backup.enable", "true"),
        ("backup.interval.ms", "1000"),
        ("backup.retention.ms", *chance.pick(&["0", "3000"])),
        ("remote.storage.enable", *chance.pick(&["true", "true", "false"])),
        ("local.retention.bytes", *chance.pick(&["0", "8192"])),
    ];
    let set = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let request = v1::AlterClusterSettingsRequest { set, ..Default::default() };
    while client.admin().alter_cluster_settings(request.clone()).await.is_err() {
        sleep(PAUSE).await;
    }
}

pub(super) async fn run(shared: Arc<Shared>, bucket: Arc<SimBucket>) {
    let (client, chance) = (shared.client("backups"), shared.chance("backups"));
    let restores = async {
        sleep(Duration::from_millis(chance.within(2000..8000))).await;
        let acknowledged = restore(&shared, &client, "restored").await;
        // By then, the point has usually expired.
        shared.reach(Phase::Settle).await;
        tokio::select! {
         biased;
         () = compare(&shared, &client, "restored", acknowledged) => {}
         () = until_without_majority(&shared, &client, "restored") => restore_again(&shared, &client, "restored").await,
        }
        shared.in_flight.send_modify(|count| *count -= 1);
    };
    let faults = async {
        while shared.is_loading() {
            let delay_max = Duration::from_millis(*chance.pick(&[4, 10, 10, 40, 400]));
            let faults = BucketFaults { delay_max, failure_percent: *chance.pick(&[0, 0, 0, 5, 30, 100]) };
            shared.trace.note(format_args!("{faults:?}"));
            bucket.set_faults(faults);
            sleep(Duration::from_millis(chance.within(200..2500))).await;
        }
        bucket.set_faults(BucketFaults::default());
    };
    let watch = async {
        loop {
            match lost_object(&bucket) {
                Some(loss) => return shared.add(Violation::Lost, loss),
                None => sleep(PAUSE).await,
            }
        }
    };
    tokio::join!(restores, faults, watch, consent_to_replacement(&shared, &client));
}

/// Looks at the newest point, and at those of its predecessors that are still there.
fn lost_object(bucket: &SimBucket) -> Option<String> {
    bucket.with_objects(|objects| {
        let mut key = objects.keys().rev().find(|key| RestorePointId::parse(key).is_some())?.clone();
        loop {
            let point = RestorePoint::decode_object(objects.get(&key)?.clone()).expect("a node has written it");
            if let Some(lost) = point.objects().find(|object| !objects.contains_key(object.stored_key())) {
                return Some(format!("{key} lists {}, which is not in the bucket", lost.key));
            }
            key = point.previous?.to_string();
        }
    })
}

/// Returns the offset that the copy must reach.
async fn restore(shared: &Shared, client: &Client, name: &str) -> Offset {
    let source = TopicPartition { topic: SOURCE.to_owned(), partition: PARTITION };
    let acknowledged = shared.history.lock().acknowledged_end(&source);
    if restore_as(shared, client, SOURCE, name).await { acknowledged } else { Offset::ZERO }
}

/// Restores a topic from a new point. Returns whether the copy must have all that was acknowledged before the call.
pub(super) async fn restore_as(shared: &Shared, client: &Client, topic: &str, name: &str) -> bool {
    let admin = client.admin();
    let mut create = v1::CreateRestorePointRequest::default();
    loop {
        if let Ok(Ok(answer)) = timeout(CALL_TIMEOUT, admin.create_restore_point(&create)).await {
            create.since_ms = Some(answer.since_ms);
            if answer.point.is_some() {
                break;
            }
        }
        sleep(PAUSE).await;
    }
    let request =
        v1::RestoreTopicRequest { topic: topic.to_owned(), new_name: name.to_owned(), ..Default::default() };
    loop {
        match timeout(CALL_TIMEOUT, admin.restore_topic(&request)).await {
            Ok(Ok(v1::RestoreTopicResponse { restore: Some(restore) }))
                if restore.stale_partitions == 0 && shared.has_right_clocks =>
            {
                return true;
            }
            _ if admin.describe_topic(name, false).await.is_ok() => return false,
            _ => sleep(PAUSE).await,
        }
    }
}

/// A disk that is emptied during a restore can leave the new topic without a majority. The node then waits for consent.
async fn consent_to_replacement(shared: &Shared, client: &Client) {
    shared.reach(Phase::Settle).await;
    sleep(OPERATOR_DELAY).await;
    let Some(node_id) = *shared.emptied.lock() else { return };
    let consent = v1::ReplaceNodeRequest { node_id, incarnation: String::new() };
    // The cluster refuses if the node has joined by itself.
    let outcome = client.admin().replace_node(consent).await;
    shared.trace.note(format_args!("consent to replace node {node_id}: {outcome:?}"));
}

/// Completes if a disk has lost data, and no leader answers for the topic after the faults.
async fn until_without_majority(shared: &Shared, client: &Client, name: &str) {
    sleep(OPERATOR_DELAY * 2).await;
    let end = timeout(CALL_TIMEOUT / 2, client.admin().offsets(name, &[PARTITION], OffsetPlace::Latest)).await;
    if matches!(end, Ok(Ok(_))) || !*shared.has_lost_data.lock() {
        std::future::pending().await
    }
}

/// Does what the damaged node's message says: gives up the topic, and takes its records from the backup.
async fn restore_again(shared: &Shared, client: &Client, name: &str) {
    let request = v1::DeleteTopicRequest { topic: name.to_owned(), ..Default::default() };
    let outcome = client.admin().delete_topic(request).await;
    shared.trace.note(format_args!("{name} has lost its majority, and is deleted: {outcome:?}"));
    let name = format!("{name}-again");
    let acknowledged = restore(shared, client, &name).await;
    compare(shared, client, &name, acknowledged).await;
}

async fn compare(shared: &Shared, client: &Client, name: &str, acknowledged: Offset) {
    let ((copy, end), (source, _)) = loop {
        match timeout(CALL_TIMEOUT, async { tokio::try_join!(read(client, name), read(client, SOURCE)) }).await
        {
            Ok(Ok(both)) => break both,
            Ok(Err(error)) => shared.trace.note(format_args!("{name} cannot be compared: {error}")),
            Err(_) => shared.trace.note(format_args!("{name} is not compared in time")),
        }
        sleep(PAUSE).await;
    };
    shared.trace.note(format_args!("{name} has {} records below {end}", copy.len()));
    if end < acknowledged {
        shared.add(
            Violation::Lost,
            format!("{name} ends at {end}, but {acknowledged} was acknowledged before its point"),
        );
    }
    if let Some((offset, _)) = source.range(..end).find(|(offset, record)| copy.get(offset) != Some(record)) {
        shared.add(Violation::Corrupted, format!("{name} differs from {SOURCE} at offset {offset}"));
    }
}

pub(super) async fn read(
    client: &Client,
    topic: &str,
) -> Result<(BTreeMap<Offset, Record>, Offset), ClientError> {
    let admin = client.admin();
    let end = admin.offsets(topic, &[PARTITION], OffsetPlace::Latest).await?[0].unwrap_or_default();
    let mut next = admin.offsets(topic, &[PARTITION], OffsetPlace::Earliest).await?[0].unwrap_or_default();
    let mut consumer =
        client.consumer(topic, &[PARTITION], ConsumerConfig::starting_at(StartPosition::Earliest)).await?;
    let mut records = BTreeMap::new();
    while next < end {
        let batch = consumer.next_batch().await?.ok_or(ClientError::Closed)?;
        next = batch.next_offset;
        records.extend(batch.records.into_iter().map(|record| (record.offset, record)));
    }
    Ok((records, end))
}
