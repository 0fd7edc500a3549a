//! Checks that the components of a crate depend on each other only as its `lib.rs` shows.

use std::fs;

use highwater_house::{code_only, files_with_extension, outside_unit_tests, root};

/// A component, and those of its crate that it may use.
type Part = (&'static str, &'static [&'static str]);

const NODE_RUNTIME: [Part; 5] = [
    ("cluster", &[]),
    ("replicas", &[]),
    ("leaders", &["replicas"]),
    ("upkeep", &["cluster", "replicas", "leaders"]),
    ("transactions", &["cluster", "replicas", "leaders"]),
];

const BROKER: [Part; 5] = [
    ("memory", &[]),
    ("partitions", &["memory"]),
    ("topics", &["memory", "partitions"]),
    ("groups", &["memory", "partitions", "topics"]),
    ("queues", &["memory", "partitions", "topics"]),
];

/// No request for records depends on these. Only the broker's assembly uses them.
const ASSEMBLED: [&str; 3] = ["highwater_admin", "highwater_restore_points", "highwater_node_runtime::upkeep"];

/// Returns the code of a component's files, with their names.
fn code_of(package: &str, part: &str) -> Vec<(String, String)> {
    let folder = root().join("crates/cluster").join(package).join("src").join(part);
    let mut files = vec![folder.with_extension("rs")];
    files.extend(folder.is_dir().then(|| files_with_extension(&folder, "rs")).into_iter().flatten());
    let read =
        |file| outside_unit_tests(&code_only(&fs::read_to_string(file).expect("a source file"))).to_owned();
    files.iter().map(|file| (file.display().to_string(), read(file))).collect()
}

#[test]
fn parts_use_only_the_parts_to_their_right() {
    let mut wrong = Vec::new();
    for (package, parts) in [("node-runtime", NODE_RUNTIME), ("broker", BROKER)] {
        for (part, allowed) in parts {
            let others = parts.iter().filter(|(used, _)| *used != part && !allowed.contains(used));
            let mut forbidden: Vec<String> = others.map(|(used, _)| format!("crate::{used}")).collect();
            forbidden.extend(ASSEMBLED.map(str::to_owned));
            for (file, code) in code_of(package, part) {
                let used = forbidden.iter().filter(|name| code.contains(*name));
                wrong.extend(used.map(|name| format!("{file} uses `{name}`")));
            }
        }
    }
    assert!(wrong.is_empty(), "not in the diagram of lib.rs:\n  {}", wrong.join("\n  "));
}
