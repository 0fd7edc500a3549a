//! Runs the workloads on Highwater, using the default settings of the Rust client. Kafka's producer is
//! configured to match: idempotent, batches of at most 64 KiB, a linger time of 5 ms, and five batches in
//! flight.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_benches::{BenchError, Quantiles, UnaryCallers};
use highwater_client::{
    Client, ClientConfig, ConsumerConfig, Delivery, Producer, ProducerConfig, ProducerRecord, StartPosition, v1,
};
use highwater_types::PartitionIndex;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::workload::{Run, Workload, WorkloadSize};
use crate::{ready_batches, ready_over_kafka};

/// Number of bursts per second when producing at a constant rate. Kafka's tool uses the same number.
const BURSTS_PER_SECOND: usize = 500;

/// A running Highwater cluster.
#[derive(Clone)]
pub(crate) struct Highwater {
    pub(crate) client: Client,
    /// Configuration of the client, for more clients like it.
    pub(crate) config: ClientConfig,
    /// Address of the node that callers and consumers connect to.
    pub(crate) address: String,
    /// Prefix of the topic names.
    pub(crate) topic_prefix: &'static str,
    /// Value of the topic setting `durability`.
    pub(crate) durability: String,
    pub(crate) load: WorkloadSize,
    pub(crate) processes: Vec<u32>,
}

impl Highwater {
    pub(crate) async fn prepare(&self, workload: Workload, size: usize) -> Result<(), BenchError> {
        let topic = self.topic(workload, size);
        let request = v1::CreateTopicRequest {
            name: topic.clone(),
            partitions: self.load.partitions(workload),
            replication_factor: self.load.replicas,
            configs: [("durability".to_owned(), self.durability.clone())].into(),
            ..v1::CreateTopicRequest::default()
        };
        self.client.admin().create_topic(request).await?;
        if workload == Workload::Reading {
            self.produce(&topic, size, self.load.records(workload, size)).await?;
        }
        Ok(())
    }

    pub(crate) async fn delete_topic(&self, workload: Workload, size: usize) -> Result<(), BenchError> {
        let topic = self.topic(workload, size);
        let request = v1::DeleteTopicRequest { topic, ..v1::DeleteTopicRequest::default() };
        self.client.admin().delete_topic(request).await?;
        Ok(())
    }

    /// Runs the workload once with a new producer or consumer.
    pub(crate) async fn run(&self, workload: Workload, size: usize) -> Result<Run, BenchError> {
        let (topic, records) = (self.topic(workload, size), self.load.records(workload, size));
        match workload {
            Workload::Batches => self.produce(&topic, size, records).await,
            Workload::Singles => self.produce_singles(&topic, size, records).await,
            Workload::Clients => self.produce_with_clients(&topic, size, records).await,
            Workload::Callers => {
                let callers = UnaryCallers::connect(&self.address, self.load.callers).await?;
                let (records_per_second, _) = callers.produce((&topic, 1), size, records).await?;
                Ok(Run { records, records_per_second, latency: None })
            }
            Workload::Partitions => self.produce_to_each(&topic, size, records).await,
            Workload::Reading => self.read(&topic, records).await,
            Workload::Paced => self.produce_paced(&topic, size, records).await,
        }
    }

    async fn produce(&self, topic: &str, size: usize, records: usize) -> Result<Run, BenchError> {
        let (producer, value) = (self.client.producer(ProducerConfig::default())?, value(size));
        let began = Instant::now();
        for _ in 0..records {
            drop(producer.send(topic, ProducerRecord::value(value.clone())).await?);
        }
        finish(producer, records, began).await
    }

    async fn produce_singles(&self, topic: &str, size: usize, records: usize) -> Result<Run, BenchError> {
        let (producer, value) = (producer_without_linger(&self.client)?, value(size));
        let mut waiting: VecDeque<Delivery> = VecDeque::with_capacity(self.load.open);
        let began = Instant::now();
        for _ in 0..records {
            if waiting.len() >= self.load.open
                && let Some(oldest) = waiting.pop_front()
            {
                oldest.await?;
            }
            waiting.push_back(producer.send(topic, ProducerRecord::value(value.clone())).await?);
        }
        finish(producer, records, began).await
    }

