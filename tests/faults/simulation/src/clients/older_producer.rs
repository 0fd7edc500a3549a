//! A transactional producer before version 2 of KIP-890. All its transactions have the same epoch, so only their numbers keep
//! them apart. Its aborts race with its batches, and copies of its `EndTxn` arrive during the next transaction (KAFKA-17754).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use highwater_histories::TransactionOutcome;
use highwater_kafka_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use highwater_kafka_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use highwater_kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode, Message};
use highwater_records::BatchBuilder;
use highwater_transaction_load::{Ledger, PARTITIONS, TOPIC, TRANSACTION_TIMEOUT};
use highwater_types::{ProducerEpoch, ProducerId, Sequence, TimestampMs};
use tokio::time::{sleep, timeout};

use super::kafka_connection::KafkaConnection;
use super::{Shared, impatience};
use crate::machine::name_of;
use crate::network::{KAFKA_PORT, SimNetwork};
use crate::seeded_random::SeededRandom;

const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Of all four APIs.
const VERSION: i16 = 3;

/// Gets a new epoch after any request whose outcome it does not know (KIP-360).
pub(super) async fn run(shared: &Shared, ledger: &Ledger, number: u32) {
    let id = format!("older-{}-{number}", shared.seed);
    let chance = Arc::new(shared.chance(&id));
    let network = shared.network(Arc::clone(&chance));
    let mut producer = Producer { ledger, chance, network, nodes: shared.load.nodes, id, identity: (-1, -1) };
    loop {
        producer.use_one_epoch().await;
        sleep(Duration::from_millis(20)).await;
    }
}

struct Producer<'a> {
    ledger: &'a Ledger,
    chance: Arc<SeededRandom>,
    network: SimNetwork,
    nodes: u64,
    id: String,
    /// Producer id and epoch.
    identity: (i64, i16),
}

/// The presumed leader of a partition, and the next sequence number there.
#[derive(Default)]
struct Route {
    index: i32,
    leader: Option<KafkaConnection>,
    sequence: i32,
}

