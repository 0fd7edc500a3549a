//! A queue with order per key, over AMQP. A publisher sends without waiting for each confirm, and workers return some
//! messages. No message may be stored twice, overtake an earlier one of its key, or run beside another one of it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_amqp_wire::methods::{
    BasicAck, BasicConsume, BasicPublish, BasicQos, BasicReject, ConfirmSelect,
};
use highwater_amqp_wire::{Command, Content, Method, Properties, Value};
use highwater_checker::Violation;
use highwater_client::NewQueue;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{Calls, Problem, RETRY_INTERVAL};
use crate::clients::amqp_connection::AmqpConnection;
use crate::clients::{CALL_TIMEOUT, Shared, impatience};
use crate::features::Feature;
use crate::network::SimNetwork;
use crate::seeded_random::SeededRandom;

const QUEUE: &str = "ordered";
/// Each connection of the publisher has keys of its own, because it cannot know what the one before has stored.
const KEYS: u64 = 4;
/// More batches than a node has in flight.
const ROUND_MESSAGES: u64 = 2 * KEYS;
const WORKERS: usize = 5;

struct OrderedQueue<'a> {
    shared: &'a Shared,
    network: SimNetwork,
    chance: SeededRandom,
    keys: Mutex<BTreeMap<u64, Key>>,
}

#[derive(Default)]
struct Key {
    /// Number of confirmed messages.
    confirmed: usize,
    /// When each message was first acknowledged.
    acknowledged: Vec<Instant>,
    first_deliveries: BTreeSet<usize>,
    /// Times in which a worker has certainly held a message.
    runs: Vec<Range<Instant>>,
}

