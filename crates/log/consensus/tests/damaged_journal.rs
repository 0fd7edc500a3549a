//! Tests a replica with corruption in the durable part of its journal. The replica may have lost votes and
//! entries recorded since the last checkpoint, so it grants no votes and neither appends nor truncates
//! entries. The other replicas continue without it.

use std::collections::BTreeMap;

use highwater_consensus::{
    AppendEntries, ConsensusError, Entry, LogId, NodeProcess, Payload, PeerRequest, RefusedRequest, Vote,
    VoteRequest,
};
use highwater_harness::until;
use highwater_storage::disk::SimDisk;
use highwater_types::{Offset, ProcessEpoch, Term};

use crate::support::cluster::{Cluster, group_id};
use crate::support::{NODES, expected, other_than};

/// Returns the contents of all files.
fn contents(disk: &SimDisk) -> BTreeMap<String, Vec<u8>> {
    disk.files().into_iter().map(|name| (name.clone(), disk.read_cached(&name).unwrap())).collect()
}

/// Overwrites a byte in the header of the commit batch that has this record.
fn damage_in_journal(disk: &SimDisk, record: &str) {
    let journals = disk.files().into_iter().filter(|name| name.ends_with(".journal"));
    let place = |name: &String| {
        let bytes = disk.read_cached(name).unwrap();
        bytes.windows(record.len()).rposition(|window| window == record.as_bytes())
    };
    let found: Vec<_> = journals.filter_map(|name| place(&name).map(|at| (name, at))).collect();
    let [(journal, at)] = &found[..] else { panic!("{record} is in {found:?}") };
    let before = &disk.read_cached(journal).unwrap()[..*at];
    let header = before.windows(4).rposition(|window| window == b"HWGR").unwrap();
    disk.overwrite(journal, header as u64, &[0]).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_a_damaged_journal_neither_votes_nor_truncates_while_the_others_continue() {
    let cluster = Cluster::new(91);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    let damaged = other_than(leader);
    let produce = async |values: std::ops::Range<u64>| {
        for value in values.clone() {
            cluster.produce(leader, value).await.unwrap();
        }
        until("the replica has the values", || cluster.values(damaged) == expected(0..values.end)).await;
    };
    produce(0..5).await;
    cluster.host(damaged).checkpoint().await.unwrap();
    produce(5..15).await;
    cluster.kill(damaged);
    let disk = cluster.disk(damaged);
    damage_in_journal(&disk, &expected(7..8)[0]);
    let evidence = contents(&disk);

    cluster.start(damaged).await;
    let (host, group) = (cluster.host(damaged), cluster.group(damaged));
    let reason = group.status().quarantined.expect("it is out of service");
    assert!(reason.contains("is damaged"), "{reason}");
    let (log, here) = (group.log(), cluster.member(damaged).incarnation);
    let before = (log.vote(), log.bounds());
    let vote = Vote { term: Term(99), node: leader, committed: false };
    // A node is allowed to vote in a leadership transfer even while it has promised to support the current
    // leader.
    let vote_request =
        VoteRequest { vote, last: cluster.group(leader).log().bounds().1, is_leadership_transfer: true };
    // This entry would replace one that the replica has acknowledged.
    let (vote, last) = (Vote { committed: true, ..vote }, log.bounds().1.unwrap());
    let id = LogId { term: vote.term, index: last.index.next() };
    let entries = vec![Entry { id, payload: Payload::Blank }];
    let append = AppendEntries { vote, previous: Some(last), entries, committed: None };
    let from = NodeProcess { node: leader, epoch: ProcessEpoch(1) };
    for request in [
        PeerRequest::Vote(vote_request),
        PeerRequest::PreVote(vote_request),
        PeerRequest::AppendEntries(append),
    ] {
        let refused = host.receive(from, here, group_id(), request).await;
        let is_quarantine =
            matches!(refused, Err(RefusedRequest::RaftGroup(ConsensusError::Quarantined { .. })));
        assert!(is_quarantine, "{refused:?}");
        assert_eq!((log.vote(), log.bounds()), before);
    }
    let leader = cluster.leader().await;
    assert_eq!(cluster.produce(leader, 15).await.unwrap(), Offset(15));
    for node in NODES.into_iter().filter(|node| *node != damaged) {
        until("the replica has the values", || cluster.values(node) == expected(0..16)).await;
    }
    assert_eq!((log.vote(), log.bounds()), before);
    assert!(contents(&disk) == evidence, "its files are evidence");
}
