//! `SetPolicy`, `DeletePolicy` and `ListPolicies`: settings for several queues.

use futures_util::future::BoxFuture;
use highwater_access::why_name_is_unmatchable;
use highwater_broker::BrokerError;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, Policy, PolicySettings};

use super::{broker_error, settings};
use crate::QueueSession;

impl QueueSession {
    /// Creates or replaces a policy.
    pub fn put_policy(&self, request: v1::SetPolicyRequest) -> BoxFuture<'_, Result<(), BrokerError>> {
        Box::pin(async move {
            let name = request.policy.as_ref().map(|policy| policy.name.as_str()).unwrap_or_default();
            self.rights().require(to::AlterCluster, &format!("set policy {name}"))?;
            let missing = || BrokerError::invalid_request("the request contains no policy");
            let policy = request.policy.ok_or_else(missing)?;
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
            if self.queues().known_queue(&policy.queues).is_none()
                && let Some(reason) =
                    why_name_is_unmatchable(policy.queues.strip_suffix('*').unwrap_or(&policy.queues))
            {
                return Err(BrokerError::invalid_request(reason));
            }
            let v1::QueuePolicy { name, queues, priority, dead_letter_queue, .. } = policy;
            let policy = Policy { name: name.into(), queues: queues.into(), priority, settings, rule: None };
            self.check_policy_sources(&policy)?;
            self.prepare_dead_letter_queue("", &dead_letter_queue).await?;
            self.queues().set_policy(policy).await.map_err(broker_error)
        })
    }

    /// Deletes a policy. Returns whether it existed.
    pub fn remove_policy<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<bool, BrokerError>> {
        Box::pin(async move {
            self.rights().require(to::AlterCluster, &format!("delete policy {name}"))?;
            self.check_policy_change()?;
            // This node may not know the latest policies yet.
            self.broker.cluster().refresh().await?;
            let exists = self.queues().policies().iter().any(|policy| *policy.name == *name);
            self.queues().delete_policy(name).await.map_err(broker_error)?;
            Ok(exists)
        })
    }

    /// Returns all policies.
    pub fn policies(&self, request: v1::ListPoliciesRequest) -> Result<Vec<v1::QueuePolicy>, BrokerError> {
        self.rights().require(to::DescribeCluster, "ListPolicies")?;
        let mut policies = Vec::new();
        for host in self.in_listed_hosts(request.all_virtual_hosts) {
            policies.extend(
                host.queues().policies().iter().map(|policy| describe(policy, host.host_in_response())),
            );
        }
        Ok(policies)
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