    /// Produces with several clients. Each waits for the acknowledgement of a record before it sends the next
    /// one.
    async fn produce_with_clients(&self, topic: &str, size: usize, records: usize) -> Result<Run, BenchError> {
        let (value, each) = (value(size), records / self.load.callers);
        let mut producers = Vec::new();
        for _ in 0..self.load.callers {
            let producer = producer_without_linger(&self.new_client()?)?;
            producer.partition_count(topic).await?;
            producers.push(producer);
        }
        let (began, mut senders) = (Instant::now(), JoinSet::new());
        for producer in producers {
            let (topic, value) = (topic.to_owned(), value.clone());
            senders.spawn(async move {
                for _ in 0..each {
                    producer.send(&topic, ProducerRecord::value(value.clone())).await?.await?;
                }
                Ok::<_, BenchError>(())
            });
        }
        join_all(senders).await?;
        let (records, seconds) = (each * self.load.callers, began.elapsed().as_secs_f64());
        Ok(Run { records, records_per_second: records as f64 / seconds, latency: None })
    }

    /// Produces or fetches batches without a client library: over gRPC, or in Kafka's protocol if there is a `kafka` address.
    pub(crate) async fn run_ready_made(
        &self,
        workload: Workload,
        size: usize,
        kafka: Option<&str>,
    ) -> Result<Run, BenchError> {
        let (topic, records) = (self.topic(workload, size), self.load.records(workload, size));
        let leader = self.leader_address(&topic).await?;
        let (records, spent) = match (workload, kafka) {
            (Workload::Reading, None) => (records, ready_batches::fetch(&leader, &topic, records).await?),
            (Workload::Reading, Some(kafka)) => {
                (records, ready_over_kafka::fetch(kafka, &topic, records).await?)
            }
            (_, None) => ready_batches::produce(&leader, &topic, size, records).await?,
            (_, Some(kafka)) => ready_over_kafka::produce(kafka, &topic, size, records).await?,
        };
        Ok(Run { records, records_per_second: records as f64 / spent.as_secs_f64(), latency: None })
    }

    /// Returns the address of the node that leads the topic's first partition.
    async fn leader_address(&self, topic: &str) -> Result<String, BenchError> {
        let admin = self.client.admin();
        let partition = admin.describe_topic(topic, false).await?.partitions.into_iter().next();
        let leader = partition.and_then(|partition| partition.leader_node_id);
        let nodes = admin.describe_cluster().await?.nodes.into_iter();
        let address = nodes.filter(|node| Some(node.node_id) == leader).map(|node| node.address).next();
        address.ok_or(BenchError::Gone)
    }

    /// Produces to all partitions, with at most one unacknowledged record per partition.
    async fn produce_to_each(&self, topic: &str, size: usize, records: usize) -> Result<Run, BenchError> {
        let (producer, value) = (Arc::new(producer_without_linger(&self.client)?), value(size));
        let partitions = self.load.partitions(Workload::Partitions);
        let each = records.div_ceil(partitions.max(1) as usize);
        let (began, mut senders) = (Instant::now(), JoinSet::new());
        for partition in (0..partitions).map(PartitionIndex) {
            let (producer, topic, value) = (Arc::clone(&producer), topic.to_owned(), value.clone());
            senders.spawn(async move {
                for _ in 0..each {
                    let record =
                        ProducerRecord { partition: Some(partition), ..ProducerRecord::value(value.clone()) };
                    producer.send(&topic, record).await?.await?;
                }
                Ok::<_, BenchError>(())
            });
        }
        join_all(senders).await?;
        let (records, seconds) = (each * partitions as usize, began.elapsed().as_secs_f64());
        Ok(Run { records, records_per_second: records as f64 / seconds, latency: None })
    }

