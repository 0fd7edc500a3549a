//! Sets and deletes policies. Only the queues and exchanges that the changed policy matches choose their policies again.

use std::sync::Arc;

use highwater_types::TimestampMs;
use highwater_types::limits::POLICIES_MAX;

use super::{Counts, Routing, check_count, check_dead_letter_target, check_name};
use crate::DEFAULT_EXCHANGE;
use crate::error::RoutingError;
use crate::policy::{Policy, PolicyKind};
use crate::prefix_search::starting_with;
use crate::queue::Queue;

impl Routing {
    /// Returns a queue with the settings that the current policies give it.
    pub(super) fn with_policies(&self, queue: &Queue) -> Queue {
        let best =
            |kind: PolicyKind| self.policies[kind as usize].best(&queue.name, &|policy| policy.is_for(queue));
        queue.with_policies(best(PolicyKind::Regular), best(PolicyKind::Operator))
    }

    pub(super) fn policy_of_exchange(&self, name: &str) -> Option<Arc<Policy>> {
        self.policies[PolicyKind::Regular as usize]
            .best(name, &Policy::is_for_exchanges)
            .filter(|_| name != DEFAULT_EXCHANGE)
    }

    pub(super) fn set_policy(&mut self, policy: &Policy, elsewhere: Counts) -> Result<(), RoutingError> {
        check_name("policy name", &policy.name)?;
        if policy.rule.is_none() {
            check_name("pattern for queue names", &policy.queues)?;
        }
        let (kind, settings) = (policy.kind(), &policy.settings);
        check_dead_letter_target(&settings.dead_letter_exchange, &settings.dead_letter_routing_key)?;
        match self.policy(kind, &policy.name) {
            Some(known) if **known == *policy => return Ok(()),
            Some(_) => {}
            None => check_count("policies", elsewhere.with(self).policies, POLICIES_MAX)?,
        }
        let names = self.matched_by(policy)?;
        self.delete_policy(kind, &policy.name);
        Arc::make_mut(&mut self.policies[kind as usize]).insert(&Arc::new(policy.clone()));
        self.choose_policies(names);
        Ok(())
    }

    pub(super) fn delete_policy(&mut self, kind: PolicyKind, name: &str) {
        let Some(policy) = self.policy(kind, name).cloned() else { return };
        Arc::make_mut(&mut self.policies[kind as usize]).remove(&policy);
        let is_it = |applied: Option<&Arc<Policy>>| applied == Some(&policy);
        let queues = starting_with(&self.queues, policy.prefix())
            .into_iter()
            .filter(|queue| is_it(queue.policy()) || is_it(queue.operator_policy()));
        let exchanges = starting_with(&self.exchanges, policy.prefix())
            .into_iter()
            .filter(|exchange| is_it(exchange.policy.as_ref()));
        let names = queues
            .map(|queue| queue.name.clone())
            .chain(exchanges.map(|exchange| exchange.name.clone()))
            .collect();
        self.choose_policies(names);
    }

    /// See [`VirtualHosts::keep_expiries`](crate::VirtualHosts::keep_expiries).
    pub(crate) fn keep_expiries(&mut self, before: &Self, at: TimestampMs) {
        let changed = self.queues().filter_map(|queue| queue.with_ttl_of(before.queue(&queue.name)?, at));
        for queue in changed.collect::<Vec<_>>() {
            Arc::make_mut(&mut self.queues).insert_cow(queue.name.clone(), Arc::new(queue));
        }
    }

    /// Returns the names of the queues and exchanges that a policy matches.
    fn matched_by(&self, policy: &Policy) -> Result<Vec<Arc<str>>, RoutingError> {
        let queues = starting_with(&self.queues, policy.prefix()).into_iter().map(|queue| &queue.name);
        let exchanges = starting_with(&self.exchanges, policy.prefix())
            .into_iter()
            .take_while(|_| policy.is_for_exchanges());
        let too_costly = || RoutingError::InvalidPattern {
            pattern: policy.pattern(),
            reason: "it backtracks too often for an existing name; simplify it".to_owned(),
        };
        let mut names = Vec::new();
        for name in queues.chain(exchanges.map(|exchange| &exchange.name)) {
            if policy.matches(name).ok_or_else(too_costly)? {
                names.push(name.clone());
            }
        }
        Ok(names)
    }

    /// Gives the queues and exchanges with these names their current policies.
    fn choose_policies(&mut self, names: Vec<Arc<str>>) {
        for name in names {
            if self.exchange(&name).is_some() {
                let policy = self.policy_of_exchange(&name);
                let exchange = Arc::make_mut(&mut self.exchanges).get_mut_cow(&name);
                Arc::make_mut(exchange.expect("it was found above")).policy = policy;
            }
            let Some(queue) = self.queue(&name) else { continue };
            let current = self.with_policies(queue);
            if current != **queue {
                Arc::make_mut(&mut self.queues).insert_cow(name, Arc::new(current));
            }
        }
    }
}
