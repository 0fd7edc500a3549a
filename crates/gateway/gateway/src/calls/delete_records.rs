//! `DeleteRecords`: the leader of each partition deletes the records before a given offset.

use highwater_broker::{BrokerError, DeleteRecords};
use highwater_proto::v1;
use highwater_proto::v1::delete_records_result::Result as Outcome;
use highwater_types::PartitionIndex;

use super::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::{Session, convert};

impl Session {
    /// Deletes the oldest records, on whichever nodes lead the partitions.
    pub async fn delete_records(
        &self,
        request: v1::DeleteRecordsRequest,
    ) -> Result<v1::DeleteRecordsResponse, BrokerError> {
        request.authorize(self)?;
        let topic = convert::topic_ref(request.topic, &request.topic_id)?;
        let deletes = request.partitions.into_iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let starts = self.leader_calls().delete_records(&topic, &deletes).await?;
        let results = deletes.iter().zip(starts).map(|(delete, start)| {
            let result = start
                .map_or_else(|error| Outcome::Error(detail(error)), |start| Outcome::LogStartOffset(start.0));
            v1::DeleteRecordsResult { partition: delete.partition.0, result: Some(result) }
        });
        Ok(v1::DeleteRecordsResponse { results: results.collect() })
    }
}

/// Converts the request for one partition. Offset −1 means the high watermark.
fn parse(partition: v1::DeleteRecordsPartition) -> Result<DeleteRecords, BrokerError> {
    let before = match partition.before_offset {
        -1 => None,
        offset => Some(convert::offset(offset)?),
    };
    Ok(DeleteRecords { partition: PartitionIndex(partition.partition), before })
}
