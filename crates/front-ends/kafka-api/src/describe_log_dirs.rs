//! `DescribeLogDirs`: the size of each replica on this node.

use std::collections::{BTreeMap, BTreeSet};

use highwater_gateway::{ReplicaSize, to};
use highwater_kafka_wire::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use highwater_types::Gather as _;

use crate::handler::{Call, Handler};
use crate::metadata::wire_index;

impl Handler {
    pub(crate) async fn describe_log_dirs(
        &self,
        call: &Call,
        request: DescribeLogDirsRequest,
    ) -> DescribeLogDirsResponse {
        let grant = match call.cluster(to::DescribeCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return DescribeLogDirsResponse { error_code: denied.code.code(), ..Default::default() };
            }
        };
        let directory = grant.log_directory().await;
        let asked: Option<BTreeMap<String, BTreeSet<i32>>> = request.topics.map(|topics| {
            let partitions =
                |topic: DescribableLogDirTopic| (topic.topic, topic.partitions.into_iter().gather());
            topics.into_iter().map(partitions).gather()
        });
        let mut topics: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
        for ReplicaSize { topic, partition, bytes } in directory.replicas {
            let partition_index = wire_index(partition.0);
            let is_asked = |asked: &BTreeMap<String, BTreeSet<i32>>| {
                asked.get(&topic).is_some_and(|partitions| partitions.contains(&partition_index))
            };
            if !asked.as_ref().is_none_or(is_asked) {
                continue;
            }
            topics.entry(topic).or_default().push(DescribeLogDirsPartition {
                partition_index,
                partition_size: wire_bytes(Some(bytes)),
                // The lag is always 0, because a replica has all records up to the high watermark known to it.
                offset_lag: 0,
                is_future_key: false,
            });
        }
        let result = DescribeLogDirsResult {
            log_dir: self.options.data.to_string_lossy().into_owned(),
            topics: topics
                .into_iter()
                .map(|(name, partitions)| DescribeLogDirsTopic { name, partitions })
                .collect(),
            total_bytes: wire_bytes(directory.total_bytes),
            usable_bytes: wire_bytes(directory.free_bytes),
            ..Default::default()
        };
        DescribeLogDirsResponse { results: vec![result], ..Default::default() }
    }
}

/// Converts a size in bytes. An unknown size is −1.
fn wire_bytes(bytes: Option<u64>) -> i64 {
    bytes.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
}
