//! Tests the settings of `highwater serve`: sources, precedence and error messages.

use std::path::Path;
use std::process::{Command, Output};

use highwater_harness::{Process, TestNode, run_to_end};

use crate::support::node::{BINARY, Node, stderr};

struct Configured {
    folder: tempfile::TempDir,
}

impl Configured {
    fn new(file: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        std::fs::write(folder.path().join("node.toml"), file).expect("the file is written");
        Self { folder }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Prepares `highwater serve --config node.toml` in the directory.
    fn serve(&self, args: &[&str], variables: &[(&str, &str)]) -> TestNode {
        let mut node =
            TestNode::serve(BINARY).in_directory(self.path()).option("--config", "node.toml").args(args);
        variables.iter().for_each(|(name, value)| node.set_environment(*name, *value));
        node
    }

    fn run(&self, args: &[&str], variables: &[(&str, &str)]) -> Output {
        run_to_end(&mut self.serve(args, variables).to_command()).expect("no node starts")
    }

    /// Returns the value and origin of a setting, as shown by `--check`.
    fn holds(&self, setting: &str, args: &[&str], variables: &[(&str, &str)]) -> (String, String) {
        let output = self.run(&[&["--check"], args].concat(), variables);
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
        let table = String::from_utf8(output.stdout).expect("UTF-8");
        let row = table.lines().find(|line| line.split_whitespace().next() == Some(setting));
        let cells: Vec<&str> = row.unwrap_or_else(|| panic!("{table}")).split_whitespace().collect();
        (cells[1].to_owned(), cells[2].to_owned())
    }

    /// Returns the error messages for invalid settings.
    fn refusal(&self, args: &[&str], variables: &[(&str, &str)]) -> String {
        let checked = self.run(&[&["--check"], args].concat(), variables);
        assert_eq!((checked.status.code(), checked.stdout.as_slice()), (Some(2), &b""[..]));
        // Starting a node reports the same errors and creates no files.
        let started = self.run(args, variables);
        assert_eq!((started.status.code(), stderr(&started)), (Some(2), stderr(&checked)));
        assert!(!self.path().join("data").exists());
        stderr(&checked)
    }
}

fn is_pair(found: &(String, String), value: &str, origin: &str) -> bool {
    (found.0.as_str(), found.1.as_str()) == (value, origin)
}

/// The required settings, with port 0 to pick free ports.
const MINIMAL: &str = "\
node.id = 7
data.dir = \"data\"
[listen]
grpc = \"127.0.0.1:0\"
http = \"127.0.0.1:0\"
peer = \"127.0.0.1:0\"
";

#[test]
fn flags_override_the_environment_the_file_and_the_default() {
    let configured = Configured::new(&format!("{MINIMAL}[limits]\nconnections = 20\n"));
    let default = Configured::new(MINIMAL).holds("limits.connections", &[], &[]);
    assert!(is_pair(&default, "10000", "default"), "{default:?}");
    let file = configured.holds("limits.connections", &[], &[]);
    assert!(is_pair(&file, "20", "node.toml:8:15"), "{file:?}");
    let variables = [("HIGHWATER_LIMITS_CONNECTIONS", "30")];
    let variable = configured.holds("limits.connections", &[], &variables);
    assert!(is_pair(&variable, "30", "HIGHWATER_LIMITS_CONNECTIONS"), "{variable:?}");
    let flag = configured.holds("limits.connections", &["--limits-connections", "40"], &variables);
    assert!(is_pair(&flag, "40", "--limits-connections"), "{flag:?}");
    let empty = configured.holds("limits.connections", &[], &[("HIGHWATER_LIMITS_CONNECTIONS", "")]);
    assert_eq!(empty, file);
}

#[test]
fn every_source_accepts_sizes_durations_lists_and_switches() {
    let configured = Configured::new(&format!(
        "{MINIMAL}[journal]\nbytes_max = 536870912\nfile_bytes = \"32 MiB\"\n[shutdown]\ndeadline = \"1500ms\"\n"
    ));
    let args = ["--cluster-seeds", "a:7401, b:7401", "--cluster-seeds=[::1]:7401", "--insecure"];
    let variables = [
        ("HIGHWATER_CLUSTER_FIRST_VOTERS", "7@localhost:7401,8@10.0.0.8:7401"),
        ("HIGHWATER_LOG", "warn,highwater_storage=debug"),
        ("HIGHWATER_MAINTENANCE_INTERVAL", "1m"),
    ];
    for (setting, value) in [
        ("journal.bytes_max", "512MiB"),
        ("journal.file_bytes", "32MiB"),
        ("shutdown.deadline", "1s500ms"),
        ("maintenance.interval", "1m"),
        ("cluster.seeds", "a:7401,b:7401,[::1]:7401"),
        ("cluster.first_voters", "7@localhost:7401,8@10.0.0.8:7401"),
        ("log.level", "warn,highwater_storage=debug"),
        ("insecure", "true"),
        ("node.rack", "none"),
    ] {
        let found = configured.holds(setting, &args, &variables);
        assert_eq!(found.0, value, "{setting}");
    }
    assert_eq!(configured.holds("insecure", &["--insecure=false"], &[]).0, "false");
}

#[test]
fn check_prints_the_settings_as_json() {
    let configured = Configured::new(MINIMAL);
    let output = configured.run(&["--check", "--output", "json", "--node-rack", "r1"], &[]);
    let rows: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let row = |name: &str| {
        let rows = rows.as_array().expect("an array").iter();
        rows.clone().find(|row| row["name"] == name).unwrap_or_else(|| panic!("{name} is not shown")).clone()
    };
    assert_eq!(row("node.id")["place"], "node.toml:1:11");
    assert_eq!((&row("node.rack")["value"], &row("node.rack")["source"]), (&"r1".into(), &"flag".into()));
    assert_eq!(row("advertise.grpc")["value"], serde_json::Value::Null);
}

#[test]
fn misspelt_names_are_rejected_in_every_source_with_a_suggestion() {
    let configured = Configured::new(&format!("{MINIMAL}htttp = \"127.0.0.1:0\"\n"));
    let expected = "error: node.toml:7:1: there is no setting listen.htttp; did you mean listen.http?\n";
    assert_eq!(configured.refusal(&[], &[]), expected);
    let configured = Configured::new(MINIMAL);
    let refusal = configured.refusal(&[], &[("HIGHWATER_NODE_RAKC", "a")]);
    assert!(refusal.contains("did you mean HIGHWATER_NODE_RACK?"), "{refusal}");
    let output = configured.run(&["--listen-htp", "127.0.0.1:0"], &[]);
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("--listen-http"), "{}", stderr(&output));
}

