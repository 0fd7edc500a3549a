//! `DescribeClientQuotas` and `AlterClientQuotas`: list and change quotas.

use highwater_access::{Quota, QuotaEntity, QuotaKind};
use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterEntryData, AlterEntryResult, OpData,
};
use highwater_kafka_wire::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, EntryData, ValueData,
};

use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, outcome};

const PRODUCE: &str = "producer_byte_rate";
const CONSUME: &str = "consumer_byte_rate";
const KINDS: [(&str, QuotaKind); 2] = [("user", QuotaKind::User), ("client-id", QuotaKind::ClientId)];
/// Largest quota that can be set. Kafka sends quotas as floating-point numbers, which represent all integers
/// exactly only up to this value.
const LIMIT_MAX: f64 = 9_007_199_254_740_992.0;

/// Match types in a filter for entity names.
mod match_type {
    pub(crate) const EXACT: i8 = 0;
    pub(crate) const DEFAULT: i8 = 1;
}

impl Handler {
    pub(crate) fn describe_client_quotas(
        &self,
        call: &Call,
        request: &DescribeClientQuotasRequest,
    ) -> DescribeClientQuotasResponse {
        let grant = match call.cluster(to::DescribeCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return DescribeClientQuotasResponse {
                    error_code: denied.code.code(),
                    error_message: Some(denied.message),
                    ..Default::default()
                };
            }
        };
        let access = grant.access();
        // Each quota applies to either a user or a client id, so a strict filter can match only if it has
        // exactly one component.
        let has_room = !request.strict || request.components.len() == 1;
        let found = access.quotas.iter().filter(|(entity, _)| {
            has_room && request.components.iter().all(|component| matches(component, entity))
        });
        let entries = found.map(|(entity, quota)| {
            let limits = [(PRODUCE, quota.produce), (CONSUME, quota.consume)];
            let values = limits
                .into_iter()
                .filter_map(|(key, limit)| Some(ValueData { key: key.to_owned(), value: limit? as f64 }));
            let entity_type = type_name(entity.kind).to_owned();
            let entity = vec![EntityData { entity_type, entity_name: entity.name.clone() }];
            EntryData { entity, values: values.collect() }
        });
        DescribeClientQuotasResponse { entries: Some(entries.collect()), ..Default::default() }
    }

    pub(crate) async fn alter_client_quotas(
        &self,
        call: &Call,
        request: AlterClientQuotasRequest,
    ) -> AlterClientQuotasResponse {
        let grant = call.cluster(to::AlterCluster);
        let mut entries = Vec::with_capacity(request.entries.len());
        for AlterEntryData { entity, ops } in request.entries {
            let change = async {
                let grant = grant.as_ref().map_err(Rejection::clone)?;
                grant.change_quota(read_entity(&entity)?, read_change(&ops)?, request.validate_only).await?;
                Ok(())
            };
            let (error_code, error_message) = outcome(change.await);
            entries.push(AlterEntryResult { error_code, error_message, entity });
        }
        AlterClientQuotasResponse { entries, ..Default::default() }
    }
}

fn type_name(kind: QuotaKind) -> &'static str {
    KINDS.into_iter().find(|(_, known)| *known == kind).map_or("", |(name, _)| name)
}

fn matches(component: &ComponentData, entity: &QuotaEntity) -> bool {
    component.entity_type == type_name(entity.kind)
        && match component.match_type {
            match_type::EXACT => entity.name.is_some() && entity.name == component.r#match,
            match_type::DEFAULT => entity.name.is_none(),
            _ => true,
        }
}

fn read_entity(entity: &[EntityData]) -> Result<QuotaEntity, Rejection> {
    let [EntityData { entity_type, entity_name }] = entity else {
        let message = "a quota is for either a user or a client id, not for a combination";
        return Err(Rejection::new(Kafka::InvalidRequest, message));
    };
    let kind = KINDS.into_iter().find(|(name, _)| name == entity_type).map(|(_, kind)| kind);
    let kind = kind.ok_or_else(|| {
        let message =
            format!("quotas for '{entity_type}' are not supported, only those for users and client ids");
        Rejection::new(Kafka::InvalidRequest, message)
    })?;
    Ok(QuotaEntity::named(kind, entity_name.as_deref().unwrap_or(QuotaEntity::DEFAULT)))
}

fn read_change(ops: &[OpData]) -> Result<Quota, Rejection> {
    let mut change = Quota::default();
    for OpData { key, value, remove } in ops {
        let limit = match key.as_str() {
            PRODUCE => &mut change.produce,
            CONSUME => &mut change.consume,
            // Strimzi removes these with each change, and nobody can have them.
            "request_percentage" | "controller_mutation_rate" if *remove => continue,
            _ => {
                let message = format!("quota '{key}' is not supported, only {PRODUCE} and {CONSUME}");
                return Err(Rejection::new(Kafka::InvalidRequest, message));
            }
        };
        let is_valid = (1.0..=LIMIT_MAX).contains(value) && value.fract() == 0.0;
        let new = match (remove, is_valid) {
            (true, _) => 0,
            (false, true) => *value as u64,
            (false, false) => {
                let message = format!("{key} must be a whole number of bytes per second, and at least 1");
                return Err(Rejection::new(Kafka::InvalidRequest, message));
            }
        };
        *limit = Some(new);
    }
    Ok(change)
}
