//! `SetPolicy`, `DeletePolicy` and `ListPolicies`: settings for several queues.

use highwater_access::why_name_is_unmatchable;
use highwater_broker::BrokerError;
use highwater_gateway::admin::{AdminCall, Call, Reply, Scope};
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, Policy, PolicySettings};

use super::{broker_error, settings};
use crate::QueueSession;

/// Creates or replaces a policy.
impl AdminCall<QueueSession> for v1::SetPolicyRequest {
    type Right = to::AlterCluster;

    fn scope(&self) -> Scope<'_> {
        Scope::LoggedAs("", format!("set policy {}", self.policy.as_ref().map_or("", |policy| &policy.name)))
    }

    fn virtual_host(&self) -> &str {
        self.policy.as_ref().map_or("", |policy| &policy.virtual_host)
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let missing = || BrokerError::invalid_request("the request contains no policy");
        let policy = self.policy.ok_or_else(missing)?;
        if policy.is_rabbitmq_policy {
            let message = "this call would drop a part of the policy; use `highwater rabbitmq policy set`";
            return Err(BrokerError::invalid_request(message));
        }
        let settings = PolicySettings {
            message_ttl_ms: policy.message_ttl_ms,
            messages_max: policy.max_messages,
            bytes_max: policy.max_bytes,
            delivery_limit: policy.delivery_limit,
            overflow: settings::overflow(policy.overflow)?
                .or(settings::default_overflow(policy.max_messages, policy.max_bytes)),
            ..PolicySettings::default()
        };
        let (exchange, target) = settings::dead_letter_target(&policy.dead_letter_queue);
        let settings =
            PolicySettings { dead_letter_exchange: exchange, dead_letter_routing_key: target, ..settings };
        if settings == PolicySettings::default() {
            return Err(BrokerError::invalid_request(
                "the policy changes nothing; set at least one limit or queue",
            ));
        }
        if queues.queues().known_queue(&policy.queues).is_none()
            && let Some(reason) =
                why_name_is_unmatchable(policy.queues.strip_suffix('*').unwrap_or(&policy.queues))
        {
            return Err(BrokerError::invalid_request(reason));
        }
        let v1::QueuePolicy { name, queues: pattern, priority, dead_letter_queue, .. } = policy;
        let policy = Policy { name: name.into(), queues: pattern.into(), priority, settings, rule: None };
        queues.check_policy_sources(&policy)?;
        queues.prepare_dead_letter_queue("", &dead_letter_queue).await?;
        queues.queues().set_policy(policy).await.map_err(broker_error)?;
        Ok(v1::SetPolicyResponse {})
    }
}

/// Deletes a policy.
impl AdminCall<QueueSession> for v1::DeletePolicyRequest {
    type Right = to::AlterCluster;

    fn scope(&self) -> Scope<'_> {
        Scope::LoggedAs("", format!("delete policy {}", self.name))
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        queues.check_policy_change()?;
        // This node may not know the latest policies yet.
        queues.broker.cluster().refresh().await?;
        let is_deleted = queues.queues().policies().iter().any(|policy| *policy.name == *self.name);
        queues.queues().delete_policy(&self.name).await.map_err(broker_error)?;
        Ok(v1::DeletePolicyResponse { is_deleted })
    }
}

/// Returns all policies.
impl AdminCall<QueueSession> for v1::ListPoliciesRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let mut policies = Vec::new();
        for host in queues.in_listed_hosts(self.all_virtual_hosts) {
            policies.extend(
                host.queues().policies().iter().map(|policy| describe(policy, host.host_in_response())),
            );
        }
        Ok(v1::ListPoliciesResponse { policies })
    }
}

fn describe(policy: &Policy, virtual_host: String) -> v1::QueuePolicy {
    let settings = &policy.settings;
    let to_queue = settings.dead_letter_exchange.as_deref() == Some(DEFAULT_EXCHANGE);
    let target = settings.dead_letter_routing_key.as_deref().filter(|_| to_queue);
    v1::QueuePolicy {
        virtual_host,
        is_rabbitmq_policy: policy.rule.is_some(),
        name: policy.name.to_string(),
        queues: policy.queues.to_string(),
        priority: policy.priority,
        dead_letter_queue: target.unwrap_or_default().to_owned(),
        delivery_limit: settings.delivery_limit,
        message_ttl_ms: settings.message_ttl_ms,
        max_messages: settings.messages_max,
        max_bytes: settings.bytes_max,
        overflow: settings.overflow.map_or(v1::QueueOverflow::Unspecified, settings::describe_overflow).into(),
    }
}
