//! Verifies that passwords and private keys never appear in logs or in the output of commands. The test enables
//! all log messages, and uses the secrets in every phase of a cluster's life.
//! `crates/server/tests/access/secrets_in_logs.rs` covers tokens and credentials.

use std::fs;
use std::path::Path;
use std::process::Output;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_harness::program;

use crate::support::node::{BINARY, stderr};
use crate::support::secure_cluster::SecureCluster;

const NODES: u8 = 2;
const PASSWORD: &str = "marked-password";
const WRONG_PASSWORD: &str = "marked-attempt";

/// Runs commands with all log messages enabled, and collects their output.
struct Commands<'a> {
    cluster: &'a SecureCluster,
    output: Vec<(String, String)>,
}

impl Commands<'_> {
    fn run(&mut self, profile: &Path, arguments: &[&str]) -> Output {
        let mut command = program(BINARY);
        command.args(arguments).current_dir(self.cluster.folder.path());
        command.env("HIGHWATER_PROFILE", profile).env("HIGHWATER_LOG", "trace");
        let output = command.output().expect("the binary runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned() + &stderr(&output);
        self.output.push((arguments.join(" "), text));
        output
    }

    fn done(&mut self, profile: &Path, arguments: &[&str]) {
        let output = self.run(profile, arguments);
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
    }

    fn fails(&mut self, profile: &Path, arguments: &[&str]) {
        assert!(!self.run(profile, arguments).status.success(), "{arguments:?} succeeded");
    }
}

/// Returns the texts that must not appear in any output. Each comes with a description of the secret that it
/// would reveal.
fn secrets(cluster: &SecureCluster) -> Vec<(String, String)> {
    let mut secrets = Vec::new();
    for password in [PASSWORD, WRONG_PASSWORD] {
        secrets.push(("a password".to_owned(), password.to_owned()));
        secrets.push(("a password in a header".to_owned(), STANDARD.encode(format!("clerk:{password}"))));
    }
    for name in ["ca.key", "admin.toml", "node-1.toml", "node-2.toml"] {
        let text = fs::read_to_string(cluster.file(name)).expect("readable");
        let (_, key) = text.split_once("-----BEGIN PRIVATE KEY-----\n").expect("a private key");
        let lines = key.lines().take_while(|line| !line.starts_with("-----"));
        secrets.extend(lines.map(|line| (format!("the private key in {name}"), line.to_owned())));
    }
    secrets
}

#[test]
fn no_command_and_no_node_prints_a_secret() {
    let mut cluster = SecureCluster::prepare(NODES);
    for node in 1..=NODES {
        let path = cluster.file(&format!("node-{node}.toml"));
        let text = fs::read_to_string(&path).expect("readable");
        fs::write(&path, format!("{text}\n[log]\nlevel = \"trace\"\n")).expect("written");
        cluster.run_node(node, &path);
    }
    let folder = cluster.folder.path().to_owned();
    let write = |name: &str, text: &str| {
        fs::write(folder.join(name), text).expect("written");
        folder.join(name)
    };
    write("password", PASSWORD);
    write("records", "one\ntwo\n");
    let admin = cluster.file("admin.toml");
    let mut commands = Commands { cluster: &cluster, output: Vec::new() };
    commands.done(&admin, &["cluster", "status", "--wait", "healthy", "--timeout", "90s"]);
    commands.done(&admin, &["topic", "create", "orders", "--partitions", "4"]);
    let rights = ["--read", "orders", "--write", "orders", "--group", "billing"];
    let create = ["user", "create", "clerk", "--password-file", "password", "--out", "clerk.toml"];
    commands.done(&admin, &[&create[..], &rights].concat());
    commands.fails(&admin, &create);

    let clerk = folder.join("clerk.toml");
    let login = fs::read_to_string(&clerk).expect("readable");
    assert!(login.contains(PASSWORD), "the test looks for another password");
    let wrong = write("wrong.toml", &login.replace(PASSWORD, WRONG_PASSWORD));
    let malformed = write("malformed.toml", &login.replace(&format!("{PASSWORD}\""), PASSWORD));
    let unknown = write("unknown.toml", &login.replace("password =", "pasword ="));
    commands.done(&clerk, &["produce", "orders", "records"]);
    commands.done(&clerk, &["consume", "orders", "--group", "billing", "--until-end", "--format", "json"]);
    for (profile, arguments) in [
        (&clerk, &["topic", "delete", "orders"][..]),
        (&wrong, &["topic", "list"]),
        (&malformed, &["topic", "list"]),
        (&unknown, &["topic", "list"]),
    ] {
        commands.fails(profile, arguments);
    }
    for arguments in [
        &["user", "list"][..],
        &["acl", "list"],
        &["quota", "list"],
        &["cluster", "status", "--wait", "healthy", "--timeout", "90s"],
        &["cluster", "describe"],
        &["serve", "--check", "--config", "highwater-secrets/node-1.toml"],
    ] {
        commands.done(&admin, arguments);
        if arguments[0] != "serve" {
            commands.done(&admin, &[arguments, &["--output", "json"]].concat());
        }
    }
    // Invalid configurations: a key that does not match the certificate, no key, and an unterminated string.
    let read = |node: u8| fs::read_to_string(cluster.file(&format!("node-{node}.toml"))).expect("readable");
    let (configuration, other) = (read(1), read(2));
    let (_, key) = configuration.split_once("key = ").expect("a key");
    let (other, _) = other.split_once("key = ").expect("a key");
    write("other-key.toml", &format!("{other}key = {key}"));
    write("no-key.toml", &configuration.replace("PRIVATE KEY", "KEY"));
    write("open-key.toml", &configuration.replace("-----END PRIVATE KEY-----\n'''", ""));
    for name in ["other-key.toml", "no-key.toml", "open-key.toml"] {
        commands.fails(&admin, &["serve", "--check", "--config", name]);
    }
    commands.done(&admin, &["user", "delete", "clerk"]);
    let mut output = commands.output;

    for (_, node) in &mut cluster.nodes {
        node.stop("TERM").expect("the node stops");
    }
    let mut commands = Commands { cluster: &cluster, output: Vec::new() };
    for node in 1..=NODES {
        let data = format!("data-{node}");
        commands.done(&admin, &["inspect", &data, "--batches"]);
        commands.done(&admin, &["inspect", &data, "--batches", "--output", "json"]);
    }
    output.append(&mut commands.output);
    for node in 1..=NODES {
        let log = fs::read_to_string(cluster.log(node)).expect("readable");
        assert!(log.contains("TRACE"), "the log is incomplete");
        output.push((format!("the log of node {node}"), log));
    }
    for (secret, mark) in secrets(&cluster) {
        for (place, text) in &output {
            let line = text.lines().find(|line| line.contains(&mark));
            assert!(line.is_none(), "{secret} is in the output of {place}: {}", line.unwrap_or_default());
        }
    }
}
