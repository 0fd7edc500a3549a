//! Finds the names that start with a prefix, without scanning a sorted map.
//!
//! A dot in a prefix stands for any character. Programs build patterns such as `^Sales.Billing$` without escaping, and
//! thousands of them can differ only after their first dot.

use std::iter::successors;
use std::sync::Arc;

use crate::routing::SharedMap;

pub(crate) const ANY: char = '.';

/// Returns the values whose keys start with a prefix.
pub(crate) fn starting_with<'a, T: Clone>(names: &'a SharedMap<Arc<str>, T>, prefix: &str) -> Vec<&'a T> {
    let mut parts = prefix.split(ANY);
    let mut starts = vec![parts.next().unwrap_or_default().to_owned()];
    for part in parts {
        for start in std::mem::take(&mut starts) {
            // Jumps from each character that follows `start` in some key to the next such character.
            let following = |lowest: char| {
                first_key(names, &format!("{start}{lowest}"))?.strip_prefix(&start)?.chars().next()
            };
            let found = successors(following(char::MIN), |last| following((*last..=char::MAX).nth(1)?));
            starts.extend(found.map(|character| format!("{start}{character}{part}")));
        }
    }
    let mut found = Vec::new();
    for start in starts {
        let from_start = names.range::<Arc<str>, _>(Arc::<str>::from(start.as_str())..);
        found.extend(from_start.take_while(|(name, _)| name.starts_with(&start)).map(|(_, value)| value));
    }
    found
}

/// Returns the lowest key from `lowest`, inclusive.
fn first_key<'a, T: Clone>(map: &'a SharedMap<Arc<str>, T>, lowest: &str) -> Option<&'a str> {
    map.range::<Arc<str>, _>(Arc::<str>::from(lowest)..).next().map(|(key, _)| &**key)
}
