//! The policies of one kind in one host. They are indexed by the text with which matching names start, so a new
//! queue is compared with only a few of them.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::policy::Policy;
use crate::prefix_search::prefixes_of;
use crate::routing::SharedMap;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Policies {
    by_name: SharedMap<Arc<str>, Arc<Policy>>,
    /// Each list is ordered by [`rank`], and is not empty.
    by_prefix: SharedMap<Arc<str>, Arc<Vec<Arc<Policy>>>>,
}

impl Policies {
    pub(crate) fn get(&self, name: &str) -> Option<&Arc<Policy>> {
        self.by_name.get(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.by_name.into_iter().map(|(_, policy)| policy)
    }

    /// Adds a policy whose name is free.
    pub(crate) fn insert(&mut self, policy: &Arc<Policy>) {
        let replaced = self.by_name.insert_cow(policy.name.clone(), policy.clone());
        assert!(replaced.is_none(), "policy '{}' is indexed twice", policy.name);
        self.change_list(policy.prefix(), &|list| {
            list.insert(list.partition_point(|known| rank(known) < rank(policy)), policy.clone());
        });
    }

    pub(crate) fn remove(&mut self, policy: &Policy) {
        self.by_name.remove_cow(&policy.name);
        self.change_list(policy.prefix(), &|list| list.retain(|known| known.name != policy.name));
    }

    fn change_list(&mut self, prefix: &str, change: &dyn Fn(&mut Vec<Arc<Policy>>)) {
        let prefix = Arc::<str>::from(prefix);
        let mut list = self.by_prefix.remove_cow(&prefix).unwrap_or_default();
        change(Arc::make_mut(&mut list));
        if !list.is_empty() {
            self.by_prefix.insert_cow(prefix, list);
        }
    }

    /// Returns the policy for a queue or an exchange, among those for which `is_for` returns true.
    pub(crate) fn best(&self, name: &str, is_for: &dyn Fn(&Policy) -> bool) -> Option<Arc<Policy>> {
        let lists = prefixes_of(&self.by_prefix, name).into_iter();
        let found = lists
            .filter_map(|list| list.iter().find(|policy| policy.matches(name) == Some(true) && is_for(policy)));
        found.min_by(|a, b| rank(a).cmp(&rank(b))).cloned()
    }
}

/// Of several matching policies, the one with the lowest rank applies.
fn rank(policy: &Policy) -> (Reverse<i32>, &str) {
    (Reverse(policy.priority), &policy.name)
}
