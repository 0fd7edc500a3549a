//! Loads an existing topic with the Rust client, and prints the result as JSON. `benches/report` starts the
//! nodes, repeats the runs and measures the CPU time.
#![expect(clippy::print_stdout, reason = "prints its result to standard output")]

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::Bytes;
use clap::{Parser, Subcommand};
use highwater_client::{
    Client, ClientConfig, ClientError, PartitionIndex, Producer, ProducerConfig, ProducerRecord, Profile,
};
use highwater_test_features as _;
use tokio::task::JoinSet;
use tokio::time::interval;

/// The minimum time between two records for one partition, while `failover` waits.
const FAILOVER_PACE: Duration = Duration::from_millis(50);

/// Loads an existing topic with the Rust client, and prints the result as JSON
#[derive(Parser)]
struct Arguments {
    /// The gRPC addresses of the nodes
    #[arg(long, value_delimiter = ',', required = true, value_name = "HOST:PORT,…")]
    servers: Vec<String>,
    /// The profile with which to log in to a cluster with TLS
    #[arg(long, value_name = "FILE")]
    profile: Option<PathBuf>,
    /// The name of the topic
    #[arg(long)]
    topic: String,
    /// The size of a value, in bytes
    #[arg(long, default_value_t = 100)]
    size: usize,
    #[command(subcommand)]
    workload: Workload,
}

#[derive(Subcommand)]
enum Workload {
    /// One producer with default settings sends RECORDS as fast as it can
    Batches { records: u32 },
    /// Each of CLIENTS has its own connections, and waits for each acknowledgement. Together, they send RECORDS
    Clients { clients: u32, records: u32 },
    /// Each partition gets BATCHES with one record
    SmallBatches { batches: u32 },
    /// Each of PARTITIONS gets one record at a time. Close the input once their leader is killed, to get the
    /// milliseconds until each acknowledges a later record
    Failover { partitions: Vec<u32> },
}

#[tokio::main]
async fn main() -> Result<(), ClientError> {
    let Arguments { servers, profile, topic, size, workload } = Arguments::parse();
    let config = match profile {
        Some(path) => ClientConfig { servers, ..ClientConfig::from_profile(&Profile::read(&path)?) },
        None => ClientConfig::new(servers),
    };
    let load = Load { config, topic, value: Bytes::from(vec![b'x'; size]) };
    let result = match workload {
        Workload::Batches { records } => load.batches(records).await?,
        Workload::Clients { clients, records } => load.clients(clients, records).await?,
        Workload::SmallBatches { batches } => load.small_batches(batches).await?,
        Workload::Failover { partitions } => load.failover(partitions).await?,
    };
    println!("{result}");
    Ok(())
}

#[derive(Clone)]
struct Load {
    config: ClientConfig,
    topic: String,
    value: Bytes,
}

impl Load {
    async fn batches(&self, records: u32) -> Result<String, ClientError> {
        let producer = self.connect(ProducerConfig::default()).await?;
        let began = Instant::now();
        for _ in 0..records {
            drop(producer.send(&self.topic, self.record(None)).await?);
        }
        producer.flush().await?;
        Ok(rate(records, began))
    }

    async fn clients(&self, clients: u32, records: u32) -> Result<String, ClientError> {
        let mut producers = Vec::new();
        for _ in 0..clients {
            producers.push(self.connect(without_linger()).await?);
        }
        let (each, began, mut senders) = (records / clients.max(1), Instant::now(), JoinSet::new());
        for producer in producers {
            let load = self.clone();
            senders.spawn(async move {
                for _ in 0..each {
                    producer.send(&load.topic, load.record(None)).await?.await?;
                }
                Ok::<(), ClientError>(())
            });
        }
        for result in senders.join_all().await {
            result?;
        }
        Ok(rate(each * clients, began))
    }

    async fn small_batches(&self, batches: u32) -> Result<String, ClientError> {
        let producer = self.connect(ProducerConfig { batch_bytes: 1, ..without_linger() }).await?;
        let (partitions, began) = (producer.partition_count(&self.topic).await?, Instant::now());
        for _ in 0..batches {
            for partition in 0..partitions {
                drop(producer.send(&self.topic, self.record(Some(partition))).await?);
            }
            // If all batches were queued at once, some would exceed the delivery timeout.
            producer.flush().await?;
        }
        Ok(rate(batches * partitions, began))
    }

    async fn failover(&self, partitions: Vec<u32>) -> Result<String, ClientError> {
        let producer = Arc::new(self.connect(without_linger()).await?);
        let killed_at = Arc::new(OnceLock::<Instant>::new());
        let mut senders = JoinSet::new();
        for partition in partitions {
            let (load, producer, killed_at) = (self.clone(), Arc::clone(&producer), Arc::clone(&killed_at));
            senders.spawn(async move {
                let mut pace = interval(FAILOVER_PACE);
                loop {
                    pace.tick().await;
                    // The killed node might have acknowledged a record that was sent before the kill.
                    let kill_before_sending = killed_at.get().copied();
                    producer.send(&load.topic, load.record(Some(partition))).await?.await?;
                    if let Some(kill) = kill_before_sending {
                        return Ok::<f64, ClientError>(kill.elapsed().as_secs_f64() * 1e3);
                    }
                }
            });
        }
        // Unlike a blocking task, a thread lets the program end with an error while its input is open.
        thread::spawn(move || {
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            killed_at.get_or_init(Instant::now);
        });
        let times_ms = senders.join_all().await.into_iter().collect::<Result<Vec<f64>, ClientError>>()?;
        Ok(format!("{times_ms:?}"))
    }

    /// Returns a producer with its own connections. It knows the topic, so that a run does not time the login.
    async fn connect(&self, config: ProducerConfig) -> Result<Producer, ClientError> {
        let producer = Client::with_config(self.config.clone())?.producer(config)?;
        producer.partition_count(&self.topic).await?;
        Ok(producer)
    }

    fn record(&self, partition: Option<u32>) -> ProducerRecord {
        ProducerRecord { partition: partition.map(PartitionIndex), ..ProducerRecord::value(self.value.clone()) }
    }
}

fn without_linger() -> ProducerConfig {
    ProducerConfig { linger: Duration::ZERO, ..ProducerConfig::default() }
}

fn rate(records: u32, began: Instant) -> String {
    format!(r#"{{"records": {records}, "rate": {}}}"#, f64::from(records) / began.elapsed().as_secs_f64())
}
