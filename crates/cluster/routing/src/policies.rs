//! The policies of one kind in one host. They are indexed by the text with which matching names start, so a new
//! queue is compared with only a few of them.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::policy::Policy;
use crate::prefix_search::ANY;
use crate::routing::SharedMap;

/// Number of characters by which policies are indexed. Each can take a node, and a level of recursion.
const DEPTH_MAX: usize = 80;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Policies {
    by_name: SharedMap<Arc<str>, Arc<Policy>>,
    by_prefix: Node,
}

/// A node of a trie. Copies of the trie share the nodes that have not changed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Node {
    /// The policies whose prefix ends here, ordered by [`rank`].
    policies: Vec<Arc<Policy>>,
    /// Ordered by character. None is empty.
    children: Vec<(char, Arc<Node>)>,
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
        self.by_prefix.change(&mut policy.prefix().chars().take(DEPTH_MAX), &|list| {
            list.insert(list.partition_point(|known| rank(known) < rank(policy)), policy.clone());
        });
    }

    pub(crate) fn remove(&mut self, policy: &Policy) {
        self.by_name.remove_cow(&policy.name);
        self.by_prefix.change(&mut policy.prefix().chars().take(DEPTH_MAX), &|list| {
            list.retain(|known| known.name != policy.name)
        });
    }

    /// Returns the policy for a queue or an exchange, among those for which `is_for` returns true.
    pub(crate) fn best(&self, name: &str, is_for: &dyn Fn(&Policy) -> bool) -> Option<Arc<Policy>> {
        let (mut found, mut open) = (Vec::<&Arc<Policy>>::new(), vec![(&self.by_prefix, name.chars())]);
        while let Some((node, mut rest)) = open.pop() {
            found.extend(
                node.policies.iter().find(|policy| policy.matches(name) == Some(true) && is_for(policy)),
            );
            let Some(next) = rest.next() else { continue };
            for (character, child) in &node.children {
                if *character == next || *character == ANY {
                    open.push((&**child, rest.clone()));
                }
            }
        }
        found.into_iter().min_by(|a, b| rank(a).cmp(&rank(b))).cloned()
    }
}

impl Node {
    fn change(&mut self, path: &mut dyn Iterator<Item = char>, change: &dyn Fn(&mut Vec<Arc<Policy>>)) {
        let Some(next) = path.next() else { return change(&mut self.policies) };
        let at = self.children.binary_search_by_key(&next, |child| child.0).unwrap_or_else(|at| {
            self.children.insert(at, (next, Arc::default()));
            at
        });
        let child = Arc::make_mut(&mut self.children[at].1);
        child.change(path, change);
        if child.policies.is_empty() && child.children.is_empty() {
            self.children.remove(at);
        }
    }
}

/// Of several matching policies, the one with the lowest rank applies.
fn rank(policy: &Policy) -> (Reverse<i32>, &str) {
    (Reverse(policy.priority), &policy.name)
}
