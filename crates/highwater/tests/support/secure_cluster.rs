//! A cluster with TLS, configured by `highwater cluster prepare`. Each node is a separate process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use highwater_harness::{Folder, TestNode, program, run_to_end, wait_for};

use super::node::{BINARY, stderr};

const NODES_MAX: u8 = 10;
static CLUSTERS: AtomicU8 = AtomicU8::new(0);

/// The prepared files and the running nodes. Each node has its own loopback address, so that all nodes can use the
/// default ports.
pub(crate) struct SecureCluster {
    pub(crate) nodes: Vec<(u8, TestNode)>,
    pub(crate) folder: Folder,
    /// Number of the cluster within this process. Determines the nodes' addresses.
    number: u8,
}

impl SecureCluster {
    /// Prepares a cluster and starts its nodes.
    pub(crate) fn start(nodes: u8) -> Self {
        let mut cluster = Self::prepare(nodes);
        (1..=nodes).for_each(|node| cluster.run_node(node, &cluster.file(&format!("node-{node}.toml"))));
        cluster
    }

    pub(crate) fn prepare(nodes: u8) -> Self {
        let folder = Folder::new();
        let cluster = Self { folder, number: CLUSTERS.fetch_add(1, Relaxed), nodes: Vec::new() };
        let hosts: Vec<String> = (1..=nodes).map(|node| cluster.host(node)).collect();
        let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
        let data = cluster.folder.path().join("data");
        let data = data.to_str().expect("UTF-8");
        cluster.done(None, &[&["cluster", "prepare", "--data-dir", data][..], &hosts].concat());
        cluster
    }

    /// Starts a node with the given configuration file. If the node is already running, stops it first.
    pub(crate) fn run_node(&mut self, node: u8, configuration: &Path) {
        self.stop_node(node);
        let mut process =
            TestNode::serve(BINARY).option("--config", configuration).option("--data-dir", self.data(node));
        process.set_log(self.log(node));
        self.nodes.push((node, process.spawned()));
    }

    /// Does nothing if the node is not running.
    pub(crate) fn stop_node(&mut self, node: u8) {
        if let Some(running) = self.nodes.iter().position(|(running, _)| *running == node) {
            let (_, mut process) = self.nodes.remove(running);
            process.stop("TERM").expect("the node stops");
        }
    }

    /// All nodes run on the same machine, so each needs its own data directory.
    pub(crate) fn data(&self, node: u8) -> PathBuf {
        self.folder.path().join(format!("data-{node}"))
    }

    pub(crate) fn wait_until_ready(&self, node: u8) {
        let url = format!("http://{}:7402", self.host(node));
        wait_for("the node is ready", || self.run(None, &["health", "--url", &url]).status.success());
    }

    /// Returns the loopback address of a node. No other cluster uses it.
    pub(crate) fn host(&self, node: u8) -> String {
        let [_, _, high, low] = std::process::id().to_be_bytes();
        format!("127.{}.{low}.{}", high | 0x80, self.number * NODES_MAX + node)
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join("highwater-secrets").join(name)
    }

    pub(crate) fn log(&self, node: u8) -> PathBuf {
        self.folder.path().join(format!("node-{node}.log"))
    }

    pub(crate) fn run(&self, profile: Option<&Path>, arguments: &[&str]) -> Output {
        let mut command = program(BINARY);
        command.args(arguments).current_dir(self.folder.path());
        if let Some(profile) = profile {
            command.env("HIGHWATER_PROFILE", profile);
        }
        run_to_end(&mut command).expect("the command ends")
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn done(&self, profile: Option<&Path>, arguments: &[&str]) -> String {
        let output = self.run(profile, arguments);
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// Returns the output of `cluster status`, even if the cluster is unhealthy.
    pub(crate) fn status(&self, profile: Option<&Path>, arguments: &[&str]) -> String {
        let output = self.run(profile, &[&["cluster", "status"][..], arguments].concat());
        assert!(!output.stdout.is_empty(), "{}", stderr(&output));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// Returns the gRPC addresses of all nodes.
    pub(crate) fn servers(&self, nodes: u8) -> Vec<String> {
        (1..=nodes).map(|node| format!("{}:7400", self.host(node))).collect()
    }

    /// Replaces the configuration of a running node, and waits until the node uses the certificates in it.
    pub(crate) fn replace_certificates(&self, node: u8, configuration: &str) {
        let before = self.certificate_changes(node);
        let path = self.file(&format!("node-{node}.toml"));
        // Replace the file atomically, because the node may read it at any time. The file contains a private
        // key, so write the new text to a copy of it, which has the same restricted permissions.
        fs::copy(&path, path.with_extension("new")).expect("copied");
        fs::write(path.with_extension("new"), configuration).expect("written");
        fs::rename(path.with_extension("new"), path).expect("replaced");
        self.reload_certificates(node, before + 1);
    }

    /// Asks a node to read its configuration, and waits until its certificates have changed a number of times since its
    /// start. The node also reads the file by itself, so that may have happened already.
    pub(crate) fn reload_certificates(&self, node: u8, changes: usize) {
        let process = self.nodes.iter().find(|(running, _)| *running == node).expect("it runs");
        process.1.signal("HUP").expect("it runs");
        wait_for("the node uses its new certificates", || self.certificate_changes(node) >= changes);
    }

    fn certificate_changes(&self, node: u8) -> usize {
        let log = fs::read_to_string(self.log(node)).expect("readable");
        log.matches("the node uses its new certificate").count()
    }

    /// Runs a command as the administrator.
    pub(crate) fn admin(&self, arguments: &[&str]) -> String {
        self.done(Some(&self.file("admin.toml")), arguments)
    }
}