#[test]
fn all_errors_are_reported_at_once_with_their_origin() {
    let configured = Configured::new(
        "insecure = 1\n[data]\ndir = \"data\"\n[journal]\nfile_bytes = \"64X\"\n[shutdown]\ndeadline = 10\n\
         [listen]\ngrpc = \"localhost\"\n[cluster]\nseeds = [\"a:1\", \"b\"]\n",
    );
    let refusal = configured.refusal(&["--topic-partitions", "0"], &[("HIGHWATER_LOG", "wran")]);
    for expected in [
        "the settings have 8 problems:",
        "node.toml:1:12: insecure takes true or false, written as insecure = true; this is an integer",
        "node.toml:5:14: journal.file_bytes takes a size such as 64MiB, from 32MiB to 64MiB, not \"64X\"",
        "node.toml:7:12: shutdown.deadline takes a time with its unit such as 10s",
        "node.toml:9:8: listen.grpc takes an IP address and a port such as 127.0.0.1:7400",
        "node.toml:11:17: cluster.seeds takes a list of host:port, not \"b\"",
        "HIGHWATER_LOG: log.level takes off, error, warn",
        "--topic-partitions: topic.partitions takes a whole number from 1 to 10000, not \"0\"",
        "node.id must be given: write id = 1 below [node] in the file, or set --node-id or HIGHWATER_NODE_ID",
    ] {
        assert!(refusal.contains(expected), "{expected}\n{refusal}");
    }
}

#[test]
fn invalid_toml_and_a_missing_file_are_reported() {
    let configured = Configured::new("[node]\nid = 1\n[data\ndir = \"data\"\n");
    let refusal = configured.refusal(&[], &[]);
    assert!(refusal.contains("node.toml:3:6: "), "{refusal}");
    assert!(!refusal.contains("must be given"), "{refusal}");
    std::fs::remove_file(configured.path().join("node.toml")).expect("it is removed");
    let refusal = configured.refusal(&[], &[]);
    assert!(refusal.contains("node.toml: cannot be read: No such file"), "{refusal}");
}

