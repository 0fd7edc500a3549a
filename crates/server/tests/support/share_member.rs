//! A member of a share group that uses Kafka's protocol.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_harness::soon;
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use highwater_kafka_wire::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest, ShareFetchResponse,
};
use highwater_kafka_wire::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use highwater_records::split_compacted_batches;
use uuid::Uuid;

use crate::support::TestNode;
use crate::support::kafka_client::KafkaClient;

pub(crate) const GROUP: &str = "workers";
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;

/// A record: its partition and offset, and how often it was delivered.
pub(crate) type Delivery = (i32, i64, i16);

/// A member that reads all partitions of one topic.
pub(crate) struct Member {
    pub(crate) client: KafkaClient,
    pub(crate) id: String,
    pub(crate) topic: Uuid,
    pub(crate) partitions: Vec<i32>,
    pub(crate) epoch: i32,
    pub(crate) records_max: i32,
}

impl Member {
    /// Joins the group, and starts a share session.
    pub(crate) async fn join(node: &TestNode, id: &str, topic: &str) -> Self {
        Self::join_over(KafkaClient::connect(node).await, id, topic).await
    }

    /// Like [`Self::join`], on an open connection.
    pub(crate) async fn join_over(client: KafkaClient, id: &str, topic: &str) -> Self {
        let mut member = Self {
            client,
            id: id.to_owned(),
            topic: Uuid::nil(),
            partitions: Vec::new(),
            epoch: 0,
            records_max: 100,
        };
        let heartbeat = ShareGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: id.to_owned(),
            subscribed_topic_names: Some(vec![topic.to_owned()]),
            ..Default::default()
        };
        soon("the member joins", async {
            while member.partitions.is_empty() {
                let answer: ShareGroupHeartbeatResponse =
                    member.client.call(Api::ShareGroupHeartbeat, &heartbeat).await;
                for assigned in answer.assignment.into_iter().flat_map(|found| found.topic_partitions) {
                    (member.topic, member.partitions) = (assigned.topic_id, assigned.partitions);
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        member
    }

    /// Sends acknowledgements together with a fetch. Returns the response.
    pub(crate) async fn fetch(&mut self, acknowledged: &[(i32, Range<i64>, i8)]) -> ShareFetchResponse {
        let mut by_partition: BTreeMap<i32, Vec<AcknowledgementBatch>> = BTreeMap::new();
        if self.epoch == 0 {
            by_partition.extend(self.partitions.iter().map(|partition| (*partition, Vec::new())));
        }
        for (partition, range, kind) in acknowledged {
            by_partition.entry(*partition).or_default().push(acknowledgement(range, *kind));
        }
        let partitions = by_partition.into_iter().map(|(partition_index, acknowledgement_batches)| {
            FetchPartition { partition_index, acknowledgement_batches }
        });
        let topic = FetchTopic { topic_id: self.topic, partitions: partitions.collect() };
        let request = ShareFetchRequest {
            group_id: Some(GROUP.to_owned()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: 100,
            max_records: self.records_max,
            topics: vec![topic],
            ..Default::default()
        };
        self.epoch += 1;
        self.client.call(Api::ShareFetch, &request).await
    }

    /// Fetches until there are records, and returns them.
    pub(crate) async fn receive(&mut self) -> Vec<Delivery> {
        soon("the member receives records", async {
            loop {
                let received = deliveries(self.fetch(&[]).await);
                if !received.is_empty() {
                    return received;
                }
            }
        })
        .await
    }

    /// Sends an acknowledgement in a request of its own. Returns the error code for the partition.
    pub(crate) async fn acknowledge(&mut self, partition: i32, range: Range<i64>, kind: i8) -> i16 {
        let partition = AcknowledgePartition {
            partition_index: partition,
            acknowledgement_batches: vec![acknowledgement(&range, kind)],
        };
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.to_owned()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            topics: vec![AcknowledgeTopic { topic_id: self.topic, partitions: vec![partition] }],
            ..Default::default()
        };
        self.epoch += 1;
        let answer: ShareAcknowledgeResponse = self.client.call(Api::ShareAcknowledge, &request).await;
        assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
        answer.responses[0].partitions[0].error_code
    }
}

pub(crate) fn acknowledgement(range: &Range<i64>, kind: i8) -> AcknowledgementBatch {
    AcknowledgementBatch {
        first_offset: range.start,
        last_offset: range.end - 1,
        acknowledge_types: vec![kind],
    }
}

/// Returns the acquired records. Checks that the response contains their batches.
pub(crate) fn deliveries(response: ShareFetchResponse) -> Vec<Delivery> {
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    let mut deliveries = Vec::new();
    for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
        assert_eq!((data.error_code, data.acknowledge_error_code), (0, 0), "{data:?}");
        let batches = data.records.0.into_iter().flat_map(split_compacted_batches);
        let batches: Vec<_> = batches.map(|batch| batch.expect("a whole batch")).collect();
        for acquired in data.acquired_records {
            for offset in acquired.first_offset..=acquired.last_offset {
                let is_in = |batch: &&highwater_records::Batch| {
                    (batch.base_offset().0..=batch.last_offset().0).contains(&offset)
                };
                assert_eq!(batches.iter().filter(is_in).count(), 1, "the batch of record {offset}");
                deliveries.push((data.partition_index, offset, acquired.delivery_count));
            }
        }
    }
    deliveries
}
