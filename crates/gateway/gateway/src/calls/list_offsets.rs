//! `ListOffsets`: the leader of each partition finds the requested offsets.

use highwater_broker::BrokerError;
use highwater_proto::v1;

use super::authorize::Authorize as _;
use crate::convert::offsets::{read_lookup, write_result};
use crate::{Session, convert};

impl Session {
    /// Finds offsets, on whichever nodes lead the partitions.
    pub async fn list_offsets(
        &self,
        request: v1::ListOffsetsRequest,
    ) -> Result<v1::ListOffsetsResponse, BrokerError> {
        request.authorize(self)?;
        let topic = convert::topic_ref(request.topic, &request.topic_id)?;
        let lookups = request.queries.into_iter().map(read_lookup).collect::<Result<Vec<_>, _>>()?;
        let (id, found) = self.leader_calls().list_offsets_with_id(&topic, &lookups).await?;
        let results = lookups.iter().zip(found).map(|(lookup, found)| write_result(lookup.partition, found));
        Ok(v1::ListOffsetsResponse { topic_id: convert::id_text(id), results: results.collect() })
    }
}
