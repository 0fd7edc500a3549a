//! What saves build time neither hides a test nor changes the program, and goes on saving it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_house::{Workspace, code_only, files_with_extension, root};

/// Returns the files of the target with this root module. `src/main.rs` has no modules if a library is beside it.
fn files_of(root_module: &Path) -> Vec<PathBuf> {
    let folder = root_module.parent().expect("a file");
    let owns_folder = root_module.ends_with("lib.rs")
        || (root_module.ends_with("main.rs") && !folder.join("lib.rs").exists());
    if owns_folder { files_with_extension(folder, "rs") } else { vec![root_module.to_owned()] }
}

fn has_unit_test(source: &str) -> bool {
    let code = code_only(source);
    ["#[test]", "#[tokio::test", "#[cfg(test)]"].iter().any(|attribute| code.contains(attribute))
}

/// Rustdoc takes a block for Rust unless it names another language.
fn has_doctest(source: &str) -> bool {
    let documentation =
        source.lines().map(str::trim).filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let mut fences = documentation.map(str::trim).filter(|line| line.starts_with("```"));
    while let Some(opening) = fences.next() {
        let Some(closing) = opening.strip_suffix("text").or(opening.strip_suffix("toml")) else { return true };
        fences.find(|fence| *fence == closing);
    }
    source.contains("doc = include_str!")
}

#[test]
fn a_target_is_tested_exactly_if_it_has_tests() {
    let workspace = Workspace::read().expect("cargo describes the workspace");
    let mut wrong = Vec::new();
    for target in workspace.packages.iter().flat_map(|package| &package.targets) {
        let is_library = target.kind == ["lib"] || target.kind == ["proc-macro"];
        if !is_library && target.kind != ["bin"] {
            continue;
        }
        let sources: Vec<String> = files_of(&target.src_path)
            .iter()
            .map(|path| fs::read_to_string(path).expect("a source file"))
            .collect();
        if target.test != sources.iter().any(|source| has_unit_test(source)) {
            wrong.push(format!("{}: `test = {}`", target.src_path.display(), !target.test));
        }
        if is_library && target.doctest != sources.iter().any(|source| has_doctest(source)) {
            wrong.push(format!("{}: `doctest = {}`", target.src_path.display(), !target.doctest));
        }
    }
    assert!(wrong.is_empty(), "set this in the target's Cargo.toml:\n  {}", wrong.join("\n  "));
}

/// Returns a line for each package in a build, with its features.
fn packages_with_features(selection: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--frozen", "--color=never", "--prefix=none", "--format={p} {f}"]).args(selection);
    let output = cargo.current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn the_tests_reuse_all_that_cargo_run_has_built() {
    let (first_run, tests) =
        (packages_with_features(&["--edges=no-dev"]), packages_with_features(&["--workspace"]));
    let built_twice: Vec<&String> = first_run.difference(&tests).collect();
    assert!(
        built_twice.is_empty(),
        "the tests use further features of {built_twice:#?}: add them to tests/support/features"
    );
}

#[test]
fn an_installation_from_git_misses_only_flags_that_save_cpu_time() {
    let config = fs::read_to_string(root().join(".cargo/config.toml")).expect("the file is there");
    for table in config.lines().filter(|line| line.starts_with('[')) {
        assert!(
            table.starts_with("[target."),
            "`cargo install --git` would not see {table} in .cargo/config.toml"
        );
    }
}