#[test]
fn public_listeners_need_insecure_and_an_advertised_address() {
    let configured = Configured::new(MINIMAL);
    let open = ["--listen-grpc", "0.0.0.0:0", "--listen-peer", "[::]:0"];
    let refusal = configured.refusal(&open, &[]);
    for expected in [
        "the settings have 4 problems",
        "--listen-grpc: listen.grpc is 0.0.0.0:0: anyone who reaches this address could read and write everything",
        "--listen-peer: listen.peer is [::]:0, which is every address of this machine",
        "set advertise.peer",
    ] {
        assert!(refusal.contains(expected), "{expected}\n{refusal}");
    }
    let refusal = configured.refusal(&[&open[..], &["--insecure", "--advertise-grpc", "h:7400"]].concat(), &[]);
    assert!(refusal.starts_with("error: --listen-peer: listen.peer is [::]:0, which is every"), "{refusal}");
    let meant = ["--insecure", "--advertise-grpc", "h:7400", "--advertise-peer", "h:7401"];
    let output = configured.run(&[&open[..], &meant, &["--check"]].concat(), &[]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let same = configured.refusal(&["--listen-grpc=127.0.0.1:9", "--listen-http=127.0.0.1:9"], &[]);
    assert!(same.contains("listen.http is 127.0.0.1:9, and so is listen.grpc"), "{same}");
}

/// Stops a node with SIGTERM, which must succeed.
fn stop(node: &mut Process) {
    assert_eq!(node.stop("TERM").expect("the node stops").code(), Some(0));
}

#[test]
fn a_node_applies_its_settings_warns_if_insecure_and_stops_on_sigterm() {
    let configured = Configured::new(MINIMAL);
    let args = ["--insecure", "--listen-http=0.0.0.0:0", "--node-id=9"];
    let args = [&args[..], &["--cluster-first-voters", "9@127.0.0.1:7400"]].concat();
    let mut node = Node::run_by(configured.serve(&args, &[]));
    let http = node.process.printed_after("HTTP").expect("a URL").replace("0.0.0.0", "127.0.0.1");
    node.process.signal("HUP").expect("a service manager may ask any node to read its file again");
    let described = Command::new(BINARY)
        .args(["cluster", "describe", "--output", "json", "--server", &node.address])
        .output()
        .expect("the binary runs");
    let described: serde_json::Value = serde_json::from_slice(&described.stdout).expect("JSON");
    assert_eq!(described["answering_node_id"], 9);

    let health = |url: &str| Command::new(BINARY).args(["health", "--url", url]).output().expect("it runs");
    assert_eq!(health(&http).status.code(), Some(0), "{http}: {}", stderr(&health(&http)));
    assert_eq!(health(&http.replace("readyz", "nowhere")).status.code(), Some(1));
    assert_eq!(health("https://127.0.0.1:1/readyz").status.code(), Some(1));
    assert_eq!(health("ftp://127.0.0.1:1/readyz").status.code(), Some(2));

    stop(&mut node.process);
    let said = node.process.stderr();
    assert!(said.contains("warning: insecure: ") && said.contains("HTTP on 0.0.0.0:0"), "{said}");
    assert!(said.contains("stopped"), "{said}");
    assert_eq!(health(&http).status.code(), Some(1));
}

#[test]
fn a_node_needs_its_journal_directory_until_the_journal_has_moved_back() {
    let configured = Configured::new(MINIMAL);
    let (journal, unmounted) = (configured.path().join("fast"), configured.path().join("unmounted"));
    let outside = ["--data-journal-dir", "fast"];
    let founder = [("HIGHWATER_CLUSTER_FIRST_VOTERS", "7@127.0.0.1:7400")];
    let serve = |args: &[&str]| stop(&mut Node::run_by(configured.serve(args, &founder)).process);
    let refuse = |args: &[&str], expected: &str| {
        let output = configured.run(args, &founder);
        assert!(!output.status.success() && stderr(&output).contains(expected), "{}", stderr(&output));
    };
    refuse(&outside, "does not exist");
    serve(&[]);
    std::fs::create_dir(&journal).unwrap();
    serve(&outside);
    let inspected = Command::new(BINARY).arg("inspect").arg(configured.path().join("data")).output().unwrap();
    assert!(inspected.status.success(), "{}", stderr(&inspected));

    refuse(&[], "set data.journal_dir");
    refuse(&["--data-journal-dir", "fast", "--data-dir", "wiped"], "the data directory is empty");
    std::fs::rename(&journal, &unmounted).unwrap();
    refuse(&outside, "mount its disk");
    std::fs::rename(&unmounted, &journal).unwrap();

    serve(&["--data-journal-dir", "data"]);
    std::fs::remove_dir_all(&journal).unwrap();
    serve(&[]);
}

#[test]
fn with_log_format_json_every_line_is_json() {
    let configured = Configured::new(MINIMAL);
    let args = ["--log-format=json", "--insecure", "--listen-http=0.0.0.0:0"];
    let args = [&args[..], &["--cluster-first-voters", "7@127.0.0.1:7400"]].concat();
    let mut node = configured.serve(&args, &[]).spawned();
    let warning = |node: &Process| node.stderr().contains("insecure: ").then_some(());
    node.wait_for("the node warns that it is insecure", warning).expect("the node starts");
    stop(&mut node);
    let message = |line: &str| {
        let entry: serde_json::Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        entry["message"].as_str().unwrap_or_default().to_owned()
    };
    let messages: Vec<String> = node.stderr().lines().map(message).collect();
    let warned = messages.iter().position(|message| message.starts_with("insecure: ")).expect("a warning");
    let (before, after) = messages.split_at(warned);
    assert!(before.iter().any(|message| message == "the node is running"), "{messages:?}");
    assert_eq!(after.iter().any(|message| message.contains("not optimized")), cfg!(debug_assertions));
    assert!(after.iter().any(|message| message == "stopped"), "{messages:?}");
    assert_eq!(node.stdout(), "");
}
