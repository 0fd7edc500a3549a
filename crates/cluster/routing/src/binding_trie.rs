//! The bindings of one exchange, indexed by the words of their routing keys. Finds the bindings for a message without
//! scanning all of them.
//!
//! ```text
//! orders.*.eu    orders ─▶ * ─▶ eu
//! orders.#       orders ─▶ #
//! ```
//!
//! Copies of a trie share their nodes. A change to one copy clones only the nodes on the path to the changed binding.

use std::cmp::Ordering;
use std::ptr;
use std::sync::Arc;

use crate::binding::Binding;

/// Pattern word that matches exactly one word.
const ONE_WORD: &str = "*";
/// Pattern word that matches any number of words, including none.
const ANY_WORDS: &str = "#";

/// A node of the trie, with the bindings whose routing keys end at this node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct BindingTrie {
    /// Sorted, without duplicates.
    bindings: Vec<Arc<Binding>>,
    /// Sorted by word. A vector, because most nodes have one child.
    children: Vec<(Arc<str>, Arc<BindingTrie>)>,
}

/// A node whose pattern matches the words of the routing key that have been read so far.
#[derive(Clone, Copy)]
struct Reached<'a> {
    node: &'a BindingTrie,
    /// Whether the node's word is `#`. If so, the node also matches when further words follow.
    takes_any_words: bool,
}

impl BindingTrie {
    /// Returns whether there are no bindings.
    pub(crate) fn is_empty(&self) -> bool {
        self.bindings.is_empty() && self.children.is_empty()
    }

    /// Adds a binding, unless it exists.
    pub(crate) fn insert(&mut self, binding: Arc<Binding>) {
        let mut node = self;
        for word in words(&binding.routing_key) {
            let at = node.find(word).unwrap_or_else(|at| {
                node.children.insert(at, (word.into(), Arc::default()));
                at
            });
            node = Arc::make_mut(&mut node.children[at].1);
        }
        if let Err(at) = node.bindings.binary_search(&binding) {
            node.bindings.insert(at, binding);
        }
    }

    /// Removes a binding, if it exists.
    pub(crate) fn remove(&mut self, binding: &Binding) {
        self.remove_below(&mut words(&binding.routing_key), binding);
    }

    fn remove_below<'a>(&mut self, rest: &mut impl Iterator<Item = &'a str>, binding: &Binding) {
        let Some(word) = rest.next() else {
            self.bindings.retain(|known| **known != *binding);
            return;
        };
        let Ok(at) = self.find(word) else { return };
        let child = Arc::make_mut(&mut self.children[at].1);
        child.remove_below(rest, binding);
        if child.is_empty() {
            self.children.remove(at);
        }
    }

    /// Calls `found` with every binding.
    pub(crate) fn all<'a>(&'a self, found: &mut impl FnMut(&'a Arc<Binding>)) {
        self.bindings.iter().for_each(&mut *found);
        for (_, child) in &self.children {
            child.all(found);
        }
    }

    /// Calls `found` with every binding whose routing key equals `routing_key`.
    pub(crate) fn equal<'a>(&'a self, routing_key: &str, found: &mut impl FnMut(&'a Arc<Binding>)) {
        let end = words(routing_key).try_fold(self, |node, word| node.child(word));
        end.into_iter().flat_map(|node| &node.bindings).for_each(found);
    }

    /// Calls `found` with every binding whose pattern matches a routing key.
    ///
    /// Follows all patterns at the same time, word by word. For each word, a node is followed only once, even if it was
    /// reached on several paths. Otherwise, each `#` in a pattern could double the work.
    pub(crate) fn matching<'a>(&'a self, routing_key: &str, found: &mut impl FnMut(&'a Arc<Binding>)) {
        let (mut reached, mut next) = (Vec::new(), Vec::new());
        reach(&mut reached, Reached { node: self, takes_any_words: false });
        for word in words(routing_key) {
            for from in reached.drain(..) {
                if from.takes_any_words {
                    reach(&mut next, from);
                }
                // A message's routing key can itself contain the words `*` and `#`. They are not wildcards there.
                let same_word = Some(word).filter(|word| *word != ONE_WORD && *word != ANY_WORDS);
                for word in same_word.into_iter().chain([ONE_WORD]) {
                    if let Some(node) = from.node.child(word) {
                        reach(&mut next, Reached { node, takes_any_words: false });
                    }
                }
            }
            next.sort_unstable_by_key(|reached| ptr::from_ref(reached.node));
            next.dedup_by_key(|reached| ptr::from_ref(reached.node));
            std::mem::swap(&mut reached, &mut next);
        }
        reached.iter().flat_map(|reached| &reached.node.bindings).for_each(found);
    }

    fn child(&self, word: &str) -> Option<&Self> {
        self.find(word).ok().map(|at| &*self.children[at].1)
    }

    fn find(&self, word: &str) -> Result<usize, usize> {
        self.children.binary_search_by(|(known, _)| -> Ordering { (**known).cmp(word) })
    }
}

/// Adds a node. Also adds the `#` nodes directly below it, because `#` matches zero words too.
fn reach<'a>(reached: &mut Vec<Reached<'a>>, first: Reached<'a>) {
    let mut next = Some(first);
    while let Some(now) = next {
        reached.push(now);
        next = now.node.child(ANY_WORDS).map(|node| Reached { node, takes_any_words: true });
    }
}

/// Returns the words of a routing key. An empty key has none.
fn words(routing_key: &str) -> impl Iterator<Item = &str> {
    routing_key.split('.').take(if routing_key.is_empty() { 0 } else { usize::MAX })
}
