//! Checks that tests start nodes only through the harness.

use std::fs;

use highwater_house::{files_with_extension, root};

/// A test may still run `serve` to its end, for `--check` or for a refusal.
#[test]
fn no_test_starts_serve_as_a_lasting_process_by_itself() {
    const STARTS: [&str; 3] = ["Process::start", "Process::capture", ".spawn()"];
    let root = root();
    let mut found = files_with_extension(&root.join("crates"), "rs");
    found.extend(files_with_extension(&root.join("tests"), "rs"));
    found.retain(|path| {
        let relative = path.strip_prefix(&root).expect("it is in the repository");
        relative.iter().any(|part| part == "tests") && !relative.starts_with("tests/support/harness")
    });
    found.retain(|path| {
        let text = fs::read_to_string(path).expect("it was just listed");
        text.contains("\"serve\"") && STARTS.iter().any(|start| text.contains(start))
    });
    assert!(found.is_empty(), "start the node with the harness's `TestNode`: {found:#?}");
}
