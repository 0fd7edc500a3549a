//! Rules for all source files and manifests of the workspace.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use highwater_house::{
    DependencyKind, Member, Workspace, code_only, files_with_extension, outside_unit_tests, root,
};

/// Directory of the only crate that may contain unsafe code.
const UNSAFE_DIRECTORY: &str = "crates/base/system";

fn sources() -> Vec<(PathBuf, String)> {
    let root = root();
    let files = ["crates", "tests", "benches"]
        .into_iter()
        .map(|directory| root.join(directory))
        .filter(|directory| directory.is_dir())
        .flat_map(|directory| files_with_extension(&directory, "rs"));
    files
        .map(|path| {
            let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            (path.strip_prefix(&root).unwrap_or(&path).to_path_buf(), text)
        })
        .collect()
}

/// Returns the `src` of a file's package, if the file is in there.
fn source_directory(path: &Path) -> Option<&Path> {
    path.ancestors().find(|directory| directory.ends_with("src"))
}

fn has_word(line: &str, word: &str) -> bool {
    line.split(|c: char| !c.is_alphanumeric() && c != '_').any(|found| found == word)
}

#[test]
fn unsafe_code_is_only_in_the_system_crate() {
    let mut found = Vec::new();
    for (path, text) in sources() {
        if path.starts_with(UNSAFE_DIRECTORY) {
            continue;
        }
        for (number, line) in code_only(&text).lines().enumerate() {
            if has_word(line, "unsafe") {
                found.push(format!("{}:{}", path.display(), number + 1));
            }
        }
    }
    assert!(found.is_empty(), "unsafe code outside {UNSAFE_DIRECTORY}:\n  {}", found.join("\n  "));
}

/// The list cannot be complete. But only crates/base/system may depend on libc and rustix, and a build for macOS finds the rest.
#[test]
fn what_only_linux_has_is_in_one_place() {
    const LINUX: &str = "crates/base/system/src/os/linux";
    const SELECTS_IT: &str = "crates/base/system/src/os.rs";
    const PATHS: [&str; 3] = ["\"/proc", "\"/sys", "\"/dev/shm"];
    const NAMES: &str = "linux target_os target_vendor fadvise fallocate fstatfs statfs statx sendfile \
        sync_file_range O_DIRECT F_SETLEASE PopulateRead pidfd_open prctl disable_transparent_huge_pages Boottime \
        TCP_INFO set_tcp_cork set_tcp_user_timeout set_quickack";
    let mut found = Vec::new();
    for (path, text) in sources() {
        let is_product = path.starts_with("crates") && source_directory(&path).is_some();
        if !is_product || path.with_extension("").starts_with(LINUX) || path == Path::new(SELECTS_IT) {
            continue;
        }
        for (number, (line, code)) in text.lines().zip(code_only(&text).lines()).enumerate() {
            let has_path = !line.trim_start().starts_with("//") && PATHS.iter().any(|path| line.contains(path));
            if has_path || NAMES.split(' ').any(|name| code.contains(name) && has_word(code, name)) {
                found.push(format!("{}:{}", path.display(), number + 1));
            }
        }
    }
    assert!(found.is_empty(), "move this to {LINUX}.rs, and give it a twin:\n  {}", found.join("\n  "));
}

#[test]
fn every_source_file_starts_with_its_purpose() {
    let has_purpose = |path: &Path, text: &str| {
        let is_build_script = path.file_name().is_some_and(|name| name == "build.rs");
        // In a libFuzzer target, `no_main` must be on the first line.
        let text = text.trim_start_matches("#![no_main]\n");
        text.starts_with("//!") || (is_build_script && text.starts_with("//"))
    };
    let found: Vec<String> = sources()
        .into_iter()
        .filter(|(path, text)| !has_purpose(path, text))
        .map(|(path, _)| path.display().to_string())
        .collect();
    assert!(found.is_empty(), "these files do not start with //!:\n  {}", found.join("\n  "));
}

