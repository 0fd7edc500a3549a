//! Tests that records and snapshots survive a round trip, and that corrupt data and data from newer builds are
//! rejected.

use std::time::Duration;

use highwater_consumer_groups::classic::{
    ClassicJoin, ClassicLeave, ClassicProtocol, ClassicSync, LeavingMember, encode_subscription,
};
use highwater_consumer_groups::codec::{decode_records, encode_records};
use highwater_consumer_groups::share::{
    Assignment, Death, EpochStart, Lease, LeaseId, LedgerChange, RecordCopy, Returned,
};
use highwater_consumer_groups::{
    Assignor, CommitRequest, Committer, Epoch, GroupChange, GroupName, GroupRecord, GroupTimeouts,
    GroupsConfig, GroupsError, GroupsState, HeartbeatRequest, InstanceId, JoinRequest, Leave, LeaveRequest,
    MemberDescription, MemberId, OffsetCommit, PartitionSet, Subscription, TopicsChange,
};
use highwater_types::limits::GROUP_MEMBERS_MAX;
use highwater_types::{LeaderEpoch, Offset, TimestampMs, TopicName};

use crate::support::cluster::{Cluster, in_version_1};
use crate::support::topics::Topics;

/// A group that has gone through every type of change, with the records of those changes.
fn busy_group() -> (GroupsState, Vec<GroupRecord>) {
    let mut topics = Topics::default();
    let mut cluster = Cluster::new(GroupsConfig::default());
    let mut records = Vec::new();
    let name = topics.put("orders", 5);
    topics.put("gone", 1);
    let group = GroupName::new("g").unwrap();
    let join = |member: &str, is_static: bool| JoinRequest {
        group: group.clone(),
        member: MemberId::new(member).unwrap(),
        instance: is_static.then(|| InstanceId::new("i").unwrap()),
        client_id: "app".into(),
        client_host: "10.0.0.1".into(),
        subscription: Subscription::new([name.clone(), TopicName::new("gone").unwrap()]).unwrap(),
        assignor: is_static.then_some(Assignor::Range),
        session_timeout: None,
        rebalance_timeout: Duration::from_secs(60),
    };
    let commit = OffsetCommit {
        partition: topics.partition("orders:0"),
        offset: Offset(7),
        leader_epoch: Some(LeaderEpoch(3)),
        metadata: "note".into(),
        may_rewind: false,
    };
    let gone = OffsetCommit { partition: topics.partition("gone:0"), ..commit.clone() };
    let second = OffsetCommit { partition: topics.partition("orders:1"), ..commit.clone() };
    let offsets = vec![commit, gone, second.clone()];
    let outside = CommitRequest { group: group.clone(), committer: Committer::Outsider, offsets };
    let now = cluster.now();
    let coordinator = &mut cluster.coordinator;
    records.extend(coordinator.commit(now, &topics, &outside).records);
    records.extend(coordinator.delete_offsets(now, &topics, &group, &[second.partition]).records);
    records.extend(coordinator.join(now, &topics, &join("a", true)).records);
    let deleted = vec![topics.delete("gone")];
    let change = TopicsChange { names: vec![TopicName::new("gone").unwrap()], deleted };
    records.extend(coordinator.topics_changed(now, &topics, &change).records);
    cluster.uptime = Duration::from_secs(1);
    let now = cluster.now();
    let coordinator = &mut cluster.coordinator;
    records.extend(coordinator.tick(now, &topics).records);
    records.extend(coordinator.join(now, &topics, &join("b", false)).records);
    cluster.uptime = Duration::from_secs(2);
    let now = cluster.now();
    let coordinator = &mut cluster.coordinator;
    records.extend(coordinator.tick(now, &topics).records);
    let member =
        coordinator.state().group(&group).unwrap().member(&MemberId::new("a").unwrap()).unwrap().clone();
    let beat = HeartbeatRequest {
        group: group.clone(),
        member: member.description.member,
        instance: None,
        epoch: member.current.epoch,
        seen: member.current.revision,
        owned: Some(PartitionSet::default()),
        reports_late: false,
        subscription: None,
    };
    records.extend(coordinator.heartbeat(now, &topics, &beat).records);
    records.extend(coordinator.join(now, &topics, &join("c", false)).records);
    let leave = LeaveRequest { group, member: MemberId::new("c").unwrap(), leave: Leave::ForGood };
    records.extend(coordinator.leave(now, &topics, &leave).records);
    let mut other = outside.clone();
    other.group = GroupName::new("h").unwrap();
    other.offsets.truncate(1);
    records.extend(coordinator.commit(now, &topics, &other).records);
    records.extend(coordinator.delete_group(now, &topics, &other.group).records);
    (coordinator.state().clone(), records)
}

