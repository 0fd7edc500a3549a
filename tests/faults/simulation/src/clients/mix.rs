//! Lets features meet on the same topics. Each seed draws the kinds of its topics and a subset of the actions, plays
//! these one after another under faults, and compares what the cluster shows with a [model].
//!
//! Each action is repeated until its outcome is certain, so the model has no "maybe". A wrong answer is asked for again
//! too, because markers and counts may lag behind. It is a violation if it is still wrong after the faults have ended.

mod actions;
mod checks;
mod hosts;
mod kafka_client;
mod model;
mod ordered_queue;
mod stale_worker;
mod stream_consumers;
pub(crate) mod stubs;

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::Violation;
use highwater_client::v1::{CreateQueueRequest, CreateTopicRequest, QueueOverflow};
use highwater_client::{Client, ClientError};
use highwater_types::PartitionIndex;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::actions::Action;
use self::kafka_client::{KafkaClient, Producer};
use self::model::{Kind, Log, Model, Outcome, TRANSACTIONAL_WRITERS, Writer};
use self::stream_consumers::StreamConsumers;
use super::{CALL_TIMEOUT, FINISH_TIMEOUT, Phase, REPLICAS, Shared};
use crate::seeded_random::SeededRandom;

/// Time for about a hundred actions, and for compaction to remove a marker.
pub(crate) const LENGTH: Duration = Duration::from_secs(15);
const GROUP: &str = "mixed-readers";
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// No client gives up on a request sooner. After a slower call, an earlier attempt may still be on its way.
const PROMPT_WITHIN: Duration = Duration::from_secs(1);
/// Longer than the network holds back a request.
const STRAGGLER_TIME: Duration = Duration::from_secs(5);

/// Why an attempt has to be repeated, and what it means if that never ends.
struct Problem(Violation, String);

impl Problem {
    fn unavailable(reason: impl ToString) -> Self {
        Self(Violation::NotHealed, reason.to_string())
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        Self::unavailable(error)
    }
}

/// The way to the cluster.
struct Calls<'a> {
    shared: &'a Shared,
    client: Client,
    kafka: KafkaClient,
    streams: StreamConsumers,
    last_problem: Mutex<Problem>,
}

struct Mix<'a> {
    calls: &'a Calls<'a>,
    chance: SeededRandom,
    model: Model,
    /// By the number of the [`Writer`].
    producers: Vec<Producer>,
}

fn draw_model(shared: &Shared) -> Model {
    let chance = shared.chance("mixed topics");
    let topic = |number| {
        let queue = Kind::Queue { messages_max: *chance.pick(&[5, 10, 1000]), overflows: chance.one_in(3) };
        let kind = *chance.pick(&[Kind::Plain, Kind::Window, Kind::Table, Kind::Table, queue, queue]);
        let partitions = if kind == queue { 1 } else { *chance.pick(&[1, 1, 2]) };
        (0..partitions).map(move |index| Log::new(format!("mixed-{number}"), PartitionIndex(index), kind))
    };
    Model { logs: (0..chance.within(1..4)).flat_map(topic).collect(), ..Model::default() }
}

pub(super) async fn prepare(shared: &Shared) {
    let (calls, chance) = (Calls::new(shared, "mixed settings"), shared.chance("mixed settings"));
    for logs in draw_model(shared).logs.chunk_by(|one, other| one.topic == other.topic) {
        create(&calls, &chance, &logs[0], logs.len()).await;
    }
    stubs::prepare(&calls).await;
}

