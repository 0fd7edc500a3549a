//! The driver for the Rust client. `tests/e2e/clients/README.md` says what each role does.

mod lines;

use std::collections::HashMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{
    Client, ClientConfig, ClientError, CommitMode, ConsumerConfig, GroupConsumerConfig, MessageHandler, Offset,
    OutOfRange, Producer, ProducerConfig, ProducerRecord, QueueMessage, QueueWorkerConfig, StartPosition,
    TransactionConfig,
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::lines::{Failure, input, number, record_of, say, words_of};

type Outcome = Result<(), Failure>;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Err(Failure(kind, message)) = play(&arguments.iter().map(String::as_str).collect::<Vec<_>>()).await
    else {
        return ExitCode::SUCCESS;
    };
    say(format!("error {kind} {message}"));
    ExitCode::FAILURE
}

async fn play(arguments: &[&str]) -> Outcome {
    let client = Client::with_config(ClientConfig::from_env()?)?;
    let time = |ms| Duration::from_millis(number(ms));
    match *arguments {
        ["write", topic] => write(client, topic.to_owned()).await,
        ["send", topic] => send(&client, topic).await,
        ["read", topic, offset] => read(&client, topic, Offset(number(offset))).await,
        // This client keeps its membership by heartbeats, and needs no lease.
        ["consume", topic, group, _, work, ref failing @ ..] => {
            consume(&client, topic, group, time(work), failing).await
        }
        ["copy", from, to, group] => copy(&client, from, to, group).await,
        ["count", topic] => count(&client, topic).await,
        ["watch", topic, keys] => watch(client, topic, number(keys)).await,
        ["put", queue] => put(&client, queue).await,
        ["work", queue, _, work_ms] => work(&client, queue, time(work_ms)).await,
        _ => panic!("no role takes {arguments:?}"),
    }
}

fn sigterm() -> Signal {
    signal(SignalKind::terminate()).expect("a process may handle SIGTERM")
}

async fn write(client: Client, topic: String) -> Outcome {
    let producer = Arc::new(client.producer(ProducerConfig::default())?);
    let (mut lines, mut writers, mut tasks) = (input(), HashMap::new(), JoinSet::new());
    while let Some((key, value)) = lines.recv().await {
        let writer = writers.entry(key.clone()).or_insert_with(|| {
            let (sender, values) = mpsc::unbounded_channel();
            tasks.spawn(write_key(Arc::clone(&producer), topic.clone(), key, values));
            sender
        });
        writer.send(value).expect("its task runs");
    }
    drop(writers);
    tasks.join_all().await;
    Ok(())
}

async fn write_key(
    producer: Arc<Producer>,
    topic: String,
    key: String,
    mut values: mpsc::UnboundedReceiver<String>,
) {
    while let Some(value) = values.recv().await {
        let plain = value.trim_start_matches('!');
        let writing = async { producer.send(&topic, record_of(&key, plain)).await?.await };
        if plain != value {
            let _ = timeout(Duration::from_millis(1), writing).await;
            say(format!("cancelled {key} {plain}"));
            continue;
        }
        match writing.await {
            Ok(place) => say(format!("acked {key} {value} {} {}", place.partition, place.offset)),
            Err(error) => say(format!("failed {key} {value} {}", Failure::from(error).0)),
        }
    }
}

async fn send(client: &Client, topic: &str) -> Outcome {
    let (producer, mut lines) = (client.producer(ProducerConfig::default())?, input());
    while let Some((key, value)) = lines.recv().await {
        drop(producer.send(topic, record_of(&key, &value)).await?);
    }
    producer.flush().await?;
    say("flushed");
    Ok(())
}

async fn read(client: &Client, topic: &str, from: Offset) -> Outcome {
    let start = ConsumerConfig::starting_at(StartPosition::Offset(from));
    let mut consumer =
        client.consumer(topic, &[], ConsumerConfig { out_of_range: OutOfRange::Fail, ..start }).await?;
    let described = client.admin().describe_topic(topic, true).await?;
    let end = described.partitions[0].offsets.expect("the partition has a leader").high_watermark;
    while let Some(consumed) = consumer.next_record().await? {
        say(format!("record {}", words_of(&consumed.record)));
        if consumed.record.offset.0 + 1 >= end {
            break;
        }
    }
    Ok(())
}