/// Returns a cluster in which the first member of a classic group does not wait for others.
fn undelayed() -> Cluster {
    Cluster::new(GroupsConfig { initial_rebalance_delay: Duration::ZERO, ..GroupsConfig::default() })
}

/// A group of two classic members, with its records.
fn classic_group() -> (GroupsState, Vec<GroupRecord>) {
    let (mut cluster, mut topics) = (undelayed(), Topics::default());
    topics.put("orders", 5);
    let (now, group) = (cluster.now(), GroupName::new("c").unwrap());
    let orders = [TopicName::new("orders").unwrap()];
    let metadata = encode_subscription(orders.iter());
    let join = |member: &str, is_static: bool| ClassicJoin {
        group: group.clone(),
        member: MemberId::new(member).unwrap(),
        is_new: true,
        needs_id_first: false,
        can_skip_assignment: false,
        pending_since: None,
        instance: is_static.then(|| InstanceId::new("i").unwrap()),
        client_id: "app".into(),
        client_host: "10.0.0.1".into(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: None,
        protocol_type: "consumer".into(),
        protocols: ["range", "sticky"]
            .map(|name| ClassicProtocol { name: name.into(), metadata: metadata.clone() })
            .into(),
    };
    let coordinator = &mut cluster.coordinator;
    let mut records = coordinator.join_classic(now, &topics, &join("a", true)).records;
    records.extend(coordinator.join_classic(now, &topics, &join("b", false)).records);
    let again = ClassicJoin { is_new: false, ..join("a", true) };
    records.extend(coordinator.join_classic(now, &topics, &again).records);
    let sync = ClassicSync {
        group,
        member: MemberId::new("a").unwrap(),
        instance: None,
        generation: Epoch(2),
        protocol_type: None,
        protocol: None,
        assignments: vec![(MemberId::new("b").unwrap(), "all".into())],
    };
    records.extend(coordinator.sync_classic(now, &topics, &sync).records);
    (coordinator.state().clone(), records)
}

/// A share group that has finished and returned some of its records, with every kind of change to its ledgers.
fn share_group() -> (GroupsState, Vec<GroupRecord>) {
    let mut topics = Topics::default();
    topics.put("jobs", 2);
    topics.put("gone", 1);
    let group = GroupName::new("s").unwrap();
    let record = |change| GroupRecord { group: group.clone(), change };
    let ledger = |partition: &str, change| {
        record(GroupChange::Ledger { partition: topics.partition(partition), change })
    };
    let returned = |times, ready_at, delay_ms| Returned {
        times,
        ready_at: TimestampMs(ready_at),
        delay: Duration::from_millis(delay_ms),
    };
    let both =
        vec![(Offset(8), returned(1, 1_000_000_000, 0)), (Offset(13), returned(300, 1_000_090_000, 90_000))];
    let records = vec![
        ledger("jobs:0", LedgerChange::Started(Offset(5))),
        ledger("jobs:1", LedgerChange::Started(Offset(0))),
        ledger("gone:0", LedgerChange::Started(Offset(0))),
        ledger("jobs:0", LedgerChange::Reached(Offset(1029))),
        ledger("jobs:0", LedgerChange::Returned(both)),
        ledger("jobs:0", LedgerChange::Finished(vec![Offset(5)..Offset(7), Offset(10)..Offset(12)])),
        record(GroupChange::SharedTopicForgotten(topics.partition("gone:0").topic)),
    ];
    let mut state = GroupsState::default();
    records.iter().for_each(|record| state.apply(record).unwrap());
    (state, records)
}

/// A share group whose log has got new leaders.
fn share_group_with_epochs() -> (GroupsState, Vec<GroupRecord>) {
    let epoch =
        |epoch, first| LedgerChange::Epoch(EpochStart { epoch: LeaderEpoch(epoch), first: Offset(first) });
    let changes = [
        LedgerChange::Started(Offset(5)),
        epoch(2, 5),
        LedgerChange::Reached(Offset(1029)),
        epoch(3, 300),
        LedgerChange::Finished(vec![Offset(7)..Offset(9)]),
        epoch(7, 400),
    ];
    group_with_ledger("e", changes)
}

/// A share group with a record that has a copy, and another one that had one until it was finished.
fn share_group_with_copies() -> (GroupsState, Vec<GroupRecord>) {
    let copy = |original, copy| RecordCopy { original: Offset(original), copy: Offset(copy) };
    let changes = [
        LedgerChange::Started(Offset(5)),
        LedgerChange::Finished(vec![Offset(7)..Offset(900)]),
        LedgerChange::Copied(vec![copy(5, 70), copy(6, 71)]),
        LedgerChange::Finished(vec![Offset(5)..Offset(6)]),
    ];
    group_with_ledger("c", changes)
}

/// A share group with leases, of which one was extended and two have ended.
fn share_group_with_leases() -> (GroupsState, Vec<GroupRecord>) {
    let lease = |offset, id, seconds| {
        let (worker, since) = (MemberId::new("w").unwrap(), TimestampMs(1_000_000_000));
        (Offset(offset), Lease { id: LeaseId([id; 16]), worker, since, duration: Duration::from_secs(seconds) })
    };
    let changes = [
        LedgerChange::Started(Offset(5)),
        LedgerChange::Reached(Offset(1029)),
        LedgerChange::Leased(vec![lease(5, 1, 30), lease(6, 1, 30), lease(7, 1, 30), lease(300, 2, 60)]),
        LedgerChange::Leased(vec![lease(6, 1, 900)]),
        LedgerChange::Unleased(vec![Offset(7)]),
        LedgerChange::Finished(vec![Offset(5)..Offset(6)]),
    ];
    group_with_ledger("l", changes)
}

/// An ordered queue whose latest assignments have ended.
fn ordered_queue() -> (GroupsState, Vec<GroupRecord>) {
    let held = |offset, consumer, number| {
        (Offset(offset), Assignment { consumer: MemberId::new(consumer).unwrap(), number })
    };
    let records = vec![held(5, "b", 2), held(6, "a", 1), held(7, "b", 3), held(9, "a", 4)];
    let changes = [
        LedgerChange::Started(Offset(5)),
        LedgerChange::Reached(Offset(1029)),
        LedgerChange::Assigned { records, last: 4 },
        LedgerChange::Unleased(vec![Offset(7)]),
        LedgerChange::Finished(vec![Offset(9)..Offset(10)]),
    ];
    group_with_ledger("o", changes)
}

/// A queue that has had a consumer, and whose dead letters have no route.
fn queue_with_stranded() -> (GroupsState, Vec<GroupRecord>) {
    let changes = [
        LedgerChange::Started(Offset(5)),
        LedgerChange::Consumed,
        LedgerChange::Stranded(vec![Offset(5), Offset(9)], Death::Expired),
        LedgerChange::Stranded(vec![Offset(7)], Death::Rejected),
        LedgerChange::Finished(vec![Offset(5)..Offset(6)]),
    ];
    group_with_ledger("d", changes)
}

fn group_with_ledger(
    name: &str,
    changes: impl IntoIterator<Item = LedgerChange>,
) -> (GroupsState, Vec<GroupRecord>) {
    let mut topics = Topics::default();
    topics.put("jobs", 1);
    let record = |change| GroupRecord {
        group: GroupName::new(name).unwrap(),
        change: GroupChange::Ledger { partition: topics.partition("jobs:0"), change },
    };
    let (records, mut state): (Vec<_>, _) = (changes.into_iter().map(record).collect(), GroupsState::default());
    records.iter().for_each(|record| state.apply(record).unwrap());
    (state, records)
}

/// A group with a session timeout of its own, which its member keeps.
fn group_with_session_timeout() -> (GroupsState, Vec<GroupRecord>) {
    let timeouts = GroupTimeouts { session_timeout: Some(Duration::from_secs(45)), ..GroupTimeouts::default() };
    let (mut cluster, mut topics) = (Cluster::new(GroupsConfig::default()), Topics::default());
    topics.timeouts = timeouts;
    let join = JoinRequest {
        group: GroupName::new("t").unwrap(),
        member: MemberId::new("a").unwrap(),
        instance: None,
        client_id: "app".into(),
        client_host: "10.0.0.1".into(),
        subscription: Subscription::new([topics.put("orders", 2)]).unwrap(),
        assignor: None,
        session_timeout: None,
        rebalance_timeout: Duration::from_secs(60),
    };
    let now = cluster.now();
    let records = cluster.coordinator.join(now, &topics, &join).records;
    (cluster.coordinator.state().clone(), records)
}

#[test]
fn an_empty_classic_group_keeps_its_protocol_type_after_a_failover() {
    let (mut cluster, topics) = (undelayed(), Topics::default());
    let (now, group, member) = (cluster.now(), GroupName::new("c").unwrap(), MemberId::new("a").unwrap());
    let join = ClassicJoin {
        group: group.clone(),
        member: member.clone(),
        is_new: true,
        needs_id_first: false,
        can_skip_assignment: false,
        pending_since: None,
        instance: None,
        client_id: "worker".into(),
        client_host: "10.0.0.1".into(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: None,
        protocol_type: "connect".into(),
        protocols: vec![ClassicProtocol { name: "eager".into(), metadata: "url".into() }],
    };
    let joined = cluster.coordinator.join_classic(now, &topics, &join);
    cluster.replicate(&joined);
    let leave = ClassicLeave { group: group.clone(), members: vec![LeavingMember::Member(member, None)] };
    let left = cluster.coordinator.leave_classic(now, &topics, &leave);
    cluster.replicate(&left);
    cluster.fail_over();
    let found = cluster.coordinator.state().group(&group).unwrap();
    assert_eq!((found.members().len(), found.protocol_type()), (0, Some("connect")));
}

/// The groups from all functions above, with their records.
fn all_groups() -> (GroupsState, Vec<GroupRecord>) {
    let (mut state, mut records) = busy_group();
    let others = [
        classic_group(),
        share_group(),
        share_group_with_epochs(),
        share_group_with_copies(),
        share_group_with_leases(),
        ordered_queue(),
        queue_with_stranded(),
        group_with_session_timeout(),
    ];
    for (_, others) in others {
        others.iter().for_each(|record| state.apply(record).unwrap());
        records.extend(others);
    }
    (state, records)
}

#[test]
fn every_kind_of_record_is_decoded_as_it_was_encoded() {
    let (state, records) = all_groups();
    let mut kinds: Vec<_> = records.iter().map(|record| std::mem::discriminant(&record.change)).collect();
    kinds.dedup();
    let distinct = kinds.iter().enumerate().filter(|(n, kind)| !kinds[..*n].contains(kind)).count();
    assert_eq!(distinct, 15, "a kind of record is not in the example");
    assert_eq!(decode_records(&encode_records(&records)).unwrap(), records);
    let mut replica = GroupsState::default();
    records
        .iter()
        .for_each(|record| replica.apply_encoded(&encode_records(std::slice::from_ref(record))).unwrap());
    assert_eq!(replica, state);
}

/// Returns the contents of a golden file that an earlier build has written. If the file is missing and
/// `UPDATE_GOLDEN=1` is set, first creates it from `now`, the output of this build.
fn golden(name: &str, now: &[u8]) -> Vec<u8> {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if !path.exists() && std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, now).unwrap();
    }
    std::fs::read(&path).unwrap()
}

