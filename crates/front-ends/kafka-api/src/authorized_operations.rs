//! The operations that a client is allowed to perform, as a bit field. The position of each bit is Kafka's code
//! for the operation.

use highwater_access::{Operation, Resource, ResourceKind};

use crate::handler::Call;

const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const CREATE: i32 = 1 << 5;
const DELETE: i32 = 1 << 6;
const ALTER: i32 = 1 << 7;
const DESCRIBE: i32 = 1 << 8;
const CLUSTER_ACTION: i32 = 1 << 9;
const DESCRIBE_CONFIGS: i32 = 1 << 10;
const ALTER_CONFIGS: i32 = 1 << 11;
const IDEMPOTENT_WRITE: i32 = 1 << 12;

/// Operations on a topic.
const TOPIC: i32 = READ | WRITE | CREATE | DELETE | ALTER | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;
/// Operations on the cluster.
const CLUSTER: i32 =
    CREATE | ALTER | DESCRIBE | CLUSTER_ACTION | DESCRIBE_CONFIGS | ALTER_CONFIGS | IDEMPOTENT_WRITE;
/// Operations on a consumer group.
const GROUP: i32 = READ | DELETE | DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;

/// Returns the operations that a client is allowed to perform on a resource.
pub(crate) fn allowed(call: &Call, resource: Resource<'_>) -> i32 {
    let all = match resource.kind {
        ResourceKind::Topic => TOPIC,
        ResourceKind::Group => GROUP,
        ResourceKind::Cluster => CLUSTER,
        ResourceKind::TransactionalId => WRITE | DESCRIBE,
        ResourceKind::Subject => WRITE | DELETE | DESCRIBE | ALTER_CONFIGS,
    };
    let rights = call.session.rights();
    // Kafka's code for an operation is its index in the list plus 2.
    let bits = Operation::ALL.iter().zip(2..).filter(|(operation, _)| rights.allows(**operation, resource));
    all & bits.map(|(_, code)| 1 << code).sum::<i32>()
}
