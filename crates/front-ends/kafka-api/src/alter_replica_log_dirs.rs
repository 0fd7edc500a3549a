//! `AlterReplicaLogDirs`: moves replicas to another directory on the same node. A node has only one data
//! directory, so a request either changes nothing or fails.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use highwater_types::Gather as _;

use crate::handler::{Call, Handler};
use crate::metadata::wire_index;

impl Handler {
    pub(crate) async fn alter_replica_log_dirs(
        &self,
        call: &Call,
        request: AlterReplicaLogDirsRequest,
    ) -> AlterReplicaLogDirsResponse {
        let (replicas, denied) = match call.cluster(to::AlterCluster) {
            Ok(grant) => (grant.log_directory().await.replicas, None),
            Err(denied) => (Vec::new(), Some(denied.code)),
        };
        let held: BTreeSet<(&str, i32)> =
            replicas.iter().map(|replica| (replica.topic.as_str(), wire_index(replica.partition.0))).gather();
        let mut topics: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
        for AlterReplicaLogDir { path, topics: moved } in request.dirs {
            let is_own = Path::new(&path) == self.options.data;
            for topic in moved {
                let results = topic.partitions.into_iter().map(|partition_index| {
                    let code = match is_own {
                        false => Kafka::LogDirNotFound,
                        true if held.contains(&(topic.name.as_str(), partition_index)) => Kafka::None,
                        true => Kafka::ReplicaNotAvailable,
                    };
                    AlterReplicaLogDirPartitionResult {
                        partition_index,
                        error_code: denied.unwrap_or(code).code(),
                    }
                });
                let results: Vec<_> = results.collect();
                topics.entry(topic.name).or_default().extend(results);
            }
        }
        let result = |(topic_name, partitions)| AlterReplicaLogDirTopicResult { topic_name, partitions };
        AlterReplicaLogDirsResponse { results: topics.into_iter().map(result).collect(), ..Default::default() }
    }
}