#[test]
fn the_golden_files_of_each_version_are_read_and_written_unchanged_but_for_their_version() {
    let with_newest_version =
        |stored: &[u8], position: usize| [&stored[..position], &[6], &stored[position + 1..]].concat();
    let versions = [
        in_version_1(busy_group().1),
        busy_group(),
        classic_group(),
        share_group(),
        group_with_session_timeout(),
        share_group_with_copies(),
        share_group_with_leases(),
        ordered_queue(),
        queue_with_stranded(),
    ];
    for (version, (state, records)) in (1..).zip(versions) {
        let encoded = encode_records(&records);
        let written = golden(&format!("records-version-{version}.bin"), &encoded);
        assert_eq!(decode_records(&written).unwrap(), records);
        assert!(with_newest_version(&written, 1) == encoded, "nodes of version {version} write other records");
        let snapshot: Vec<u8> = state.snapshot().next().unwrap().to_vec();
        let written = golden(&format!("snapshot-version-{version}.bin"), &snapshot);
        assert_eq!(GroupsState::restore([written.as_slice()]).unwrap(), state);
        assert!(
            with_newest_version(&written, 4) == snapshot,
            "nodes of version {version} write another snapshot"
        );
    }
}

#[test]
fn the_record_of_a_new_leader_epoch_keeps_its_bytes() {
    let mut written = vec![8, 6, 18, 34, 10, 1, b'q', 122, 29, 10, 18, 10, 16];
    written.extend(1_u128.to_be_bytes());
    written.extend([34, 0, 50, 5, 8, 5, 16, 172, 2]);
    let mut topics = Topics::default();
    topics.put("jobs", 1);
    let record = |change| GroupRecord {
        group: GroupName::new("q").unwrap(),
        change: GroupChange::Ledger { partition: topics.partition("jobs:0"), change },
    };
    let start = EpochStart { epoch: LeaderEpoch(5), first: Offset(300) };
    let records = [record(LedgerChange::Epoch(start))];
    assert_eq!(encode_records(&records).to_vec(), written);
    assert_eq!(decode_records(&written).unwrap(), records);
}

