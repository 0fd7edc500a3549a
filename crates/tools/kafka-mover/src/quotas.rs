//! Reads Kafka's quotas. Highwater has those for the bytes of a user or of a client id.

use highwater_client::v1::{Quota, quota::Entity};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, EntryData,
};

use crate::MoveError;
use crate::error::check;
use crate::kafka::Kafka;

/// Returns the quotas that can move, and adds a warning for each other limit.
pub(crate) async fn read(kafka: &Kafka, warnings: &mut Vec<String>) -> Result<Vec<Quota>, MoveError> {
    let request = DescribeClientQuotasRequest::default();
    let answer: DescribeClientQuotasResponse = kafka.call_any(Api::DescribeClientQuotas, &request).await?;
    if let Err(error) = check(answer.error_code, || "list the quotas".to_owned()) {
        warnings.push(format!("no quota moves. {error}"));
    }
    Ok(answer.entries.into_iter().flatten().filter_map(|entry| translated(entry, warnings)).collect())
}

fn translated(EntryData { entity: owners, values }: EntryData, warnings: &mut Vec<String>) -> Option<Quota> {
    let name = |owner: &EntityData| owner.entity_name.clone().unwrap_or_else(|| "*".to_owned());
    let entity = match &owners[..] {
        [owner] if owner.entity_type == "user" => Some(Entity::User(name(owner))),
        [owner] if owner.entity_type == "client-id" => Some(Entity::ClientId(name(owner))),
        _ => None,
    };
    let mut quota = Quota { entity, ..Quota::default() };
    for limit in values {
        // 0 would remove the limit.
        let rate = Some((limit.value as u64).max(1));
        match (limit.key.as_str(), &quota.entity) {
            ("producer_byte_rate", Some(_)) => quota.produce_bytes_per_second = rate,
            ("consumer_byte_rate", Some(_)) => quota.consume_bytes_per_second = rate,
            (key, _) => {
                let owners: Vec<_> =
                    owners.iter().map(|owner| format!("{} {}", owner.entity_type, name(owner))).collect();
                warnings.push(format!("the quota {key} of {} cannot move", owners.join(" with ")));
            }
        }
    }
    quota.produce_bytes_per_second.or(quota.consume_bytes_per_second).map(|_| quota)
}
