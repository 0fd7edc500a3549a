//! Tests that a group can continue from a single replica after permanently losing its majority. The log of the
//! stopped replica is modified before the replica starts again.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::{make_sole_voter, summarize_log};
use highwater_storage::Store;
use highwater_types::{NodeId, SystemRandom};

use crate::support::cluster::{Cluster, group_id};
use crate::support::{NODES, expected, options, small_journal};

#[tokio::test(start_paused = true)]
async fn the_survivor_of_three_has_every_record_that_needed_its_ack_and_accepts_more() {
    for seed in 61..65 {
        let cluster = Cluster::new(seed);
        cluster.start_all(&NODES).await;
        let first = cluster.leader().await;
        for value in 0..30 {
            cluster.produce(first, value).await.unwrap();
        }
        // Only two of the three nodes remain, so a value is acknowledged only after both have stored it.
        let survivor = NODES.into_iter().find(|node| *node != first).unwrap();
        let third = NODES.into_iter().find(|node| ![first, survivor].contains(node)).unwrap();
        cluster.kill(third);
        for value in 30..60 {
            cluster.produce(first, value).await.unwrap();
        }
        cluster.kill(first);
        cluster.kill(survivor);

        let disk = Arc::new(cluster.disk(survivor).for_process());
        let store = Store::open(disk, &options(small_journal()), &SystemRandom).unwrap();
        let log = store.group(group_id()).unwrap();
        let before = summarize_log(&log).unwrap();
        let members: BTreeSet<NodeId> = before.voters.iter().map(|voter| voter.node).collect();
        assert_eq!(members, NODES.into(), "seed {seed}");
        // The recovery is idempotent.
        for _ in 0..2 {
            make_sole_voter(&log, cluster.member(survivor), Vec::new()).await.unwrap();
        }
        let after = summarize_log(&log).unwrap();
        assert_eq!(after.voters, [cluster.member(survivor)].into(), "seed {seed}");
        assert!(after.last > before.last, "seed {seed}: {after:?}");
        assert!(after.term.0 > before.term.0 + 1000, "seed {seed}: the lost two may have elected many leaders");
        store.close().await.unwrap();
        drop((log, store));

        cluster.start(survivor).await;
        assert_eq!(cluster.leader().await, survivor, "seed {seed}");
        for value in 60..70 {
            cluster.produce(survivor, value).await.unwrap();
        }
        assert_eq!(cluster.values(survivor), expected(0..70), "seed {seed}");
    }
}
