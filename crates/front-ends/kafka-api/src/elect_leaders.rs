//! `ElectLeaders`: transfers the leadership of partitions back to their preferred replicas.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use highwater_gateway::{Grant, PartitionRef, PreferredElection, TopicRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use highwater_types::limits::KAFKA_CHANGES_AT_ONCE;

use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;
use crate::metadata::wire_index;
use crate::rejection::{Rejection, outcome};

/// Election type that elects the preferred leader.
const PREFERRED: i8 = 0;
/// Election type that accepts a replica that might not have all acknowledged records.
const UNCLEAN: i8 = 1;

impl Handler {
    pub(crate) async fn elect_leaders(
        &self,
        call: &Call,
        request: ElectLeadersRequest,
    ) -> ElectLeadersResponse {
        let grant = &call.cluster(to::AlterCluster);
        if grant.is_ok() && ![PREFERRED, UNCLEAN].contains(&request.election_type) {
            return ElectLeadersResponse { error_code: Kafka::InvalidRequest.code(), ..Default::default() };
        }
        let is_clean = request.election_type == PREFERRED;
        let is_for_all = request.topic_partitions.is_none();
        let partitions: Vec<PartitionRef> = match request.topic_partitions {
            None => grant.as_ref().map(Grant::all_partitions).unwrap_or_default(),
            Some(topics) => {
                let partitions = topics.into_iter().flat_map(|topic| {
                    let named = TopicRef::named(topic.topic);
                    let indexes = topic.partitions.into_iter().map(partition_index);
                    indexes.map(move |index| PartitionRef { topic: named.clone(), index }).collect::<Vec<_>>()
                });
                partitions.collect()
            }
        };
        let elections = partitions.into_iter().map(|partition| async move {
            let elected = match grant {
                Ok(grant) if is_clean => self.elect_preferred(grant, &partition).await,
                Ok(grant) => self.reject_unclean(grant, &partition),
                // Version 0 reports errors only per partition.
                Err(denied) => Err(denied.clone()),
            };
            (partition, elected)
        });
        let mut elections = stream::iter(elections).buffered(KAFKA_CHANGES_AT_ONCE);
        let mut topics: BTreeMap<String, Vec<PartitionResult>> = BTreeMap::new();
        while let Some((partition, elected)) = elections.next().await {
            // If the request is for all partitions, the response contains only those that needed an election.
            if is_for_all && elected.as_ref().is_err_and(|error| error.code == Kafka::ElectionNotNeeded) {
                continue;
            }
            let (error_code, error_message) = outcome(elected);
            let partition_id = wire_index(partition.index.0);
            let result = PartitionResult { partition_id, error_code, error_message };
            topics.entry(partition.topic.name).or_default().push(result);
        }
        let results = topics.into_iter();
        let results =
            results.map(|(topic, partition_result)| ReplicaElectionResult { topic, partition_result });
        let error_code = grant.as_ref().err().map_or(Kafka::None, |denied| denied.code).code();
        ElectLeadersResponse { error_code, replica_election_results: results.collect(), ..Default::default() }
    }

    async fn elect_preferred(
        &self,
        grant: &Grant<'_, to::AlterCluster>,
        partition: &PartitionRef,
    ) -> Result<(), Rejection> {
        match grant.elect_preferred_leader(partition).await? {
            PreferredElection::Elected => Ok(()),
            PreferredElection::NotNeeded => Err(not_needed()),
            PreferredElection::Unavailable(reason) => {
                Err(Rejection::new(Kafka::PreferredLeaderNotAvailable, reason))
            }
        }
    }

    /// Rejects an election that could lose acknowledged records.
    fn reject_unclean(
        &self,
        grant: &Grant<'_, to::AlterCluster>,
        partition: &PartitionRef,
    ) -> Result<(), Rejection> {
        let topic = grant.describe_topic(&partition.topic.name)?;
        let found = topic.partitions.iter().find(|found| found.partition == partition.index);
        let Some(found) = found else {
            return Err(Rejection::new(Kafka::UnknownTopicOrPartition, "there is no such partition"));
        };
        match found.leader.filter(|leader| self.gateway.cluster().is_reachable(*leader)) {
            Some(_) => Err(not_needed()),
            None => {
                let message = "the partition has no leader until a majority of its replicas is back: \
                               a replica without all acknowledged records never leads";
                Err(Rejection::new(Kafka::EligibleLeadersNotAvailable, message))
            }
        }
    }
}

fn not_needed() -> Rejection {
    Rejection::new(Kafka::ElectionNotNeeded, "the partition already has the right leader")
}
