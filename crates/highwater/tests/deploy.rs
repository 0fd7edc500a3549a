//! Tests the files in `deploy/`: the example configuration, the compose file and the systemd unit.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use highwater_harness::{installed, require};

use crate::support::BINARY;

/// Maximum exposure level accepted from `systemd-analyze security`, in tenths.
const EXPOSURE_MAX: &str = "15";

fn deploy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name)
}

fn read(name: &str) -> String {
    let path = deploy(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Runs `highwater serve` with only the given environment variables.
fn serve(args: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(BINARY);
    command.arg("serve").args(args).env_clear().envs(variables.iter().copied());
    command.output().expect("the binary runs")
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("UTF-8")
}

#[test]
fn the_example_configuration_is_up_to_date_and_valid() {
    let example = serve(&["--example"], &[]);
    assert!(
        text(&example.stdout) == read("highwater.toml"),
        "deploy/highwater.toml is not what the program has; write it anew:\n  \
         cargo run -- serve --example > deploy/highwater.toml"
    );
    let file = deploy("highwater.toml");
    let checked = serve(&["--check", "--config", file.to_str().expect("UTF-8")], &[]);
    assert!(checked.status.success(), "{}", text(&checked.stderr));
}

#[test]
fn compose_builds_one_image_for_all_containers() {
    let compose = read("compose.yaml");
    let of = |key: &str| compose.lines().filter(|line| line.trim_start().starts_with(key)).count();
    assert_eq!((of("build:"), of("image:"), of("<<: *node")), (1, 1, 3), "builds of the same tag race");
    assert_eq!(of("pull_policy: never"), 1, "the nodes ask no registry");
}

#[test]
fn every_compose_container_has_valid_settings() {
    let compose = read("compose.yaml");
    let commands: Vec<&str> =
        compose.lines().filter_map(|line| line.trim().strip_prefix("command: [")?.strip_suffix(']')).collect();
    let [prepare, nodes @ ..] = &commands[..] else { panic!("there are no commands") };
    assert_eq!(nodes.len(), 3);
    let variables = compose
        .lines()
        .filter_map(|line| line.trim().split_once(": "))
        .filter(|(name, _)| name.starts_with("HIGHWATER_"))
        .map(|(name, value)| (name, value.trim_matches('"')));
    let variables: Vec<(&str, &str)> = variables.collect();
    // All containers share one volume, but `prepare` mounts it at a different path than the nodes.
    let folder = tempfile::tempdir().expect("a temporary folder");
    let secrets = folder.path().to_str().expect("UTF-8");
    let authority = tempfile::tempdir().expect("a temporary folder");
    let key_folder = authority.path().to_str().expect("UTF-8");
    let run = |command: &str, more: &[&str]| {
        let command = command.replace("/var/lib/highwater-authority", key_folder);
        let command =
            command.replace("/var/lib/highwater/secrets", secrets).replace("/etc/highwater/secrets", secrets);
        let mut process = Command::new(BINARY);
        process
            .args(command.split(", ").map(|word| word.trim_matches('"')))
            .args(more)
            .env_clear()
            .envs(variables.iter().copied());
        let output = process.output().expect("the binary runs");
        assert!(output.status.success(), "{command}: {}", text(&output.stderr));
    };
    run(prepare, &[]);
    let key_file = authority.path().join("ca.key");
    let key = std::fs::read(&key_file).expect("it was written");
    assert!(!folder.path().join("ca.key").exists(), "the nodes mount this folder");
    run(prepare, &[]);
    assert!(std::fs::read(&key_file).expect("there") == key, "each `up` prepares again");
    for (id, node) in (1..).zip(nodes) {
        run(node, &["--check"]);
        let settings =
            std::fs::read_to_string(folder.path().join(format!("node-{id}.toml"))).expect("it was written");
        for (name, inside) in [("grpc_external", 7400), ("kafka_external", 9094)] {
            let advertised =
                settings.lines().find_map(|line| line.strip_prefix(&format!("{name} = \"localhost:")));
            let port = advertised.expect("it is advertised").trim_end_matches('"');
            assert!(
                compose.contains(&format!("127.0.0.1:{port}:{inside}")),
                "{name} of node {id} is not published"
            );
        }
    }
}

#[test]
fn the_unit_allows_the_call_that_finds_cached_pages() {
    let unit = read("highwater.service");
    let mut allowed =
        unit.lines().filter_map(|line| line.strip_prefix("SystemCallFilter=@")).flat_map(str::split_whitespace);
    assert!(allowed.any(|call| call == "mincore"));
}

#[test]
fn systemd_accepts_the_unit_and_rates_it_as_hardened() {
    require!(installed("systemd-analyze", "systemd"));
    let unit = read("highwater.service");
    let usual = "/usr/local/bin/highwater";
    assert!(unit.contains(&format!("ExecStart={usual} serve --config /etc/highwater/highwater.toml\n")));
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("highwater.service");
    std::fs::write(&path, unit.replace(usual, BINARY)).expect("the unit is written");
    for args in [&["verify", "--man=no"][..], &["security", "--offline=yes", "--threshold", EXPOSURE_MAX]] {
        let output = Command::new("systemd-analyze").args(args).arg(&path).output().expect("it runs");
        let said = [text(&output.stdout), text(&output.stderr)].concat();
        assert!(output.status.success(), "{args:?}: {said}");
    }
}
