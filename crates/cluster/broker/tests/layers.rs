//! Checks that the components of the broker depend on each other only as shown in `lib.rs`.

use std::fs;
use std::path::{Path, PathBuf};

/// Components of the broker, each with its allowed dependencies.
const PARTS: [(&str, &[&str]); 10] = [
    ("cluster", &[]),
    ("replicas", &[]),
    ("leaders", &["replicas"]),
    ("upkeep", &["cluster", "replicas", "leaders"]),
    ("admin", &["cluster", "replicas", "leaders"]),
    ("transactions", &["cluster", "replicas", "leaders"]),
    ("partitions", &["cluster", "replicas", "leaders", "transactions"]),
    ("topics", &["cluster", "replicas", "leaders", "transactions", "partitions"]),
    ("groups", &["cluster", "replicas", "leaders", "transactions", "partitions", "topics"]),
    ("queues", &["cluster", "replicas", "leaders", "transactions", "partitions", "topics"]),
];

/// Returns the source files of a component: `part.rs` and the files in `part/`.
fn files(part: &str) -> Vec<PathBuf> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let folder = fs::read_dir(source.join(part)).into_iter().flatten();
    let files = folder.map(|entry| entry.expect("a readable folder").path());
    files.chain([source.join(part).with_extension("rs")]).collect()
}

#[test]
fn parts_use_only_the_parts_to_their_right() {
    let mut wrong = Vec::new();
    for (part, allowed) in PARTS {
        for file in files(part) {
            let text = fs::read_to_string(&file).expect("a source file");
            let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
            let code = code.lines().filter(|line| !line.trim_start().starts_with("//"));
            for (used, _) in PARTS.iter().filter(|(used, _)| *used != part && !allowed.contains(used)) {
                if code.clone().any(|line| line.contains(&format!("crate::{used}"))) {
                    wrong.push(format!("{} uses `{used}`", file.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "not in the diagram of lib.rs:\n  {}", wrong.join("\n  "));
}
