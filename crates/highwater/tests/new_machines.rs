//! Tests that the machines of a cluster with TLS can come and go, with the commands of docs/operate/routine-tasks.md.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use highwater_client::{Client, ClientConfig, ProducerConfig, ProducerRecord, Profile};
use highwater_harness::{Process, program, wait_for};

use crate::support::load::{Load, PARTITIONS};
use crate::support::node::BINARY;
use crate::support::secure_cluster::SecureCluster;

const MESSAGE_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the commands under "Move a node to another machine". A comment stands for the work on the machines.
fn steps_of_the_manual() -> Vec<&'static str> {
    let (_, section) = include_str!("../../../docs/operate/routine-tasks.md")
        .split_once("## Move a node to another machine")
        .unwrap();
    let block = section.split("```").nth(1).unwrap();
    block.lines().skip(1).map(|line| line.split("  #").next().unwrap().trim()).collect()
}

/// Copies a node's file, so that later calls of `cluster prepare` do not reach its machine.
pub(crate) fn installed(cluster: &SecureCluster, node: u8) -> PathBuf {
    let path = cluster.folder.path().join(format!("etc-{node}.toml"));
    fs::copy(cluster.file(&format!("node-{node}.toml")), &path).unwrap();
    path
}

fn with_empty_disk(cluster: &mut SecureCluster, node: u8, file: &Path) {
    cluster.stop_node(node);
    fs::remove_dir_all(cluster.data(node)).unwrap();
    cluster.run_node(node, file);
}

/// Writes numbers to the topic `events` and the queue `mail`, until `stop` is dropped. Returns how many.
#[expect(clippy::print_stderr, reason = "it explains a failure")]
fn count_up(config: ClientConfig, stop: &mpsc::Receiver<()>) -> usize {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let _inside = runtime.enter();
    let client = Client::with_config(config).unwrap();
    let (producer, queue) = (client.producer(ProducerConfig::default()).unwrap(), client.queue("mail"));
    // A put that fails returns only the error of its last attempt.
    let watched = queue.clone();
    runtime.spawn(async move {
        loop {
            tokio::time::sleep(MESSAGE_INTERVAL).await;
            watched.last_error().inspect(|error| eprintln!("a put is repeated: {error}"));
        }
    });
    let mut sent = 0;
    while stop.recv_timeout(MESSAGE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        runtime.block_on(async {
            producer
                .send("events", ProducerRecord::value(sent.to_string()))
                .await
                .unwrap()
                .wait()
                .await
                .unwrap();
            queue.put(sent.to_string()).await.unwrap();
        });
        sent += 1;
    }
    sent
}

#[test]
fn every_machine_is_replaced_twice_under_clients_that_know_only_the_first_ones() {
    let mut cluster = SecureCluster::prepare(3);
    let first_file = fs::read_to_string(cluster.file("node-2.toml")).unwrap();
    (1..=3).for_each(|node| cluster.run_node(node, &installed(&cluster, node)));
    cluster.admin(&["cluster", "status", "--wait", "healthy"]);
    cluster.admin(&["topic", "create", "orders", "--partitions", &PARTITIONS.to_string()]);
    cluster.admin(&["topic", "create", "events"]);
    cluster.admin(&["queue", "create", "mail"]);
    cluster.admin(&[
        "user",
        "create",
        "billing",
        "--read",
        "orders",
        "--out",
        "highwater-secrets/billing.toml",
    ]);
    let first_profile = cluster.folder.path().join("first.toml");
    fs::copy(cluster.file("admin.toml"), &first_profile).unwrap();

    let config = ClientConfig::from_profile(&Profile::read(&first_profile).unwrap());
    let load = Load::new();
    let client = load.start(1, config.clone());
    let (stop, stopped) = mpsc::channel();
    let counting = thread::spawn(move || count_up(config, &stopped));
    let mut readers =
        [&["consume", "events", "--group", "billing"][..], &["queue", "take", "mail"]].map(|words| {
            Process::capture(program(BINARY).args(words).arg("--profile").arg(&first_profile)).unwrap()
        });
    readers.iter_mut().for_each(|reader| reader.wait_until_printed("0\n").unwrap());

    for (node, machine) in [1, 2, 3, 1, 2, 3].into_iter().zip(4..) {
        for step in steps_of_the_manual() {
            if step.starts_with('#') {
                let file = installed(&cluster, node);
                with_empty_disk(&mut cluster, node, &file);
                continue;
            }
            let (id, host) = (node.to_string(), cluster.host(machine));
            let words = step.split(' ').skip(1).map(|word| match word {
                "3" => id.as_str(),
                "new-3.example.com" => host.as_str(),
                word => word,
            });
            cluster.admin(&words.collect::<Vec<_>>());
        }
    }

    // All its seeds are gone, as on a machine whose file was not replaced for years.
    let seeds = |file: &str| file.lines().find(|line| line.starts_with("first_voters")).unwrap().to_owned();
    let (path, present) = (installed(&cluster, 2), fs::read_to_string(cluster.file("node-2.toml")).unwrap());
    fs::write(&path, present.replace(&seeds(&present), &seeds(&first_file))).unwrap();
    with_empty_disk(&mut cluster, 2, &path);
    wait_for("the empty node is invited", || {
        fs::read_to_string(cluster.log(2)).unwrap().contains("has this node as a member")
    });
    cluster.admin(&["cluster", "status", "--wait", "healthy"]);

    drop(stop);
    let sent = counting.join().unwrap();
    for reader in &mut readers {
        let numbers = |reader: &Process| {
            reader.stdout().lines().filter_map(|line| line.parse().ok()).collect::<BTreeSet<usize>>()
        };
        reader
            .wait_for("it has every number", |reader| (numbers(reader) == (0..sent).collect()).then_some(()))
            .unwrap();
    }
    load.finish(client);
    cluster.done(Some(&cluster.file("billing.toml")), &["topic", "describe", "orders"]);
}
