//! A stated invariant is asserted. A comment that nothing checks soon becomes false.

use std::fs;

use highwater_house::{code_only, files_with_extension, outside_unit_tests, root};

/// Storage, consensus and the replicated state machines. A wrong state in one of them can lose records.
const CRATES: [&str; 10] = [
    "log/storage",
    "log/consensus",
    "log/partition",
    "cluster/controller",
    "groups/consumer-groups",
    "groups/group-coordinator",
    "groups/group-member",
    "services/registry",
    "cluster/routing",
    "groups/transactions",
];

fn states_invariant(source: &str) -> bool {
    source.lines().take_while(|line| line.starts_with("//!")).any(|line| line.contains("Invariant"))
}

/// The `debug_` variants count too.
fn has_assertion(source: &str) -> bool {
    let code = code_only(source);
    let outside_tests = outside_unit_tests(&code);
    ["assert!(", "assert_eq!(", "assert_ne!("].into_iter().any(|name| outside_tests.contains(name))
}

#[test]
fn a_file_that_states_an_invariant_has_an_assertion() {
    let root = root();
    let mut stating = 0;
    let mut unchecked = Vec::new();
    for name in CRATES {
        for path in files_with_extension(&root.join("crates").join(name).join("src"), "rs") {
            let source = fs::read_to_string(&path).expect("it was just listed");
            if !states_invariant(&source) {
                continue;
            }
            stating += 1;
            if !has_assertion(&source) {
                unchecked.push(path.strip_prefix(&root).unwrap_or(&path).display().to_string());
            }
        }
    }
    assert!(stating > 0, "no opening comment states an invariant, so this test checks nothing");
    assert!(
        unchecked.is_empty(),
        "assert the invariant where the state changes, or say instead what enforces it:\n  {}",
        unchecked.join("\n  ")
    );
}

#[test]
fn an_assertion_in_a_comment_or_a_unit_test_does_not_count() {
    assert!(has_assertion("fn push() { debug_assert_eq!(first, last); }"));
    assert!(!has_assertion("// assert!(first <= last);\nfn push() {}"));
    assert!(!has_assertion("fn push() {}\n\n#[cfg(test)]\nmod tests {\n    fn test() { assert!(pushed); }\n}"));
}
