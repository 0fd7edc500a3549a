//! Options of a session, taken from its first message.

use std::time::Duration;

use highwater_gateway::calls::subscribe::position;
use highwater_gateway::convert::record_format::RecordFormat;
use highwater_gateway::{BrokerError, StartAt, convert};
use highwater_proto::v1;
use highwater_types::limits;

/// Options of a session.
pub(super) struct SessionOptions {
    /// Request to join the group. Validated by the coordinator.
    pub(super) join: v1::JoinGroupRequest,
    pub(super) rebalance_timeout: Duration,
    pub(super) read_options: ReadOptions,
    pub(super) credit_bytes: u64,
}

/// Options for reading records.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadOptions {
    /// Start position for partitions without a committed offset.
    pub(super) position: StartAt,
    pub(super) push_bytes_max: u32,
    /// A valid value of [`v1::RecordFormat`].
    pub(super) format: i32,
}

impl SessionOptions {
    pub(super) fn parse(start: v1::GroupSessionStart) -> Result<Self, BrokerError> {
        let rebalance_timeout_ms = match start.rebalance_timeout_ms {
            0 => limits::REBALANCE_TIMEOUT_MS_DEFAULT,
            given => given,
        };
        RecordFormat::parse(start.format)?;
        let push_bytes_max =
            convert::bytes_or(start.max_push_bytes, limits::PUSH_BYTES_DEFAULT).min(limits::PUSH_BYTES_MAX);
        let read_options = ReadOptions {
            position: position(start.position)?,
            push_bytes_max: u32::try_from(push_bytes_max).unwrap_or(u32::MAX),
            format: start.format,
        };
        let join = v1::JoinGroupRequest {
            group: start.group,
            member_id: start.member_id,
            instance_id: start.instance_id,
            client_id: start.client_id,
            client_host: String::new(),
            topics: start.topics,
            assignor: start.assignor,
            rebalance_timeout_ms,
        };
        let rebalance_timeout = Duration::from_millis(rebalance_timeout_ms.into());
        Ok(Self { join, rebalance_timeout, read_options, credit_bytes: start.credit_bytes })
    }
}
