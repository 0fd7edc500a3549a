//! Finds the mistakes in a rule set for which Confluent's registry refuses it. Clients would skip such a rule silently,
//! also one that encrypts a field.

use std::collections::HashSet;

use serde_json::Value;

const MIGRATIONS: &[&str] = &["UPGRADE", "DOWNGRADE", "UPDOWN"];
const OTHERS: &[&str] = &["WRITE", "READ", "WRITEREAD"];
const LISTS: [(&str, &[&str]); 3] =
    [("migrationRules", MIGRATIONS), ("domainRules", OTHERS), ("encodingRules", OTHERS)];

/// Returns the first one.
pub(super) fn mistake_in(rule_set: &str) -> Option<String> {
    let rule_set: Value = serde_json::from_str(rule_set).ok()?;
    let mut names = HashSet::new();
    for (list, modes) in LISTS {
        for (index, rule) in rule_set[list].as_array().into_iter().flatten().enumerate() {
            let [name, kind, mode] =
                ["name", "type", "mode"].map(|field| rule[field].as_str().unwrap_or_default());
            let mistake = if name.is_empty() || !names.insert(name) {
                "a name of its own".to_owned()
            } else if kind.is_empty() {
                "a type".to_owned()
            } else if !mode.is_empty() && !modes.contains(&mode) {
                format!("one of the modes {}", modes.join(", "))
            } else {
                continue;
            };
            return Some(format!("the rule {list}[{index}] needs {mistake}"));
        }
    }
    None
}

/// Returns whether any rule has this type.
pub(super) fn has_type(rule_set: &str, kind: &str) -> bool {
    let rule_set: Value = serde_json::from_str(rule_set).unwrap_or_default();
    LISTS.iter().filter_map(|(list, _)| rule_set[list].as_array()).flatten().any(|rule| rule["type"] == kind)
}
