//! Producers that send at a constant rate throughout the run.
//!
//! Each producer cycles through all partitions of its topics. A patient producer retries for longer than any
//! fault lasts, so it must never return an error. An impatient producer gives up early, so the outcome of
//! some of its records remains unknown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_checker::{RecordId, Violation};
use highwater_client::{ClientError, Delivery, Producer, ProducerConfig, ProducerRecord};
use highwater_crash::{TestError, record};
use highwater_types::PartitionIndex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::clients::Clients;
use crate::run_state::RunState;
use crate::test_partition::TestPartition;
use crate::topics::TOPICS;

const PATIENT_TIMEOUT: Duration = Duration::from_secs(120);
const IMPATIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of in-flight records per producer and partition. Producers do not reach this limit even
/// during the longest fault.
const IN_FLIGHT_MAX: usize = 20_000;

/// Settings of a producer.
#[derive(Debug, Clone, Copy)]
struct Kind {
    is_idempotent: bool,
    is_patient: bool,
}

/// Settings of all producers, indexed by producer number.
const PRODUCERS: [Kind; 5] = [
    Kind { is_idempotent: true, is_patient: true },
    Kind { is_idempotent: true, is_patient: true },
    Kind { is_idempotent: true, is_patient: false },
    Kind { is_idempotent: false, is_patient: true },
    Kind { is_idempotent: false, is_patient: false },
];

/// The running producers.
pub struct Producers {
    stopping: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Result<(), TestError>>>,
}

impl Producers {
    /// Starts all producers, each with its own client. Each producer sends one record per `period`.
    ///
    /// # Errors
    /// Returns an error if a client cannot be created.
    pub fn start(clients: &Clients, state: &Arc<RunState>, period: Duration) -> Result<Self, TestError> {
        let stopping = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for (number, kind) in (0..).zip(PRODUCERS) {
            let config = ProducerConfig {
                delivery_timeout: if kind.is_patient { PATIENT_TIMEOUT } else { IMPATIENT_TIMEOUT },
                idempotence: kind.is_idempotent,
                ..ProducerConfig::default()
            };
            let sender = Sender {
                number,
                kind,
                producer: clients.of_all()?.producer(config)?,
                state: Arc::clone(state),
                stopping: Arc::clone(&stopping),
                period,
            };
            tasks.push(tokio::spawn(sender.run()));
        }
        Ok(Self { stopping, tasks })
    }

    /// Stops sending, and waits until the outcome of every record is known.
    ///
    /// # Errors
    /// Returns an error if a producer's task failed.
    pub async fn finish(self) -> Result<(), TestError> {
        self.stopping.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.map_err(|error| TestError::Broken(error.to_string()))??;
        }
        Ok(())
    }
}

struct Sender {
    number: u32,
    kind: Kind,
    producer: Producer,
    state: Arc<RunState>,
    stopping: Arc<AtomicBool>,
    period: Duration,
}

struct InFlight {
    id: RecordId,
    sent_at: Instant,
    delivery: Delivery,
}

impl Sender {
    async fn run(self) -> Result<(), TestError> {
        // Each partition has its own collector, so that an unavailable partition does not delay the
        // acknowledgements of the others.
        let (mut in_flight, mut collectors) = (BTreeMap::new(), Vec::new());
        let partitions: Vec<TestPartition> = TestPartition::all()
            .filter(|partition| TOPICS[partition.topic].is_idempotent == self.kind.is_idempotent)
            .collect();
        for partition in &partitions {
            let (sender, receiver) = mpsc::channel(IN_FLIGHT_MAX);
            in_flight.insert(*partition, sender);
            collectors.push(tokio::spawn(collect(*partition, receiver, Arc::clone(&self.state), self.kind)));
        }
        let mut next = Instant::now();
        for (number, partition) in (0..).zip(partitions.iter().cycle()) {
            sleep_until(next).await;
            if self.stopping.load(Ordering::Relaxed) {
                break;
            }
            // After a delay, do not send faster to catch up.
            next = Instant::now().max(next + self.period);
            let id = RecordId { producer: self.number, number };
            if let Some(sent) = self.send(*partition, id).await {
                // Ignore the error: it means that the collector panicked, which is reported below.
                let _ = in_flight[partition].send(sent).await;
            }
        }
        drop(in_flight);
        for collector in collectors {
            collector.await.map_err(|error| TestError::Broken(error.to_string()))?;
        }
        Ok(())
    }

    async fn send(&self, partition: TestPartition, id: RecordId) -> Option<InFlight> {
        let record = ProducerRecord {
            partition: Some(PartitionIndex(partition.partition)),
            ..ProducerRecord::value(record::value(id, self.state.seed))
        };
        self.state.history.lock().sending(id, &partition, self.kind.is_idempotent);
        let sent_at = Instant::now();
        match self.producer.send(TOPICS[partition.topic].name, record).await {
            Ok(delivery) => Some(InFlight { id, sent_at, delivery }),
            Err(error) => {
                report_failure(&self.state, self.kind, partition, id, &error);
                None
            }
        }
    }
}

async fn collect(
    partition: TestPartition,
    mut in_flight: mpsc::Receiver<InFlight>,
    state: Arc<RunState>,
    kind: Kind,
) {
    while let Some(InFlight { id, sent_at, delivery }) = in_flight.recv().await {
        match delivery.wait().await {
            Ok(delivered) => {
                state.history.lock().acknowledged(id, delivered.offset);
                state.unavailability.lock().acknowledged(partition, sent_at, Instant::now());
            }
            Err(error) => report_failure(&state, kind, partition, id, &error),
        }
    }
}

fn report_failure(state: &RunState, kind: Kind, partition: TestPartition, id: RecordId, error: &ClientError) {
    let is_unknown = match error {
        ClientError::DeliveryTimeout { outcome_unknown, .. } => *outcome_unknown,
        ClientError::OutcomeUnknown(_) => true,
        _ => false,
    };
    let mut history = state.history.lock();
    if !is_unknown {
        history.refused(id);
    }
    if kind.is_patient {
        let what = format!("{partition}: a patient producer gave up {id}: {error}");
        history.add(Violation::ErrorSurfaced, what);
    }
}
