//! Tests `dev --nodes`, its fault injection, and `tour`.
//!
//! Nodes must not outlive their parent process. To check this, every test waits until the locks on all data
//! directories are released.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use highwater_harness::{Folder, Process, run_to_end, wait_for, wait_for_some};
use highwater_storage::directory::locked_by;

use crate::support::{BINARY, Cluster, run_nodes, text};

/// Sends SIGINT, like Ctrl-C.
fn interrupt(pid: u32) {
    let pid = rustix::process::Pid::from_raw(pid.cast_signed()).expect("a process id");
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("it is there");
}

#[test]
fn a_killed_node_restarts_and_ctrl_c_ends_even_paused_nodes() {
    let mut cluster = Cluster::start();
    let shown = cluster.parent.stdout();
    assert!(shown.contains("| kcat -P -b 127.0.0.1:"), "no command for Kafka clients: {shown}");
    let first = cluster.pid_of(2).expect("node 2 runs");
    assert_eq!(cluster.play("kill", 2), format!("killed node 2 (process {first})\n"));
    assert_eq!(cluster.pid_of(2), None);
    let again = cluster.command("kill", 2);
    assert!(
        !again.status.success() && text(&again.stderr).contains("is not running"),
        "{}",
        text(&again.stderr)
    );

    cluster.play("start", 2);
    assert!(cluster.pid_of(2).is_some_and(|second| second != first));
    let again = cluster.command("start", 2);
    assert!(
        !again.status.success() && text(&again.stderr).contains("already running"),
        "{}",
        text(&again.stderr)
    );
    let unknown = cluster.command("pause", 4);
    assert_eq!(unknown.status.code(), Some(2), "{}", text(&unknown.stderr));

    cluster.play("pause", 1);
    cluster.play("resume", 1);
    cluster.play("pause", 3);
    assert!(cluster.parent.stop("INT").expect("`dev` ends").success());
    cluster.wait_until_none_runs();
    let late = cluster.command("start", 2);
    assert!(text(&late.stderr).contains("is not running"), "{}", text(&late.stderr));
}

#[test]
fn a_secure_cluster_serves_only_those_with_a_profile_also_after_a_restart() {
    let folder = Folder::new();
    let data = folder.path().join("secure");
    let run = |arguments: &[&str], variable: (&str, &str)| {
        Command::new(BINARY).args(arguments).env(variable.0, variable.1).output().expect("it runs")
    };
    for is_new in [true, false] {
        let mut command = Command::new(BINARY);
        command.args(["dev", "--secure", "--port", "0", "--data"]).arg(&data);
        let mut dev = Process::capture(&mut command).expect("the binary runs");
        let named = |dev: &Process| dev.printed_after("export HIGHWATER_PROFILE=");
        dev.wait_until_printed("runs 1 node").expect("the node starts");
        let profile = dev.wait_for("`dev` names the profile", named).expect("the node runs");
        let admin = ("HIGHWATER_PROFILE", profile.as_str());
        if is_new {
            let created = run(&["topic", "create", "greetings"], admin);
            assert!(created.status.success(), "{}", text(&created.stderr));
        }
        let listed = run(&["topic", "list"], admin);
        assert!(text(&listed.stdout).contains("greetings"), "{}", text(&listed.stderr));
        let layout = std::fs::read_to_string(data.join("cluster.json")).expect("it is there");
        let layout: serde_json::Value = serde_json::from_str(&layout).expect("JSON");
        let stranger = run(&["topic", "list"], ("HIGHWATER_SERVER", &format!("127.0.0.1:{}", layout["port"])));
        assert!(!stranger.status.success(), "a stranger sees {}", text(&stranger.stdout));
        assert!(dev.stop("INT").expect("`dev` ends").success());
    }
}

#[test]
fn killing_dev_ends_all_nodes_and_the_next_run_continues_the_cluster() {
    let mut cluster = Cluster::start();
    cluster.play("pause", 2);
    cluster.parent.kill().expect("killed");
    cluster.wait_until_none_runs();

    let identity = || std::fs::read(cluster.data.join("node-3/identity")).expect("born");
    let before = identity();
    let other = run_to_end(Command::new(BINARY).args(["dev", "--nodes", "5", "--data"]).arg(&cluster.data));
    let other = text(&other.expect("it is refused").stderr);
    assert!(other.contains("holds a cluster of 3 nodes"), "{other}");
    cluster.parent = run_nodes(&cluster.data, &[]);
    assert_eq!(identity(), before);
    let twice = run_to_end(Command::new(BINARY).args(["dev", "--nodes", "3", "--data"]).arg(&cluster.data));
    let twice = text(&twice.expect("it is refused").stderr);
    assert!(twice.contains("already running"), "{twice}");
    assert!(cluster.parent.stop("INT").expect("`dev` ends").success());
    cluster.wait_until_none_runs();
}

/// Returns a command that runs the tour with its temporary files in `folder`.
fn tour(folder: &Path) -> Command {
    let mut command = Command::new(BINARY);
    command.arg("tour").env("TMPDIR", folder).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn is_empty(folder: &Path) -> bool {
    std::fs::read_dir(folder).expect("a folder").next().is_none()
}

#[test]
fn the_tour_loses_no_record_and_deletes_its_files() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output = tour(folder.path()).output().expect("the binary runs");
    let account = text(&output.stdout);
    assert!(output.status.success(), "{account}{}", text(&output.stderr));
    for name in ["lost", "duplicated", "out of order", "changed"] {
        let line = account.lines().find_map(|line| line.trim().strip_prefix(name)).expect(name);
        assert_eq!(line.split_whitespace().next(), Some("0"), "{account}");
    }
    assert!(is_empty(folder.path()));
}

#[test]
fn an_interrupted_tour_ends_its_nodes_and_deletes_its_files() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut process = tour(folder.path()).spawn().expect("the binary runs");
    let mut stdout = BufReader::new(process.stdout.take().expect("stdout is piped"));
    let mut line = String::new();
    stdout.read_line(&mut line).expect("it says that the nodes are up");
    let inside =
        std::fs::read_dir(folder.path()).expect("a folder").next().expect("the tour's").expect("readable");
    let nodes: Vec<PathBuf> = (1..=3).map(|node| inside.path().join(format!("node-{node}"))).collect();
    let pids: Vec<u32> = nodes.iter().map(|node| locked_by(node).expect("it runs")).collect();
    interrupt(process.id());
    assert!(!wait_for_some("the tour ends", || process.try_wait().expect("it is a child")).success());
    stdout.read_to_string(&mut line).expect("the rest");
    assert!(is_empty(folder.path()), "{line}");
    for pid in pids {
        // Check `exe`, which disappears even while the process is still a zombie.
        wait_for("a node is gone", || !Path::new(&format!("/proc/{pid}/exe")).exists());
    }
}
