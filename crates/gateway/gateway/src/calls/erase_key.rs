//! `EraseKey`, which the leader of the key's partition answers.

use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_types::limits;

use super::authorize::Authorize as _;
use crate::forward::{CallKind, Forwarding, PooledClient, await_response, deadline_after};
use crate::{Session, convert};

impl Session {
    /// Erases the history of a key.
    pub async fn erase_key(&self, request: v1::EraseKeyRequest) -> Result<v1::EraseKeyResponse, BrokerError> {
        request.authorize(self)?;
        let missing = || BrokerError::invalid_request("name the key to erase in 'key'");
        let key = request.key.clone().ok_or_else(missing)?;
        let (partitions, topic) =
            (self.broker.partitions(), convert::topic_ref(request.topic.clone(), &request.topic_id)?);
        let index = partitions.home_of_key(&topic, &key)?;
        if let Some(leader) = Forwarding::target(&self.broker, self.origin, &request.topic, index.0) {
            let PooledClient { mut client, slot: _slot } = self.forwarding.admin(&leader)?;
            let deadline = deadline_after(Duration::from_millis(limits::ADMIN_TIMEOUT_MS));
            let call = client.erase_key(self.forwarding.request(request));
            return await_response(&leader, CallKind::Write, deadline, call).await;
        }
        let since = request.expected_offset.map(convert::offset).transpose()?;
        let erased = partitions.erase_key(&topic, index, key, since).await?;
        let offset = erased.eraser.map(|offset| offset.0);
        Ok(v1::EraseKeyResponse { partition: index.0, offset, had_records: erased.had_records })
    }
}