impl Producer<'_> {
    async fn use_one_epoch(&mut self) -> Option<()> {
        let node = self.any_node();
        let mut coordinator = self.connect(node).await?;
        let transaction_timeout_ms = TRANSACTION_TIMEOUT.as_millis().try_into().ok()?;
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms,
            ..Default::default()
        };
        let assigned: InitProducerIdResponse =
            self.call(&mut coordinator, Api::InitProducerId, &request).await?;
        self.identity =
            (assigned.error_code == 0).then_some((assigned.producer_id, assigned.producer_epoch))?;
        let mut routes: Vec<_> =
            (0..PARTITIONS as i32).map(|index| Route { index, ..Route::default() }).collect();
        let (mut late, mut commits) = (None, false);
        loop {
            // Whatever outlives an abort becomes visible with the next commit.
            commits = !commits || self.chance.one_in(4);
            let number = self.ledger.begin();
            for _ in 0..self.chance.below(2) + u64::from(commits) {
                self.add_partitions(&mut coordinator).await?;
                self.produce(&mut routes[self.chance.below(PARTITIONS.into()) as usize], number)
                    .await?
                    .then_some(())?;
                if let Some((mut connection, commits)) = late.take().filter(|_| self.chance.one_in(3)) {
                    self.end(&mut connection, commits).await;
                }
                sleep(if self.chance.one_in(100) {
                    TRANSACTION_TIMEOUT
                } else {
                    Duration::from_millis(self.chance.below(40))
                })
                .await;
            }
            self.add_partitions(&mut coordinator).await?;
            let mut connection = self.connect(node).await?;
            if commits {
                self.ledger.set_outcome(number, TransactionOutcome::Unknown);
                self.end(&mut connection, true).await?;
                self.ledger.set_outcome(number, TransactionOutcome::Committed);
            } else {
                let abort = async {
                    sleep(Duration::from_millis(self.chance.below(80))).await;
                    self.end(&mut connection, false).await
                };
                let (produced, aborted) =
                    join(join_all(routes.iter_mut().map(|route| self.produce(route, number))), abort).await;
                aborted.filter(|()| produced.iter().all(Option::is_some))?;
            }
            late = Some((connection, commits));
        }
    }

    async fn add_partitions(&self, coordinator: &mut KafkaConnection) -> Option<()> {
        let (producer_id, producer_epoch) = self.identity;
        let topics = vec![AddPartitionsToTxnTopic {
            name: TOPIC.to_owned(),
            partitions: (0..PARTITIONS as i32).collect(),
        }];
        let request = AddPartitionsToTxnRequest {
            transactional_id: self.id.clone(),
            producer_id,
            producer_epoch,
            topics,
        };
        let added: AddPartitionsToTxnResponse =
            self.call(coordinator, Api::AddPartitionsToTxn, &request).await?;
        (added.results_by_topic[0].results_by_partition[0].partition_error_code == 0).then_some(())
    }

    /// Returns `false` if the transaction has ended before the record arrived.
    async fn produce(&self, route: &mut Route, number: usize) -> Option<bool> {
        let ((id, epoch), index) = (self.identity, route.index);
        let mut batch = BatchBuilder::new().transactional(true).producer(
            ProducerId(id),
            ProducerEpoch(epoch),
            Sequence(route.sequence),
        );
        batch.append(None, Some(self.ledger.value(number).as_bytes()), &[], TimestampMs(0)).ok()?;
        let partition_data =
            vec![PartitionProduceData { index, records: Some(batch.build().ok()?.into_bytes()) }];
        let topic_data =
            vec![TopicProduceData { name: TOPIC.to_owned(), partition_data, ..Default::default() }];
        let request =
            ProduceRequest { transactional_id: Some(self.id.clone()), acks: -1, timeout_ms: 1000, topic_data };
        // 0 stands for the known leader. After a retry, a refusal does not prove that the record is missing.
        for node in u64::from(route.leader.is_none())..=self.nodes {
            let mut leader = match route.leader.take() {
                Some(leader) => leader,
                None => self.connect(node).await?,
            };
            let produced: ProduceResponse = self.call(&mut leader, Api::Produce, &request).await?;
            let code = produced.responses[0].partition_responses[0].error_code;
            if code != ErrorCode::NotLeaderOrFollower.code() {
                *route = Route { index, leader: Some(leader), sequence: route.sequence + i32::from(code == 0) };
                return (code == 0 || (code == ErrorCode::InvalidTxnState.code() && node == 0))
                    .then_some(code == 0);
            }
        }
        None
    }

    async fn end(&self, coordinator: &mut KafkaConnection, committed: bool) -> Option<()> {
        let (producer_id, producer_epoch) = self.identity;
        let request =
            EndTxnRequest { transactional_id: self.id.clone(), producer_id, producer_epoch, committed };
        (self.call::<EndTxnResponse>(coordinator, Api::EndTxn, &request).await?.error_code == 0).then_some(())
    }

    fn any_node(&self) -> u64 {
        1 + self.chance.below(self.nodes)
    }

    async fn connect(&self, node: u64) -> Option<KafkaConnection> {
        timeout(
            ATTEMPT_TIMEOUT,
            KafkaConnection::open(&self.network, &format!("{}:{KAFKA_PORT}", name_of(node))),
        )
        .await
        .ok()?
        .ok()
    }

    /// Returns `None` if the outcome is unknown. The caller then closes the connection.
    async fn call<T: Message>(
        &self,
        connection: &mut KafkaConnection,
        api: Api,
        request: &impl Message,
    ) -> Option<T> {
        let patience = impatience::now_and_then(&self.chance).unwrap_or(ATTEMPT_TIMEOUT);
        timeout(patience, connection.call(api, VERSION, request)).await.ok()?.ok()
    }
}