    /// Produces at a constant rate. Latency is measured from a record's scheduled send time, even if the
    /// record was sent late.
    async fn produce_paced(&self, topic: &str, size: usize, records: usize) -> Result<Run, BenchError> {
        let (producer, value) = (producer_without_linger(&self.client)?, value(size));
        let (sent, mut deliveries) = mpsc::unbounded_channel::<(Instant, Delivery)>();
        let collecting = tokio::spawn(async move {
            let mut times = Vec::with_capacity(records);
            while let Some((due, delivery)) = deliveries.recv().await {
                delivery.await?;
                times.push(due.elapsed());
            }
            Ok::<_, BenchError>(Quantiles::of(times))
        });
        // Load the topic's metadata, because `try_send` fails without it.
        producer.partition_count(topic).await?;
        let (rate, burst, began) = (self.load.rate, self.load.rate.div_ceil(BURSTS_PER_SECOND), Instant::now());
        let topic = topic.to_owned();
        // Tokio's timers can be a millisecond late, so send from a blocking thread.
        let sending = tokio::task::spawn_blocking(move || {
            for number in 0..records {
                let due =
                    began + Duration::from_secs(1).mul_f64((number - number % burst) as f64 / rate as f64);
                thread::sleep(due.saturating_duration_since(Instant::now()));
                let delivery = producer.try_send(&topic, &ProducerRecord::value(value.clone()))?;
                // Sending fails only if the collecting task has failed. That task's error is returned below.
                let _ = sent.send((due, delivery));
            }
            Ok::<Producer, BenchError>(producer)
        });
        let producer = sending.await.map_err(|_| BenchError::Gone)??;
        let run = finish(producer, records, began).await?;
        let times = collecting.await.map_err(|_| BenchError::Gone)??;
        Ok(Run { latency: Some([times.percentile(50), times.percentile(99)]), ..run })
    }

    async fn read(&self, topic: &str, records: usize) -> Result<Run, BenchError> {
        let (began, mut readers, mut read) = (Instant::now(), JoinSet::new(), 0);
        for _ in 0..self.load.readers {
            let (client, topic) = (self.new_client()?, topic.to_owned());
            readers.spawn(async move {
                let config = ConsumerConfig::starting_at(StartPosition::Earliest);
                let mut consumer = client.consumer(&topic, &[], config).await?;
                let mut read = 0;
                while read < records {
                    read += consumer.next_batch().await?.ok_or(BenchError::Gone)?.records.len();
                }
                Ok::<_, BenchError>(read)
            });
        }
        while let Some(count) = readers.join_next().await {
            read += count.map_err(|_| BenchError::Gone)??;
        }
        Ok(Run {
            records: read,
            records_per_second: read as f64 / began.elapsed().as_secs_f64(),
            latency: None,
        })
    }

    /// Creates a client with its own connections.
    fn new_client(&self) -> Result<Client, BenchError> {
        let servers = vec![self.address.clone()];
        Ok(Client::with_config(ClientConfig { servers, ..self.config.clone() })?)
    }

    pub(crate) fn topic(&self, workload: Workload, size: usize) -> String {
        format!("{}-{}-{}-{size}", self.topic_prefix, workload.name().replace(' ', "-"), self.durability)
    }
}

/// Creates a producer that sends every record immediately.
fn producer_without_linger(client: &Client) -> Result<Producer, BenchError> {
    Ok(client.producer(ProducerConfig { linger: Duration::ZERO, ..ProducerConfig::default() })?)
}

/// Waits until all tasks have finished.
async fn join_all(mut tasks: JoinSet<Result<(), BenchError>>) -> Result<(), BenchError> {
    while let Some(task) = tasks.join_next().await {
        task.map_err(|_| BenchError::Gone)??;
    }
    Ok(())
}

fn value(size: usize) -> Bytes {
    Bytes::from(vec![b'x'; size])
}

/// Waits for all acknowledgements and calculates the rate.
async fn finish(producer: Producer, records: usize, began: Instant) -> Result<Run, BenchError> {
    producer.flush().await?;
    let seconds = began.elapsed().as_secs_f64();
    producer.close().await?;
    Ok(Run { records, records_per_second: records as f64 / seconds, latency: None })
}