async fn consume(client: &Client, topic: &str, group: &str, work: Duration, failing: &[&str]) -> Outcome {
    let config = GroupConsumerConfig {
        start: StartPosition::Earliest,
        out_of_range: OutOfRange::Fail,
        ..GroupConsumerConfig::new(group, [topic])
    };
    let (mut consumer, mut stop) = (client.group_consumer(config, ())?, sigterm());
    let outcome = loop {
        let next = tokio::select! {
                    // Asking for the next record marks the last one as processed.
                    biased;
                    _ = stop.recv() => {
        consumer.commit_soon();
        break Ok(());
        }
                    next = consumer.next() => next,
                };
        let record = match next {
            Ok(next) => next.record,
            Err(error) if error.code().is_some_and(|code| code.name() == "OFFSET_OUT_OF_RANGE") => {
                break Err(Failure("RecordsLost", error.to_string()));
            }
            Err(error) => break Err(error.into()),
        };
        if failing.iter().any(|value| record.value.as_deref() == Some(value.as_bytes())) {
            break Err(Failure("Handler", String::new()));
        }
        sleep(work).await;
        say(format!("processed {}", words_of(&record)));
    };
    // During an outage, nothing can be committed.
    let _ = timeout(Duration::from_secs(10), consumer.close()).await;
    outcome
}

async fn copy(client: &Client, from: &str, to: &str, group: &str) -> Outcome {
    let (mut producer, mut stop) =
        (client.transactional_producer(TransactionConfig::new(group)).await?, sigterm());
    let config = GroupConsumerConfig {
        start: StartPosition::Earliest,
        commit: CommitMode::ByHand,
        ..GroupConsumerConfig::new(group, [from])
    };
    let mut consumer = client.group_consumer(config.clone(), ())?;
    for turn in 1.. {
        let batch = tokio::select! {
            _ = stop.recv() => break,
            batch = consumer.next_batch() => batch?,
        };
        let (mut transaction, count) = (producer.begin().await?, batch.records.len());
        for record in batch.records {
            let copy =
                ProducerRecord::key_value(record.key.unwrap_or_default(), record.value.unwrap_or_default());
            drop(transaction.send(to, copy).await?);
        }
        if turn == 2 || transaction.send_offset(&mut consumer).await.is_err() {
            transaction.abort().await?;
            say("aborted");
            consumer.close().await?;
            consumer = client.group_consumer(config.clone(), ())?;
        } else {
            transaction.commit().await?;
            say(format!("copied {count}"));
        }
    }
    Ok(consumer.close().await?)
}

async fn count(client: &Client, topic: &str) -> Outcome {
    let (topic, mut lines) = (client.keyed_topic(topic).await?, input());
    while let Some((key, value)) = lines.recv().await {
        if value == "erase" {
            topic.erase(&key).await?;
        }
        let count = loop {
            let history = topic.history(&key).await?;
            let count = history.records.len().to_string();
            match topic.append(&history.version, [record_of(&key, &count)]).await {
                Err(ClientError::Conflict { .. }) => {}
                written => break written.map(|_| count)?,
            }
        };
        say(format!("counted {key} {count}"));
    }
    Ok(())
}

async fn watch(client: Client, topic: &str, keys: u32) -> Outcome {
    let (keyed, mut tasks) = (client.keyed_topic(topic).await?, JoinSet::new());
    for key in 0..keys {
        let mut watch = keyed.watch_latest(key.to_string()).await?;
        tasks.spawn(async move {
            loop {
                say(format!("changed {}", words_of(&watch.next_record().await?)));
            }
        });
    }
    tasks.spawn(write(client, topic.to_owned()));
    tasks.join_next().await.expect("there are tasks").expect("none panics")
}

async fn put(client: &Client, queue: &str) -> Outcome {
    let (queue, mut lines) = (client.queue(queue), input());
    while let Some((_, value)) = lines.recv().await {
        // This client gives a call up after 30 seconds, which is less than the longest outage.
        while let Err(error) = queue.put(value.clone()).await {
            if !error.is_retriable() {
                return Err(error.into());
            }
        }
        say(format!("put {value}"));
    }
    Ok(())
}

/// Takes this long for a message.
struct Handler(Duration);

impl MessageHandler for Handler {
    type Error = String;

    async fn handle(&self, message: QueueMessage) -> Result<(), String> {
        let body = message.text().into_owned();
        if body == "bad" || body == "poison" || body == "flaky" && message.returns == 0 {
            return Err(body);
        }
        sleep(self.0).await;
        say(format!("worked {body}"));
        Ok(())
    }

    fn is_permanent(&self, error: &String) -> bool {
        error == "poison"
    }
}

async fn work(client: &Client, queue: &str, time: Duration) -> Outcome {
    let (config, mut stop) = (QueueWorkerConfig { attempts_max: 2, ..QueueWorkerConfig::default() }, sigterm());
    let mut worker = client.queue(queue).work_with(config, Handler(time))?;
    tokio::select! {
        ended = worker.wait() => Ok(ended?),
        _ = stop.recv() => Ok(worker.stop().await?),
    }
}
