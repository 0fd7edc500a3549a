//! AlterClientQuotas: sets and removes quotas.

use crate::message::messages;
use crate::messages::describe_client_quotas::EntityData;

messages! {
    AlterClientQuotasRequest {
        entries: Vec<AlterEntryData>,
        validate_only: bool,
    }
    AlterEntryData {
        entity: Vec<EntityData>,
        ops: Vec<OpData>,
    }
    OpData {
        key: String,
        value: f64,
        remove: bool,
    }
    AlterClientQuotasResponse {
        throttle_time_ms: i32,
        entries: Vec<AlterEntryResult>,
    }
    AlterEntryResult {
        error_code: i16,
        error_message: Option<String>,
        entity: Vec<EntityData>,
    }
}