#[test]
fn records_of_several_decisions_may_be_joined() {
    let (state, records) = all_groups();
    let mut replica = GroupsState::default();
    let joined: Vec<u8> = records.chunks(3).flat_map(|some| encode_records(some).to_vec()).collect();
    replica.apply_encoded(&joined).unwrap();
    assert_eq!(replica, state);
}

#[test]
fn records_of_a_newer_build_are_refused_by_their_version() {
    // Field 1 is the format version. This build does not support version 7.
    let error = decode_records(&[0x08, 7]).unwrap_err();
    assert_eq!(error, GroupsError::UnknownVersion { what: "records", version: 7, newest: 6 });
    assert!(matches!(decode_records(&[]), Err(GroupsError::Malformed { .. })), "no version");
}

#[test]
fn records_that_contradict_the_state_are_refused_and_change_nothing() {
    let (state, records) = busy_group();
    let orphan = records
        .iter()
        .find(|record| matches!(record.change, highwater_consumer_groups::GroupChange::Current { .. }));
    let mut replica = GroupsState::default();
    assert!(replica.apply(orphan.unwrap()).is_err());
    assert_eq!(replica, GroupsState::default());
    let mut replica = state.clone();
    assert!(replica.apply(&records[0]).is_err(), "the group goes back to epoch 0");
    assert_eq!(replica, state);
}

