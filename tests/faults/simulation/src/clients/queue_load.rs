//! The queue whose messages the [workers](super::queue_worker) process. A publisher puts messages, checks the length and
//! purges the queue, while the queue gets one coordinator after another. At the end, a single worker empties the queue
//! and its dead-letter queue.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::RecordId;
use highwater_client::v1::{OffsetPlace, TransferLeaderRequest};
use highwater_client::{Client, ClientError, NewQueue, QueueMessage, QueueWorkerConfig};
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{Offset, PartitionIndex};
use tokio::time::{sleep, timeout};

use super::final_check::wait_until_healthy;
use super::{CALL_TIMEOUT, Shared, value_of};
use crate::machine::GROUP_SHARDS;
use crate::queue_checker::{QueueChecker, now};

pub(super) const QUEUE: &str = "jobs";
/// The queue with the messages that workers have rejected.
pub(super) const DEAD_LETTERS: &str = "failed-jobs";
/// Time between two messages of a burst, in milliseconds.
const PUT_INTERVAL_MS: std::ops::Range<u64> = 5..60;
/// Time between two bursts, in milliseconds. Some workers get idle meanwhile. If a coordinator forgets who holds a
/// message, only an idle worker can get it as well.
const BURST_INTERVAL_MS: std::ops::Range<u64> = 200..1500;
/// Time between two changes of the coordinator, in milliseconds. Usually longer than the two seconds in which a new
/// coordinator learns which messages the workers hold.
const COORDINATOR_INTERVAL_MS: std::ops::Range<u64> = 1500..5000;
/// Name of the worker that empties the queue.
const LAST_WORKER: &str = "the last worker";
/// Number of messages that the last worker handles at the same time.
const LAST_CONCURRENCY: u32 = 16;

/// Creates the queue, and waits until all nodes have their replicas.
pub(super) async fn prepare(shared: &Shared, client: &Client) {
    loop {
        let queue = NewQueue::new(QUEUE).dead_letter_queue(DEAD_LETTERS);
        match timeout(CALL_TIMEOUT, client.admin().create_queue(queue)).await {
            Ok(Ok(_)) => break,
            Ok(Err(error)) => shared.trace.note(format_args!("the queue cannot be made yet: {error}")),
            Err(_) => shared.trace.note("the queue cannot be made in time"),
        }
        sleep(Duration::from_millis(200)).await;
    }
    wait_until_healthy(shared, client).await;
}

/// Puts messages until the load ends. Sometimes asks for the length of the queue, or purges it.
pub(super) async fn publish(shared: Arc<Shared>) {
    let (chance, client) = (shared.chance("queue"), shared.client("queue"));
    let queue = client.queue(QUEUE);
    for number in 0.. {
        let wait_ms = if chance.one_in(8) { BURST_INTERVAL_MS } else { PUT_INTERVAL_MS };
        sleep(Duration::from_millis(chance.within(wait_ms))).await;
        if !shared.is_loading() {
            break;
        }
        let record = RecordId { producer: 0, number };
        match timeout(CALL_TIMEOUT, queue.put(value_of(record, 0))).await {
            Ok(Ok(())) => shared.queue.confirmed(record),
            Ok(Err(error)) => shared.trace.note(format_args!("{record} may be in the queue or not: {error}")),
            Err(_) => shared.trace.note(format_args!("{record} may be in the queue or not")),
        }
        if chance.one_in(5) {
            let known = shared.queue.known_length();
            if let Ok(Ok(length)) = timeout(CALL_TIMEOUT, queue.len()).await {
                shared.queue.length_reported(&shared.history, known, length);
            }
        }
        if chance.one_in(60)
            && let Some(since) = shared.queue.purging()
            && let Ok(Ok(_)) = timeout(CALL_TIMEOUT, client.admin().purge_queue(QUEUE)).await
        {
            shared.queue.purged(since);
        }
    }
    shared.in_flight.send_modify(|count| *count -= 1);
}

