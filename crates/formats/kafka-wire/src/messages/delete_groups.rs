//! DeleteGroups: deletes groups.

use crate::message::messages;

messages! {
    DeleteGroupsRequest {
        groups_names: Vec<String>,
    }
    DeleteGroupsResponse {
        throttle_time_ms: i32,
        results: Vec<DeletableGroupResult>,
    }
    DeletableGroupResult {
        group_id: String,
        error_code: i16,
        error_message: Option<String> [3..],
    }
}
