//! Checks that crate dependencies and the use of external libraries exactly match docs/architecture.md.
//!
//! If a test fails, first consider whether the new dependency is a good idea. Only then update
//! docs/architecture.md.

use std::collections::BTreeSet;
use std::fs;

use highwater_house::{Arrows, DependencyKind, Member, Workspace, root};

/// The package in `tests/` that the tests of every crate may use.
const HARNESS: &str = "harness";

/// Returns true if the dependency rules apply to the package. Packages in `tests/` and `benches/` may use any
/// crate.
fn is_layer(member: &Member) -> bool {
    member.manifest_path.starts_with(root().join("crates"))
}

/// The folders of `crates/`, from the top.
const FOLDERS: [&str; 12] = [
    "highwater",
    "tools",
    "server",
    "client",
    "front-ends",
    "services",
    "gateway",
    "cluster",
    "groups",
    "log",
    "formats",
    "base",
];

/// Returns the position of a crate's folder in [`FOLDERS`].
fn depth(member: &Member) -> usize {
    let is_in = |folder: &&str| member.manifest_path.starts_with(root().join("crates").join(folder));
    FOLDERS.iter().position(is_in).unwrap_or_else(|| panic!("{} is in no known folder", member.name))
}

fn read() -> (Workspace, Arrows) {
    let document =
        fs::read_to_string(root().join("docs/architecture.md")).expect("docs/architecture.md is there");
    let arrows = Arrows::parse(&document).unwrap_or_else(|error| panic!("docs/architecture.md: {error}"));
    (Workspace::read().expect("cargo describes the workspace"), arrows)
}

/// Returns the workspace crates that a package depends on, filtered by kind of dependency.
fn internal(
    workspace: &Workspace,
    member: &Member,
    is_kind: impl Fn(DependencyKind) -> bool,
) -> BTreeSet<String> {
    let ours = |name: &str| workspace.packages.iter().find(|package| package.name == name);
    let wanted = member.dependencies.iter().filter(|dependency| is_kind(dependency.kind));
    wanted
        .filter_map(|dependency| ours(&dependency.name))
        .map(|package| package.short_name().to_owned())
        .collect()
}

#[test]
fn crates_depend_on_each_other_exactly_along_the_arrows() {
    let (workspace, arrows) = read();
    let mut wrong = Vec::new();
    let layers: Vec<&Member> = workspace.packages.iter().filter(|member| is_layer(member)).collect();
    for member in &layers {
        let name = member.short_name();
        let found = internal(&workspace, member, |kind| kind != DependencyKind::Dev);
        let Some(allowed) = arrows.crates.get(name) else {
            wrong.push(format!("the crate {name} has no arrows in docs/architecture.md"));
            continue;
        };
        wrong.extend(found.difference(allowed).map(|to| format!("{name} -> {to} is not allowed")));
        wrong.extend(allowed.difference(&found).map(|to| {
            format!("{name} -> {to} is in docs/architecture.md, but the crate does not depend on it")
        }));
    }
    for name in arrows.crates.keys() {
        if !layers.iter().any(|member| member.short_name() == name) {
            wrong.push(format!("{name} is in docs/architecture.md, but is not a crate"));
        }
    }
    assert!(wrong.is_empty(), "the crates and docs/architecture.md differ:\n  {}", wrong.join("\n  "));
}

#[test]
fn a_folder_imports_only_the_folders_below_it() {
    let (workspace, _) = read();
    let layers: Vec<&Member> = workspace.packages.iter().filter(|member| is_layer(member)).collect();
    let mut wrong = Vec::new();
    for member in &layers {
        let used = internal(&workspace, member, |kind| kind != DependencyKind::Dev);
        let above =
            layers.iter().filter(|other| used.contains(other.short_name()) && depth(other) < depth(member));
        wrong.extend(above.map(|other| format!("{} -> {}", member.short_name(), other.short_name())));
    }
    assert!(wrong.is_empty(), "these lead upward in {FOLDERS:?}:\n  {}", wrong.join("\n  "));
}

#[test]
fn tests_of_a_crate_use_only_its_dependencies_and_those_allowed_for_tests() {
    let (workspace, arrows) = read();
    let mut wrong = Vec::new();
    for member in workspace.packages.iter().filter(|member| is_layer(member)) {
        let name = member.short_name();
        let mut allowed = arrows.below(name);
        allowed.insert(HARNESS.to_owned());
        allowed.extend(arrows.tests.get(name).into_iter().flatten().cloned());
        let found = internal(&workspace, member, |kind| kind == DependencyKind::Dev);
        wrong.extend(found.difference(&allowed).map(|to| format!("{name} ~> {to} is not allowed")));
    }
    assert!(
        wrong.is_empty(),
        "tests use crates that docs/architecture.md does not allow:\n  {}",
        wrong.join("\n  ")
    );
}

/// Otherwise, the tests of a low layer would have to build the layers above it.
#[test]
fn the_harness_depends_on_no_part_of_a_node() {
    let (workspace, _) = read();
    let harness = workspace.packages.iter().find(|member| member.short_name() == HARNESS).expect("a member");
    assert_eq!(internal(&workspace, harness, |_| true), BTreeSet::from(["launcher".to_owned()]));
}

#[test]
fn there_are_no_dependency_cycles() {
    let (_, arrows) = read();
    for name in arrows.crates.keys() {
        assert!(!arrows.below(name).contains(name), "{name} depends on itself");
    }
}

#[test]
fn only_the_named_crates_use_an_external_library() {
    let (workspace, arrows) = read();
    let mut wrong = Vec::new();
    for (library, allowed) in &arrows.knowledge {
        let mut users = BTreeSet::new();
        for member in workspace.packages.iter().filter(|member| is_layer(member)) {
            let is_used = |kind: DependencyKind| kind != DependencyKind::Dev;
            if member.dependencies.iter().any(|found| found.name == *library && is_used(found.kind)) {
                users.insert(member.short_name().to_owned());
            }
        }
        if users != *allowed {
            wrong.push(format!("{library} is used by {users:?}, but docs/architecture.md allows {allowed:?}"));
        }
    }
    assert!(wrong.is_empty(), "the crates and docs/architecture.md differ:\n  {}", wrong.join("\n  "));
}

#[test]
fn a_front_end_depends_neither_on_another_one_nor_on_the_broker() {
    let (_, arrows) = read();
    let is_front_end = |name: &&String| name.ends_with("-api");
    assert!(arrows.crates.keys().filter(is_front_end).count() >= 3, "the front ends have other names");
    for name in arrows.crates.keys().filter(is_front_end) {
        assert!(!arrows.crates[name].contains("broker"), "{name} must act through the gateway");
        assert_eq!(
            arrows.below(name).iter().find(is_front_end),
            None,
            "move what {name} needs of it below both"
        );
    }
}
