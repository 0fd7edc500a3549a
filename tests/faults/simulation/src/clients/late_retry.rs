//! An idempotent producer that sends the same batch throughout the run, as if each response got lost. An ordinary retry
//! follows within a second, so it hardly ever reaches a leader that has restarted since it applied the batch.

use std::sync::Arc;
use std::time::Duration;

use highwater_checker::{RecordId, Violation};
use highwater_kafka_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, Message};
use highwater_records::BatchBuilder;
use highwater_types::{Clock as _, Offset, ProducerEpoch, ProducerId, Sequence};
use tokio::time::{sleep, timeout};

use super::kafka_connection::KafkaConnection;
use super::{Shared, value_of};
use crate::clock::MachineClock;
use crate::machine::name_of;
use crate::network::KAFKA_PORT;
use crate::seeded_random::SeededRandom;

const RECORD: RecordId = RecordId { producer: 999, number: 0 };
const PAUSE: Duration = Duration::from_millis(200);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Of both APIs.
const VERSION: i16 = 3;

pub(super) async fn run(shared: Arc<Shared>) {
    let chance = Arc::new(shared.chance("late retry"));
    let partition = chance.pick(&shared.load.partitions()).clone();
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let assigned = loop {
        match call::<InitProducerIdResponse>(&shared, &chance, Api::InitProducerId, &request).await {
            Some(assigned) if assigned.error_code == 0 => break assigned,
            _ => sleep(PAUSE).await,
        }
    };
    let mut batch = BatchBuilder::new().producer(
        ProducerId(assigned.producer_id),
        ProducerEpoch(assigned.producer_epoch),
        Sequence(0),
    );
    batch
        .append(None, Some(&value_of(RECORD, 0)), &[], MachineClock::default().now())
        .expect("the record is small");
    let records = Some(batch.build().expect("the batch has a record").into_bytes());
    let partition_data = vec![PartitionProduceData { index: partition.partition.0.cast_signed(), records }];
    let topic_data =
        vec![TopicProduceData { name: partition.topic.clone(), partition_data, ..Default::default() }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 500, topic_data };
    shared.history.lock().sending(RECORD, &partition, true);
    let mut first = None;
    while shared.is_loading() {
        let produced: Option<ProduceResponse> = call(&shared, &chance, Api::Produce, &request).await;
        let response = produced.as_ref().map(|produced| &produced.responses[0].partition_responses[0]);
        if let Some(offset) =
            response.filter(|response| response.error_code == 0).map(|response| Offset(response.base_offset))
        {
            let first = *first.get_or_insert(offset);
            if offset != first {
                shared.add(
                    Violation::Duplicated,
                    format!("{partition}: a retry of the batch at {first} got offset {offset}"),
                );
            }
        }
        sleep(PAUSE).await;
    }
}

/// Sends a request to a random node.
async fn call<T: Message>(
    shared: &Shared,
    chance: &Arc<SeededRandom>,
    api: Api,
    request: &impl Message,
) -> Option<T> {
    let address = format!("{}:{KAFKA_PORT}", name_of(1 + chance.below(shared.load.nodes)));
    let network = shared.network(Arc::clone(chance));
    let called = async { KafkaConnection::open(&network, &address).await?.call(api, VERSION, request).await };
    timeout(ATTEMPT_TIMEOUT, called).await.ok()?.ok()
}
