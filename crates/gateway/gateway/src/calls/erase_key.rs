//! `EraseKey`, which the leader of the key's partition answers.

use highwater_broker::BrokerError;
use highwater_proto::v1;

use super::authorize::Authorize as _;
use crate::leader_calls::{Effect, Place};
use crate::{Session, convert};

impl Session {
    /// Erases the history of a key.
    pub async fn erase_key(&self, request: v1::EraseKeyRequest) -> Result<v1::EraseKeyResponse, BrokerError> {
        request.authorize(self)?;
        let missing = || BrokerError::invalid_request("name the key to erase in 'key'");
        let key = request.key.as_ref().ok_or_else(missing)?;
        let (partitions, topic) =
            (self.broker.partitions(), &convert::topic_ref(request.topic.clone(), &request.topic_id)?);
        let (index, since) =
            (partitions.home_of_key(topic, key)?, request.expected_offset.map(convert::offset).transpose()?);
        let here = || async move {
            let erased = partitions.erase_key(topic, index, key.clone(), since).await?;
            let offset = erased.eraser.map(|offset| offset.0);
            Ok(v1::EraseKeyResponse { partition: index.0, offset, had_records: erased.had_records })
        };
        // Without a condition, an attempt that arrives late would erase newer records.
        let effect = if since.is_some() { Effect::Idempotent } else { Effect::Once };
        self.administer(Place::Partition(&topic.name, index.0), effect, &request, here).await
    }
}