/// No formatter runs on the console.
#[test]
fn every_file_of_the_console_starts_with_its_purpose_and_has_no_long_line() {
    const WIDTH_MAX: usize = 120;
    let console = root().join("crates/front-ends/http-api/console");
    let mut wrong = Vec::new();
    for (extension, comment) in [("js", "// "), ("css", "/* ")] {
        let paths = files_with_extension(&console, extension);
        assert!(!paths.is_empty(), "the console has moved");
        for path in paths {
            let text = fs::read_to_string(&path).expect("it was just listed");
            if !text.starts_with(comment) {
                wrong.push(format!("{}: no opening comment", path.display()));
            }
            for (line, number) in text.lines().zip(1..) {
                if line.chars().count() > WIDTH_MAX {
                    wrong.push(format!("{}:{number}: more than {WIDTH_MAX} characters", path.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "in the console:\n  {}", wrong.join("\n  "));
}

#[test]
fn every_package_inherits_lints_and_fields_from_the_workspace() {
    let workspace = Workspace::read().expect("cargo describes the workspace");
    assert!(!workspace.packages.is_empty());
    let mut wrong = Vec::new();
    for member in workspace.packages {
        let text = fs::read_to_string(&member.manifest_path).expect("cargo just read it");
        let mut lines = text.lines().map(str::trim);
        let inherits_lints =
            lines.any(|line| line == "[lints]") && lines.next().is_some_and(|line| line == "workspace = true");
        if !inherits_lints {
            wrong.push(format!("{}: the lints", member.name));
        }
        for field in ["version", "edition", "rust-version", "license", "publish"] {
            let is_published = field == "publish" && member.is_published();
            if !is_published && !text.contains(&format!("\n{field}.workspace = true\n")) {
                wrong.push(format!("{}: {field}", member.name));
            }
        }
    }
    assert!(wrong.is_empty(), "not inherited from the workspace:\n  {}", wrong.join("\n  "));
}

/// `cargo publish` accepts a package only if all of its dependencies are published and have a version.
#[test]
fn what_a_published_package_needs_is_published_with_its_version() {
    let workspace = Workspace::read().expect("cargo describes the workspace");
    let published: Vec<&Member> = workspace.packages.iter().filter(|member| member.is_published()).collect();
    assert!(published.iter().any(|member| member.name == "highwater-client"));
    for member in &published {
        for needed in member.dependencies.iter().filter(|needed| needed.kind != DependencyKind::Dev) {
            let is_ours = workspace.packages.iter().any(|other| other.name == needed.name);
            let is_published = published.iter().any(|other| other.name == needed.name) && needed.req != "*";
            assert!(!is_ours || is_published, "{} needs {}, which is not published", member.name, needed.name);
        }
    }
}

#[test]
fn every_rule_that_a_comment_refers_to_is_in_the_table_of_rules() {
    let document =
        fs::read_to_string(root().join("docs/internals/rules.md")).expect("docs/internals/rules.md is there");
    let rules: Vec<&str> = document
        .lines()
        .filter_map(|line| line.strip_prefix("| R"))
        .filter_map(|row| row.split([' ', '|']).next())
        .collect();
    assert!(!rules.is_empty(), "docs/internals/rules.md has no table of rules");
    let mut unknown = Vec::new();
    for (path, text) in sources() {
        for (number, line) in text.lines().enumerate().filter(|(_, line)| line.contains("//")) {
            let words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
            for rule in words.filter_map(|word| word.strip_prefix('R')) {
                let is_rule = !rule.is_empty() && rule.len() <= 2 && rule.bytes().all(|b| b.is_ascii_digit());
                if is_rule && !rules.contains(&rule) {
                    unknown.push(format!("{}:{}: R{rule}", path.display(), number + 1));
                }
            }
        }
    }
    assert!(
        unknown.is_empty(),
        "rules that docs/internals/rules.md does not have:\n  {}",
        unknown.join("\n  ")
    );
}

#[test]
fn only_the_simulation_and_the_model_checks_can_switch_on_known_bugs() {
    let can_enable = |line: &str| !line.starts_with('#') && !line.starts_with("required-features");
    let workspace = Workspace::read().expect("cargo describes the workspace");
    let mut wrong = Vec::new();
    for member in workspace.packages {
        let text = fs::read_to_string(&member.manifest_path).expect("cargo just read it");
        for line in text.lines().map(str::trim).filter(|line| line.contains("mutants") && can_enable(line)) {
            let allowed = match member.name.as_str() {
                "highwater-types" => "mutants = []",
                "simulation" | "highwater-consumer-groups" => "mutants = [\"highwater-types/mutants\"]",
                _ => "",
            };
            if line != allowed {
                wrong.push(format!("{}: {line}", member.name));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "only tests/faults/simulation and model checks may use the feature `mutants`:\n  {}",
        wrong.join("\n  ")
    );
}

/// A front end cannot name the broker, but it could call its methods if a layer below handed it out.
#[test]
fn no_layer_below_the_front_ends_hands_out_the_broker() {
    const UNCHECKED: [&str; 8] =
        ["Admin", "Broker", "Cluster", "ConsumerGroups", "Partitions", "ProducerIds", "Queues", "Topics"];
    let (mut wrong, mut items) = (Vec::new(), 0);
    for (path, text) in sources() {
        if !["gateway", "listener", "management", "monitor", "queues", "readers"]
            .iter()
            .any(|name| source_directory(&path).is_some_and(|found| found.ends_with(format!("{name}/src"))))
        {
            continue;
        }
        for item in code_only(&text).split("pub ").skip(1) {
            let until = |end| item.split(end).next().unwrap_or_default();
            let offered = match until(' ') {
                "fn" | "async" => until('{').rsplit_once("->").map_or("", |(_, output)| output),
                "use" | "type" => until(';'),
                _ => until('\n').split("pub(").next().unwrap_or_default(),
            };
            items += 1;
            wrong.extend(
                UNCHECKED
                    .iter()
                    .filter(|name| has_word(offered, name))
                    .map(|name| format!("{}: {name}", path.display())),
            );
        }
    }
    assert!(items > 0, "these layers have moved");
    assert!(
        wrong.is_empty(),
        "offer a method that checks the client's rights instead:\n  {}",
        wrong.join("\n  ")
    );
}

#[test]
fn only_the_login_of_a_front_end_can_give_the_rights_of_a_node() {
    let is_of_front_end = |path: &Path| path.iter().any(|part| part.to_string_lossy().ends_with("-api"));
    let found = sources().into_iter().filter(|(path, text)| {
        is_of_front_end(path)
            && ["Rights::of_node", "Origin::ThisNode", "Origin::Node"].iter().any(|name| text.contains(name))
    });
    let found: Vec<PathBuf> = found.map(|(path, _)| path).collect();
    assert_eq!(found, [Path::new("crates/front-ends/grpc-api/src/login_layer.rs")]);
}

/// With tonic's default of 4 MiB, a call would work on the leader and fail through any other node.
#[test]
fn a_node_builds_its_grpc_clients_and_services_in_one_way() {
    const DECIDES: &str = "crates/gateway/gateway/src/grpc_limits.rs";
    const NOT_IN_A_NODE: [&str; 2] = ["crates/client", "crates/formats/proto"];
    const CONSTRUCTORS: [&str; 6] = [
        "ServiceClient::",
        "ServiceServer::",
        "ServiceClient as",
        "ServiceServer as",
        "Grpc::new",
        "Grpc::with",
    ];
    let mut found = Vec::new();
    for (path, text) in sources() {
        let is_product = path.starts_with("crates") && source_directory(&path).is_some();
        if !is_product || NOT_IN_A_NODE.iter().any(|other| path.starts_with(other)) {
            continue;
        }
        for (number, line) in code_only(&text).lines().enumerate() {
            if CONSTRUCTORS.iter().any(|constructor| line.contains(constructor)) {
                found.push(format!("{}:{}", path.display(), number + 1));
            }
        }
    }
    assert!(found.is_empty(), "use the macros of {DECIDES}:\n  {}", found.join("\n  "));
}

/// A crate is compiled on one core, and as a whole after each change. Comments and unit tests cost no room.
#[test]
fn no_crate_has_more_than_eighteen_thousand_lines_of_code() {
    const LINES_MAX: usize = 18_000;
    let mut lines: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for (path, text) in sources() {
        if let Some(directory) = source_directory(&path) {
            let code = code_only(&text);
            let lines_of_code = outside_unit_tests(&code).lines().filter(|line| !line.trim().is_empty());
            *lines.entry(directory.to_owned()).or_default() += lines_of_code.count();
        }
    }
    lines.retain(|_, lines| *lines > LINES_MAX);
    assert!(lines.is_empty(), "split these crates: {lines:?}");
}

/// Cargo finds no files by itself in a package with one test program, so a forgotten file would never run.
#[test]
fn every_test_file_belongs_to_a_test_program() {
    let sources = sources();
    let mut forgotten = Vec::new();
    for (main, modules) in sources.iter().filter(|(path, _)| path.ends_with("tests/main.rs")) {
        let manifest =
            fs::read_to_string(root().join(main.with_file_name("../Cargo.toml"))).expect("a package");
        for (path, _) in sources.iter().filter(|(path, _)| path.parent() == main.parent() && path != main) {
            let name = path.file_stem().expect("a file").to_string_lossy();
            if !modules.contains(&format!("\nmod {name};"))
                && !manifest.contains(&format!("[[test]]\nname = \"{name}\""))
            {
                forgotten.push(path.display().to_string());
            }
        }
        let tests = main.parent().expect("a folder");
        for (path, _) in sources.iter().filter(|(path, _)| path.ancestors().nth(2) == Some(tests)) {
            let name = path.file_stem().expect("a file").to_string_lossy();
            let subject = path.parent().expect("a folder").with_extension("rs");
            let is_left_out = |(other, text): &(PathBuf, String)| {
                *other == subject && !text.contains(&format!("mod {name};"))
            };
            if sources.iter().any(is_left_out) {
                forgotten.push(path.display().to_string());
            }
        }
    }
    assert!(
        forgotten.is_empty(),
        "add these files to their tests/main.rs, or to their subject:\n  {}",
        forgotten.join("\n  ")
    );
}