/// Draws the settings that the model need not know.
async fn create(calls: &Calls<'_>, chance: &SeededRandom, log: &Log, partitions: usize) {
    let (admin, name, kind) = (calls.client.admin(), log.topic.clone(), log.kind);
    if let Kind::Queue { messages_max, overflows } = kind {
        let overflow =
            if overflows || chance.one_in(2) { QueueOverflow::DropOldest } else { QueueOverflow::RejectNew };
        let request = CreateQueueRequest {
            name,
            max_messages: Some(messages_max as u64),
            overflow: overflow.into(),
            max_priority: (!overflows && chance.one_in(2)).then_some(5),
            ..Default::default()
        };
        calls.until_ok(|| admin.create_queue(request.clone())).await;
        return;
    }
    let configs = [
        ("cleanup.policy", if kind == Kind::Table { "compact" } else { "delete" }),
        ("delete.retention.ms", *chance.pick(&["100", "100", "86400000"])),
        ("segment.bytes", *chance.pick(&["4096", "1048576"])),
        ("retention.ms", "-1"),
        ("retention.bytes", if kind == Kind::Window { "2048" } else { "-1" }),
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let request = CreateTopicRequest {
        name,
        partitions: partitions as u32,
        replication_factor: REPLICAS,
        configs,
        ..Default::default()
    };
    calls.until_ok(|| admin.create_topic_if_missing(request.clone())).await;
}

pub(super) async fn run(shared: Arc<Shared>) {
    let calls = Calls::new(&shared, "mix");
    let load = async {
        futures_util::future::join3(
            play(&calls),
            Box::pin(ordered_queue::play(&calls)),
            Box::pin(hosts::play(&calls)),
        )
        .await;
    };
    calls.finish_in_time(load).await;
}

async fn play(calls: &Calls<'_>) {
    let shared = calls.shared;
    let mut mix = Mix { calls, chance: shared.chance("mix"), model: draw_model(shared), producers: Vec::new() };
    for writer in Writer::ALL {
        mix.producers.push(mix.start_writer(writer).await);
    }
    for log in &mut mix.model.logs {
        log.topic_id = calls.next_id(log).await;
    }
    let actions = Action::draw_weighted(&mix.chance);
    while shared.is_loading() {
        let number = mix.chance.below(mix.model.logs.len() as u64) as usize;
        mix.act(*mix.chance.pick(&actions), number).await;
    }
    for writer in TRANSACTIONAL_WRITERS {
        mix.end_transaction(writer, Outcome::Committed).await;
    }
    for number in 0..mix.model.logs.len() {
        for action in [Action::Undelete, Action::Check, Action::Drain] {
            mix.act(action, number).await;
        }
    }
}

impl<'a> Calls<'a> {
    fn new(shared: &'a Shared, name: &str) -> Self {
        let network = shared.network(Arc::new(shared.chance(&format!("{name} over Kafka"))));
        let kafka = KafkaClient::new(network, shared.load.nodes, shared.chance(&format!("{name} gives up")));
        let last_problem = Mutex::new(Problem::unavailable(format!("the {name} did not end")));
        Self { shared, client: shared.client(name), kafka, streams: StreamConsumers::new(shared), last_problem }
    }

    /// Runs a load, and reports its last problem if it does not end soon after the faults.
    async fn finish_in_time(&self, load: impl Future<Output = ()>) {
        let shared = self.shared;
        let overdue = async {
            shared.reach(Phase::Settle).await;
            sleep(FINISH_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            () = load => {}
            () = overdue => {
                let Problem(violation, what) = &*self.last_problem.lock();
                shared.add(*violation, what.clone());
            }
        }
        shared.in_flight.send_modify(|count| *count -= 1);
    }

    async fn until_ok<T, E: Into<Problem>, F: Future<Output = Result<T, E>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> T {
        loop {
            let problem = match timeout(CALL_TIMEOUT, attempt()).await {
                Ok(Ok(value)) => return value,
                Ok(Err(problem)) => problem.into(),
                Err(_) => Problem::unavailable("a call of the mix got no answer"),
            };
            self.note(problem);
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// For a call whose late copy would undo the next action.
    async fn until_prompt<T, E: Into<Problem>, F: Future<Output = Result<T, E>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> T {
        loop {
            let began = Instant::now();
            let value = self.until_ok(&attempt).await;
            if began.elapsed() < PROMPT_WITHIN {
                return value;
            }
            sleep(STRAGGLER_TIME).await;
        }
    }

    /// Waits until the topic's name stands for another id than the model knows, and returns that.
    async fn next_id(&self, log: &Log) -> String {
        self.until_ok(|| async {
            let id = self.client.admin().describe_topic(&log.topic, false).await?.topic_id;
            (id != log.topic_id)
                .then_some(id)
                .ok_or_else(|| Problem::unavailable("a deleted topic is still listed"))
        })
        .await
    }

    fn note(&self, problem: Problem) {
        let mut last = self.last_problem.lock();
        if last.1 != problem.1 {
            self.shared.trace.note(format_args!("mix: not yet, {}", problem.1));
        }
        *last = problem;
    }
}
