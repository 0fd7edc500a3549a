//! Tests what scripts and pipelines rely on in a cluster with logins: their rights, and that no check passes in an outage.

use std::fs;
use std::path::Path;
use std::process::Command;

use highwater_harness::{TestNode, wait_for};

use crate::support::node::{BINARY, Node, stderr};
use crate::support::secure_cluster::SecureCluster;
use crate::support::text;

fn healthy(nodes: u8) -> SecureCluster {
    let cluster = SecureCluster::start(nodes);
    cluster.admin(&["cluster", "status", "--wait", "healthy"]);
    cluster
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn write(cluster: &SecureCluster, name: &str, contents: &str) {
    let path = cluster.folder.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, contents).unwrap();
}

#[test]
fn diff_needs_only_the_right_to_describe_and_names_the_folders_that_it_leaves_out() {
    let cluster = healthy(1);
    write(&cluster, "repo/password", "a long password");
    let file = "topics.orders.config.'retention.ms' = '7D'\nusers.billing.password_file = 'password'\n";
    write(&cluster, "repo/common.toml", file);
    write(&cluster, "repo/teams/search/topics.toml", "topics.queries.config.'retention.bytes' = '10Gi'\n");
    write(&cluster, "repo/.git/config.toml", "no TOML");
    write(&cluster, "repo/docs/README.md", "");
    cluster.admin(&words("apply repo/common.toml"));
    cluster.admin(&words("user create review --out review.toml"));
    cluster.admin(&words("acl add review describe --cluster"));
    cluster.admin(&words("acl add review describe --topic *"));
    let diff = |line| cluster.run(Some(Path::new("review.toml")), &words(line));

    let same = diff("diff repo");
    let said = stderr(&same);
    assert!(
        same.status.success() && said.contains("repo/teams are left out") && !said.contains("docs"),
        "{said}"
    );
    assert!(said.contains("password of billing is not compared"), "{said}");
    assert!(!stderr(&diff("diff repo repo/teams/search")).contains("left out"));

    // A review has no secrets either.
    fs::remove_file(cluster.folder.path().join("repo/password")).unwrap();
    assert!(diff("diff repo").status.success());
    let by_admin = cluster.run(Some(&cluster.file("admin.toml")), &words("diff repo"));
    assert!(stderr(&by_admin).contains("cannot read the password"));
    write(&cluster, "repo/password", "a long password");

    write(&cluster, "repo/common.toml", &file.replace("7D", "1d"));
    let changed = diff("diff --recursive repo");
    let shown = text(&changed.stdout);
    assert_eq!(changed.status.code(), Some(3), "{}", stderr(&changed));
    assert!(["queries", "10GiB", "shorter retention"].iter().all(|part| shown.contains(part)), "{shown}");
    cluster.run(Some(&cluster.file("admin.toml")), &words("diff --recursive repo"));
    assert!(
        !fs::read_to_string(cluster.log(1)).unwrap().contains("change=create topic queries"),
        "nothing was created"
    );
}

#[test]
fn the_cluster_name_in_apply_file_never_stops_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let start = |objects: &str| {
        fs::write(folder.path().join("shop.toml"), format!("cluster = 'shop'\n{objects}")).unwrap();
        let node = TestNode::serve(BINARY).args(words("--node-id 1 --cluster-first-voters 1@127.0.0.1:1"));
        let node =
            node.args(words("--listen-grpc 127.0.0.1:0 --listen-peer 127.0.0.1:0 --listen-http 127.0.0.1:0"));
        Node::run_by(
            node.option("--data-dir", folder.path().join("data"))
                .option("--apply-file", folder.path().join("shop.toml")),
        )
    };
    let node = start("topics.orders = {}");
    assert!(
        node.stdout(&["cluster", "status"]).contains("shop (")
            && node.stdout(&["topic", "ls"]).contains("orders")
    );
    node.stdout(&words("cluster set cluster.name=other"));
    drop(node);
    let node = start("topics.refunds = {}");
    assert!(!node.stdout(&["topic", "ls"]).contains("refunds"), "the file is for another cluster now");
    assert!(node.process.log_tail(100).contains("apply.file creates nothing"));
}