/// Regularly makes another node the coordinator of the queue, until the load ends.
pub(super) async fn move_coordinator(shared: Arc<Shared>) {
    let (chance, client) = (shared.chance("coordinator"), shared.client("coordinator"));
    let (nodes, mut node) = (shared.load.nodes, 0);
    loop {
        sleep(Duration::from_millis(chance.within(COORDINATOR_INTERVAL_MS))).await;
        if !shared.is_loading() {
            return;
        }
        // Never the same node twice in a row.
        node = (node + chance.within(1..nodes)) % nodes;
        for partition in 0..GROUP_SHARDS {
            let request = TransferLeaderRequest {
                topic: GROUPS_TOPIC.to_owned(),
                partition,
                to_node_id: node + 1,
                ..TransferLeaderRequest::default()
            };
            let moved = timeout(CALL_TIMEOUT, client.admin().transfer_leader(request)).await;
            let outcome = match moved {
                Ok(Ok(_)) => "done".to_owned(),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "not in time".to_owned(),
            };
            shared.trace.note(format_args!("node {} for {GROUPS_TOPIC}-{partition}: {outcome}", node + 1));
        }
    }
}

/// Waits until nobody uses the queue, and lets a single worker finish all messages. Then does the same with the dead
/// letters.
pub(super) async fn finish(shared: &Arc<Shared>, client: &Client) {
    empty(shared, client, &shared.queue).await;
    empty(shared, client, &shared.dead_letters).await;
}

/// Finishes all messages of a queue that nobody uses any more. Then checks that each message was finished, and that the
/// queue had the right length.
async fn empty(shared: &Arc<Shared>, client: &Client, checker: &Arc<QueueChecker>) {
    let name = checker.name;
    let (length, end) = loop {
        match timeout(CALL_TIMEOUT, length_at_rest(client, checker)).await {
            Ok(Ok(Some(at_rest))) => break at_rest,
            Ok(Ok(None)) => shared.trace.note(format_args!("queue {name} is still in use")),
            Ok(Err(error)) => {
                shared.trace.note(format_args!("the length of queue {name} is unknown: {error}"));
            }
            Err(_) => shared.trace.note(format_args!("the length of queue {name} is unknown")),
        }
        sleep(Duration::from_millis(300)).await;
    };
    let since = now();
    shared.trace.note(format_args!("queue {name} has {length} messages at the end"));
    checker.connecting(LAST_WORKER, LAST_CONCURRENCY);
    let handling = (Arc::clone(shared), Arc::clone(checker));
    let handle = move |message: QueueMessage| {
        let (shared, checker) = handling.clone();
        async move {
            let Some(record) = checker.received(&shared.history, LAST_WORKER, &message) else {
                return Err("the body is damaged");
            };
            checker.reporting(LAST_WORKER, (message.record.offset, record), None);
            Ok(())
        }
    };
    let config = QueueWorkerConfig { concurrency: LAST_CONCURRENCY, ..QueueWorkerConfig::default() };
    let queue = client.queue(name);
    let worker = queue.work_with(config, handle).expect("the settings are valid");
    while !matches!(timeout(CALL_TIMEOUT, queue.is_empty()).await, Ok(Ok(true))) {
        sleep(Duration::from_millis(100)).await;
    }
    drop(worker);
    checker.check_emptied(&shared.history, length, end, since);
}

/// Returns the length of the queue and the end of its log, if no worker uses the queue.
async fn length_at_rest(client: &Client, checker: &QueueChecker) -> Result<Option<(u64, Offset)>, ClientError> {
    // A worker that ends during the request may finish a message that the answer still counts.
    let (had_workers, before) = (checker.has_workers(), log_end(client, checker.name).await?);
    let queue = client.admin().describe_queue(checker.name).await?.queue.unwrap_or_default();
    let is_used = had_workers || queue.error.is_some() || queue.consumers > 0 || queue.held > 0;
    // Otherwise, the length can include a message whose publisher was cut off, or not.
    let is_still = log_end(client, checker.name).await? == before;
    Ok((!is_used && is_still).then_some((queue.waiting, before)))
}

async fn log_end(client: &Client, queue: &str) -> Result<Offset, ClientError> {
    let ends = client.admin().offsets(queue, &[PartitionIndex(0)], OffsetPlace::Latest).await?;
    Ok(ends.first().copied().flatten().unwrap_or(Offset::ZERO))
}
