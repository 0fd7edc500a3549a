//! The error for one topic, partition or resource in an administrative request.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_gateway::BrokerError;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_queues::share_consumer::AcknowledgeError;
use highwater_types::ErrorCode;

use crate::errors;

/// Reason why part of a request was rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) code: Kafka,
    pub(crate) message: String,
}

impl Rejection {
    pub(crate) fn new(code: Kafka, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Kafka refuses to describe such a group, instead of showing a part of its assignment.
    pub(crate) fn group_with_hidden_topics() -> Self {
        Self::new(
            Kafka::TopicAuthorizationFailed,
            "the group reads topics that the user has no right to describe",
        )
    }

    /// Converts the error from a request about a group.
    pub(crate) fn of_group(error: BrokerError) -> Self {
        Self::new(errors::group_code(&error), error.message)
    }

    /// Converts the error from a request that places replicas explicitly. An invalid placement has its own
    /// error code.
    pub(crate) fn of_placement(error: &BrokerError) -> Self {
        match error.code {
            ErrorCode::InvalidRequest | ErrorCode::InvalidReplicationFactor => {
                Self::new(Kafka::InvalidReplicaAssignment, error.to_string())
            }
            _ => error.into(),
        }
    }
}

impl From<&BrokerError> for Rejection {
    fn from(error: &BrokerError) -> Self {
        Self::new(errors::admin_code(error), error.to_string())
    }
}

impl From<Rejection> for Kafka {
    fn from(rejection: Rejection) -> Self {
        rejection.code
    }
}

impl From<BrokerError> for Rejection {
    fn from(error: BrokerError) -> Self {
        Self::from(&error)
    }
}

/// Converts a result to the error code and the message of a response.
pub(crate) fn outcome(result: Result<(), Rejection>) -> (i16, Option<String>) {
    match result {
        Ok(()) => (Kafka::None.code(), None),
        Err(Rejection { code, message }) => (code.code(), Some(message)),
    }
}

/// Removes all items whose name occurs more than once, and returns these names. Kafka rejects such items.
pub(crate) fn remove_duplicates<T>(items: &mut Vec<T>, name: impl Fn(&T) -> &str) -> Vec<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for item in items.iter() {
        *counts.entry(name(item).to_owned()).or_default() += 1;
    }
    counts.retain(|_, count| *count > 1);
    items.retain(|item| !counts.contains_key(name(item)));
    counts.into_keys().collect()
}

/// Returns the error for an item that a request contains more than once.
pub(crate) fn duplicate() -> Rejection {
    Rejection::new(Kafka::InvalidRequest, "the request contains it more than once")
}

/// Converts a request's timeout from milliseconds. A negative timeout becomes zero.
pub(crate) fn timeout(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}

impl From<AcknowledgeError> for Rejection {
    fn from(error: AcknowledgeError) -> Self {
        let code = match error {
            AcknowledgeError::UnknownPartition | AcknowledgeError::NotHeld => Kafka::InvalidRecordState,
            AcknowledgeError::NotStored(_) => Kafka::RequestTimedOut,
        };
        Self::new(code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_with_a_repeated_name_is_removed() {
        let mut names = vec!["a", "b", "a", "c"];
        assert_eq!(remove_duplicates(&mut names, |name| name), ["a"]);
        assert_eq!(names, ["b", "c"]);
    }
}
