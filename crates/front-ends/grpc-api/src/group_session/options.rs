//! Options of a session, taken from its first message.

use std::time::Duration;

use highwater_gateway::convert::record_format::RecordFormat;
use highwater_gateway::{BrokerError, StartAt};
use highwater_proto::v1;
use highwater_readers::push_limit::PushLimit;
use highwater_readers::subscribe::position;
use highwater_types::limits;

use super::pacing::Reports;

/// A shorter lease would expire in an ordinary pause of the client or the network.
const LEASE_MS_MIN: u32 = 1000;

/// Options of a session.
pub(super) struct SessionOptions {
    /// Request to join the group. Validated by the coordinator.
    pub(super) join: v1::JoinGroupRequest,
    pub(super) rebalance_timeout: Duration,
    pub(super) read_options: ReadOptions,
    pub(super) credit_bytes: u64,
    /// Time for which the client may send nothing.
    pub(super) lease: Option<Duration>,
    pub(super) reports: Reports,
}

/// Options for reading records.
#[derive(Debug, Clone)]
pub(super) struct ReadOptions {
    /// Start position for partitions without a committed offset.
    pub(super) position: StartAt,
    pub(super) limit: PushLimit,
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
        let lease = match start.lease_ms {
            0 => None,
            1..LEASE_MS_MIN => {
                return Err(BrokerError::invalid_request(format!(
                    "lease_ms must be 0 or at least {LEASE_MS_MIN}"
                )));
            }
            given => Some(Duration::from_millis(given.into())),
        };
        let read_options = ReadOptions {
            position: position(start.position)?,
            limit: PushLimit::parse(start.max_push_bytes, start.max_message_bytes)?,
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
            session_timeout_ms: 0,
        };
        let rebalance_timeout = Duration::from_millis(rebalance_timeout_ms.into());
        let reports = if start.reports_each_push { Reports::EachPush } else { Reports::Unknown };
        Ok(Self { join, rebalance_timeout, read_options, credit_bytes: start.credit_bytes, lease, reports })
    }
}