#[test]
fn a_member_that_is_refused_by_a_full_group_leaves_no_instance_id() {
    let (mut state, _) = busy_group();
    let name = GroupName::new("g").unwrap();
    let group = state.group(&name).unwrap();
    let present = group.members().len();
    let template = group.members().next().unwrap().description.clone();
    let static_member = |number: usize| GroupRecord {
        group: name.clone(),
        change: GroupChange::Member(MemberDescription {
            member: MemberId::new(&format!("member-{number}")).unwrap(),
            instance: Some(InstanceId::new(&format!("instance-{number}")).unwrap()),
            ..template.clone()
        }),
    };
    for number in present..GROUP_MEMBERS_MAX {
        state.apply(&static_member(number)).unwrap();
    }
    let full = state.clone();
    assert!(state.apply(&static_member(GROUP_MEMBERS_MAX)).is_err());
    // A failing `assert_eq!` would print all members twice.
    assert!(state == full, "the refused member has changed the group");
}

#[test]
fn a_damaged_or_incomplete_snapshot_is_refused() {
    let (state, _) = all_groups();
    let pieces: Vec<_> = state.snapshot().collect();
    let [piece] = pieces.as_slice() else { panic!("a small state is one piece") };
    assert_eq!(GroupsState::restore([piece.as_ref()]).unwrap(), state);
    for position in 0..piece.len() {
        let mut damaged = piece.to_vec();
        damaged[position] ^= 0x10;
        assert!(GroupsState::restore([damaged.as_slice()]).is_err(), "byte {position}");
        assert!(GroupsState::restore([&piece[..position]]).is_err(), "{position} bytes");
    }
    assert!(GroupsState::restore([]).is_err());
    assert!(GroupsState::restore([piece.as_ref(), piece.as_ref()]).is_err());
}

#[test]
fn a_large_snapshot_is_written_in_parts_that_must_be_read_in_order() {
    let (mut cluster, mut topics) = (Cluster::new(GroupsConfig::default()), Topics::default());
    topics.put("orders", 400);
    let offset = |index: u32| OffsetCommit {
        partition: topics.partition(&format!("orders:{index}")),
        offset: Offset(1),
        leader_epoch: None,
        metadata: "x".repeat(4096),
        may_rewind: false,
    };
    let offsets = (0..400).map(offset).collect();
    let request =
        CommitRequest { group: GroupName::new("g").unwrap(), committer: Committer::Outsider, offsets };
    let decision = cluster.coordinator.commit(cluster.now(), &topics, &request);
    assert!(decision.answer.unwrap().iter().all(Result::is_ok));
    let state = cluster.coordinator.state().clone();
    let pieces: Vec<_> = state.snapshot().collect();
    assert_eq!(pieces.len(), 2);
    assert_eq!(GroupsState::restore(pieces.iter().map(|piece| piece.as_ref())).unwrap(), state);
    assert!(GroupsState::restore([pieces[0].as_ref()]).is_err());
    assert!(GroupsState::restore([pieces[1].as_ref(), pieces[0].as_ref()]).is_err());
}
