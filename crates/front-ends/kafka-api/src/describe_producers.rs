//! `DescribeProducers`: the idempotent producers known to the partitions on this node.

use std::collections::{BTreeMap, BTreeSet};

use highwater_gateway::{ActiveProducer, BrokerError, Grant, to};
use highwater_kafka_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, ProducerState, TopicRequest,
    TopicResponse,
};

use crate::errors;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;

/// Markers need no coordinator epoch here, because they have their transaction's number.
const NO_COORDINATOR: i32 = -1;

impl Handler {
    pub(crate) fn describe_producers(
        &self,
        call: &Call,
        request: DescribeProducersRequest,
    ) -> DescribeProducersResponse {
        // Describe each partition only once, even if the request repeats it. Otherwise, a small request could
        // cause a huge response.
        let mut asked: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for TopicRequest { name, partition_indexes } in request.topics {
            asked.entry(name).or_default().extend(partition_indexes);
        }
        let topics = asked.into_iter().map(|(name, partition_indexes)| {
            let grant = call.session.grant(to::DescribeProducers, &name);
            let partitions = partition_indexes.into_iter().map(|index| self.producers_of(&grant, index));
            TopicResponse { partitions: partitions.collect(), name }
        });
        DescribeProducersResponse { topics: topics.collect(), ..Default::default() }
    }

    fn producers_of(
        &self,
        grant: &Result<Grant<'_, to::DescribeProducers>, BrokerError>,
        index: i32,
    ) -> PartitionResponse {
        let mut response = PartitionResponse { partition_index: index, ..Default::default() };
        match grant
            .as_ref()
            .map_err(Clone::clone)
            .and_then(|grant| grant.active_producers(partition_index(index)))
        {
            Ok(producers) => response.active_producers = producers.iter().map(producer_state).collect(),
            Err(error) => {
                response.error_code = errors::read_code(&error).code();
                response.error_message = Some(error.to_string());
            }
        }
        response
    }
}

fn producer_state(producer: &ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.id.0,
        producer_epoch: i32::from(producer.epoch.0),
        last_sequence: producer.last_sequence.0,
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: NO_COORDINATOR,
        current_txn_start_offset: producer.transaction_start.map_or(-1, |offset| offset.0),
    }
}
