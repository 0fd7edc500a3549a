//! Verifies that no released feature level gains a feature. Released nodes claim to support their levels, so a cluster
//! would use a new format at such a level while they still run.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::released::assert_released_facts_hold;

#[test]
fn a_new_format_gets_a_new_feature_level() {
    let mut features: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for line in include_str!("../../../cluster/controller/src/cluster.rs").lines() {
        let constant = line.trim().strip_prefix("pub const ").and_then(|rest| rest.strip_suffix(");"));
        if let Some((name, level)) = constant.and_then(|constant| constant.split_once(": Self = Self(")) {
            features.entry(level).or_default().insert(name);
        }
    }
    let facts = features.iter().map(|(level, names)| format!("level {level:>2} has only {names:?}"));
    assert_released_facts_hold("feature-levels.txt", &facts.collect());
}