#[test]
fn both_spellings_of_a_user_are_one_user() {
    let cluster = healthy(1);
    let admin = |line: &str| cluster.admin(&words(line));
    admin("user create User:carol --write payroll --out carol.toml");
    admin("acl add User:carol read --topic payroll");
    admin("acl add User:carol read --group pay*");
    admin("acl add dave read --topic other --deny");
    admin("quota set User:carol --produce 10kB");
    assert_eq!(admin("user ls"), "carol\n");
    assert!(admin("quota ls").contains("user carol"));
    for (filter, rules) in
        [("--user carol", 3), ("--group payments", 1), ("--topic payroll --operation read", 1), ("--deny", 1)]
    {
        assert_eq!(admin(&format!("acl ls {filter}")).lines().count() - 1, rules, "{filter}");
    }
    admin("acl remove carol read --group pay*");
    let file = "[users.'User:carol']\nallow = [{ topic = 'payroll', to = ['read', 'write'] }]\nquota.produce = '10kB'\n";
    write(&cluster, "carol-rights.toml", file);
    admin("diff carol-rights.toml");
    admin("user delete carol");
    assert!(!(admin("acl ls") + &admin("quota ls") + &admin("user ls")).contains("carol"));
    let log = fs::read_to_string(cluster.log(1)).unwrap();
    for change in [
        "set the password of carol",
        "add the rule: dave may not read topic other",
        "set the quota of user carol to produce 10",
        "remove the rule: User:carol may read group pay*",
        "delete the password of carol",
    ] {
        assert!(log.contains(&format!("change={change}")), "{change}: {log}");
    }
}

#[test]
fn checks_and_the_debug_bundle_tell_the_truth_in_an_outage() {
    let mut cluster = healthy(3);
    let (profile, url) = (cluster.file("admin.toml"), format!("https://{}:7402", cluster.host(1)));
    cluster.wait_until_ready(1);
    cluster.done(None, &["health", "--url", &url, "--ca", "highwater-secrets/ca.pem"]);
    cluster.admin(&["health", "--url", &url]);
    assert!(
        !cluster.run(None, &["health", "--url", &url]).status.success(),
        "nobody else trusts the authority"
    );

    // By default, retention would soon delete the old record.
    cluster.admin(&words("topic create orders --partitions 3 --replication-factor 1 --config retention.ms=-1"));
    write(&cluster, "old.json", r#"{"value":"a private record","partition":0,"timestamp":1700000000000}"#);
    cluster.admin(&words("produce orders old.json --format json"));
    cluster.admin(&words("group reset billing --topic orders --to earliest --execute"));
    let check = |cluster: &SecureCluster, limits: &str| {
        cluster.run(Some(&profile), &words(&format!("group lag billing {limits}"))).status.code()
    };
    let codes = ["--max-time 5m", "--max-records 0", "--max-records 1"].map(|limits| check(&cluster, limits));
    assert_eq!(codes, [Some(3), Some(3), Some(0)]);

    write(&cluster, "password", "a private password");
    cluster.admin(&words("user create shop --password-file password --out shop.toml"));
    cluster.stop_node(3);
    wait_for("a partition is down", || cluster.status(Some(&profile), &[]).contains("is unavailable"));
    assert_eq!(check(&cluster, "--max-records 1"), Some(1));
    assert!(cluster.admin(&words("topic ls")).trim_end().ends_with('?'), "the size is unknown");

    assert!(cluster.admin(&words("debug bundle --out bundle.tar.gz -o json")).contains("node 3"));
    let unpacked = Command::new("tar")
        .args(["-xzvOf", "bundle.tar.gz"])
        .current_dir(cluster.folder.path())
        .output()
        .unwrap();
    let (names, contents) = (stderr(&unpacked), text(&unpacked.stdout));
    assert!(
        ["status.json", "node-1/problems.log", "node-2/metrics.txt", "missing.txt"]
            .iter()
            .all(|name| names.contains(name))
    );
    for part in ["node 3 does not answer", "highwater_ready 1", "advertise.peer", "balance.enable", " WARN "] {
        assert!(contents.contains(part), "{part}");
    }
    assert!(["PRIVATE KEY", "a private"].iter().all(|secret| !contents.contains(secret)));
}