pub(super) async fn play(calls: &Calls<'_>) {
    let shared = calls.shared;
    if !Feature::OrderedQueue.is_in(shared.seed) {
        return;
    }
    let admin = calls.client.admin();
    calls.until_ok(|| admin.create_queue(NewQueue::new(QUEUE).order_by("header:key"))).await;
    let network = shared.network(Arc::new(shared.chance("order over AMQP")));
    let queue = OrderedQueue { shared, network, chance: shared.chance("order"), keys: Mutex::default() };
    let publisher = async {
        let mut first_key = 0;
        while shared.is_loading() && queue.publish(first_key).await.is_err() {
            first_key += KEYS;
            sleep(RETRY_INTERVAL).await;
        }
        calls.until_ok(|| async { queue.check_finished() }).await;
    };
    let worker = |_| async {
        loop {
            let Err(error) = queue.work().await;
            shared.trace.note(format_args!("mix: a worker of the ordered queue reconnects: {error}"));
            sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = publisher => {}
        _ = join_all((0..WORKERS).map(worker)) => {}
    }
}

impl OrderedQueue<'_> {
    async fn connect(&self, setup: Method) -> io::Result<AmqpConnection> {
        let node = 1 + self.chance.below(self.shared.load.nodes);
        let mut connection = timeout(CALL_TIMEOUT, AmqpConnection::open(&self.network, node)).await??;
        timeout(CALL_TIMEOUT, connection.call(setup)).await??;
        Ok(connection)
    }

    /// Fails now and then, so that the caller closes its connection while the node works on its last request.
    async fn stay(&self) -> io::Result<()> {
        let Some(moment) = impatience::now_and_then(&self.chance) else { return Ok(()) };
        sleep(moment).await;
        Err(io::Error::other("it has closed its connection on purpose"))
    }

    async fn publish(&self, first_key: u64) -> io::Result<()> {
        let (mut connection, mut sent) = (self.connect(ConfirmSelect::default().into()).await?, 0);
        while self.shared.is_loading() {
            let mut open = BTreeSet::new();
            for _ in 0..ROUND_MESSAGES {
                let headers = [("key", first_key + sent % KEYS), ("step", sent / KEYS)];
                let headers = Some(
                    headers
                        .into_iter()
                        .map(|(name, number)| (name, Value::I64(number.cast_signed())))
                        .collect(),
                );
                let content =
                    Content { properties: Properties { headers, ..Properties::default() }, body: Vec::new() };
                connection
                    .publish(
                        BasicPublish { routing_key: QUEUE.to_owned(), mandatory: true, ..Default::default() },
                        &content,
                    )
                    .await?;
                self.stay().await?;
                sent += 1;
                open.insert(sent);
                sleep(Duration::from_millis(self.chance.below(50))).await;
            }
            while !open.is_empty() {
                let Method::BasicAck(ack) = timeout(CALL_TIMEOUT, connection.next()).await??.method else {
                    return Err(io::Error::other("a message was not stored"));
                };
                open.retain(|tag| *tag > ack.delivery_tag || (*tag < ack.delivery_tag && !ack.multiple));
            }
            for key in first_key..first_key + KEYS {
                self.keys.lock().entry(key).or_default().confirmed = (sent / KEYS) as usize;
            }
        }
        Ok(())
    }

    async fn work(&self) -> io::Result<Infallible> {
        let prefetch = || Method::from(BasicQos { prefetch_count: 1, ..Default::default() });
        let mut connection = self.connect(prefetch()).await?;
        // The simulated network repeats no lost packet, so a node may never learn that its worker has gone.
        let arguments =
            [("x-consumer-timeout", Value::I64(CALL_TIMEOUT.as_millis() as i64))].into_iter().collect();
        connection
            .send(BasicConsume { queue: QUEUE.to_owned(), arguments, ..Default::default() }.into())
            .await?;
        loop {
            self.stay().await?;
            let Command { method: Method::BasicDeliver(deliver), content: Some(content) } =
                timeout(CALL_TIMEOUT, connection.next()).await??
            else {
                continue;
            };
            let headers = content.properties.headers.unwrap_or_default();
            let number = |name| {
                headers.get(name).and_then(|value| value.as_integer()).expect("a header").cast_unsigned()
            };
            let (key, step, began) = (number("key"), number("step") as usize, Instant::now());
            self.check_delivery(key, step, deliver.redelivered);
            sleep(Duration::from_millis(self.chance.below(60))).await;
            let run = began..Instant::now();
            // The response proves that the connection has outlived the work.
            timeout(CALL_TIMEOUT, connection.call(prefetch())).await??;
            let (delivery_tag, has_failed) = (deliver.delivery_tag, self.chance.one_in(5));
            self.check_run(key, step, run, has_failed);
            let outcome = match has_failed {
                true => BasicReject { delivery_tag, requeue: true }.into(),
                false => BasicAck { delivery_tag, multiple: false }.into(),
            };
            connection.send(outcome).await?;
        }
    }

    fn check_delivery(&self, key: u64, step: usize, is_redelivered: bool) {
        let mut keys = self.keys.lock();
        let known = keys.entry(key).or_default();
        self.shared.trace.note(format_args!("mix: message {step} of key {key} is delivered"));
        if step > known.acknowledged.len() {
            self.shared
                .add(Violation::Reordered, format!("message {step} of key {key} has overtaken an earlier one"));
        }
        if !is_redelivered && !known.first_deliveries.insert(step) {
            self.shared
                .add(Violation::NewTwice, format!("message {step} of key {key} has arrived as new twice"));
        }
    }

    fn check_run(&self, key: u64, step: usize, run: Range<Instant>, has_failed: bool) {
        let mut keys = self.keys.lock();
        let known = keys.entry(key).or_default();
        // The node sent the message after the one before was acknowledged, with a third of its session left.
        let freed_at = step.checked_sub(1).and_then(|before| known.acknowledged.get(before));
        if freed_at.is_some_and(|freed_at| run.end < *freed_at + self.shared.session_timeout / 3) {
            if known.runs.iter().any(|other| other.start < run.end && run.start < other.end) {
                self.shared.add(
                    Violation::TwoHolders,
                    format!("message {step} of key {key} has run beside another one"),
                );
            }
            known.runs.push(run);
        }
        if !has_failed && step == known.acknowledged.len() {
            known.acknowledged.push(Instant::now());
        }
    }

    fn check_finished(&self) -> Result<(), Problem> {
        match self.keys.lock().iter().find(|(_, known)| known.acknowledged.len() < known.confirmed) {
            Some((key, _)) => {
                Err(Problem(Violation::MessageLost, format!("key {key} of the ordered queue is stuck")))
            }
            None => Ok(()),
        }
    }
}
