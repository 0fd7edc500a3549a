//! Tests that a node checks its certificate against the hosts that it advertises.

use std::fs;

use highwater_harness::wait_for;

use crate::new_machines::installed;
use crate::support::node::stderr;
use crate::support::secure_cluster::SecureCluster;

#[test]
fn a_certificate_without_the_new_name_is_refused_before_the_id_is_taken() {
    let mut cluster = SecureCluster::prepare(3);
    let (old, new, path) = (cluster.host(3), cluster.host(4), installed(&cluster, 3));
    fs::write(&path, fs::read_to_string(&path).unwrap().replace(&format!("\"{old}:"), &format!("\"{new}:")))
        .unwrap();
    let (path, data) = (path.to_str().unwrap(), cluster.data(4));
    for more in [&["--check"][..], &["--data-dir", data.to_str().unwrap()]] {
        let refused = cluster.run(None, &[&["serve", "--config", path][..], more].concat());
        let said = stderr(&refused);
        assert!(
            refused.status.code() == Some(2)
                && said.contains(&format!("not valid for {new}"))
                && said.contains("--move"),
            "{said}"
        );
    }

    // A node that still waits for its cluster takes a renewed certificate, but not the one for its next machine.
    cluster.run_node(3, &cluster.file("node-3.toml"));
    wait_for("it waits", || fs::read_to_string(cluster.log(3)).unwrap().contains("waits for the first voters"));
    cluster.done(None, &["cluster", "prepare", "--renew"]);
    cluster.reload_certificates(3, 1);
    cluster.done(None, &["cluster", "prepare", "--move", "3", &new]);
    cluster.nodes[0].1.signal("HUP").unwrap();
    wait_for("it refuses", || {
        fs::read_to_string(cluster.log(3)).unwrap().contains(&format!("not valid for {old}"))
    });
}

#[test]
fn a_member_that_is_renamed_to_a_host_which_its_certificate_lacks_does_not_start() {
    let mut cluster = SecureCluster::start(3);
    cluster.stop_node(3);
    let (old, new, path) = (cluster.host(3), cluster.host(4), installed(&cluster, 3));
    fs::write(&path, fs::read_to_string(&path).unwrap().replace(&format!("\"{old}:"), &format!("\"{new}:")))
        .unwrap();
    let data = cluster.data(3);
    let refused =
        cluster.run(None, &["serve", "--config", path.to_str().unwrap(), "--data-dir", data.to_str().unwrap()]);
    assert!(stderr(&refused).contains(&format!("not valid for {new}")), "{}", stderr(&refused));
    assert_eq!(refused.status.code(), Some(2));
}
