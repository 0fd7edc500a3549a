//! Formats records, responses and groups for the scenario files.

use std::collections::BTreeMap;

use highwater_consumer_groups::classic::{
    ClassicJoinAnswer, Generation, JoinedMember, SyncAnswer, assigned_partitions,
};
use highwater_consumer_groups::{
    CurrentAssignment, Epoch, Group, GroupChange, GroupHead, GroupKind, GroupRecord, MemberAnswer,
    MemberDescription,
};
use highwater_types::PartitionId;

use super::topics::Topics;

/// Formats partitions as `orders:0-2,4 clicks:0`, or `nothing` if there are none.
pub(crate) fn partitions(topics: &Topics, partitions: impl IntoIterator<Item = PartitionId>) -> String {
    let mut by_topic: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for partition in partitions {
        by_topic.entry(topics.label(partition.topic)).or_default().push(partition.index.0);
    }
    let runs = |indexes: &[u32]| {
        let run = |run: &[u32]| match run {
            [one] => one.to_string(),
            run => format!("{}-{}", run[0], run[run.len() - 1]),
        };
        indexes.chunk_by(|a, b| a + 1 == *b).map(run).collect::<Vec<_>>().join(",")
    };
    match by_topic.is_empty() {
        true => "nothing".to_owned(),
        false => {
            let shown: Vec<_> =
                by_topic.iter().map(|(topic, indexes)| format!("{topic}:{}", runs(indexes))).collect();
            shown.join(" ")
        }
    }
}

/// Formats partitions with the epochs in which the member received them: `orders:0-1@1 orders:2@3`.
fn held(topics: &Topics, held: &BTreeMap<PartitionId, Epoch>) -> String {
    let mut by_epoch: BTreeMap<Epoch, Vec<PartitionId>> = BTreeMap::new();
    for (partition, since) in held {
        by_epoch.entry(*since).or_default().push(*partition);
    }
    match by_epoch.is_empty() {
        true => "nothing".to_owned(),
        false => {
            let shown =
                by_epoch.into_iter().map(|(since, held)| format!("{}@{since}", partitions(topics, held)));
            shown.collect::<Vec<_>>().join(" ")
        }
    }
}

pub(crate) fn record(topics: &Topics, record: &GroupRecord) -> String {
    let shown = match &record.change {
        GroupChange::Group(head) => head_line(head),
        GroupChange::Deleted => "deleted".to_owned(),
        GroupChange::Member(description) => member_line(description),
        GroupChange::MemberRemoved(member) => format!("{member} removed"),
        GroupChange::Target { member, partitions: target } => {
            format!("{member} target {}", partitions(topics, target.iter()))
        }
        GroupChange::Assigned(epoch) => format!("assigned {epoch}"),
        GroupChange::Current { member, current } => format!("{member} {}", current_line(topics, current)),
        GroupChange::Offset { partition, offset } => {
            let epoch = offset.leader_epoch.map(|epoch| format!(" leader epoch {epoch}")).unwrap_or_default();
            let (partition, metadata) = (partitions(topics, [*partition]), &offset.metadata);
            format!("offset {partition}={}{epoch} '{metadata}' at {}", offset.offset, offset.committed_at)
        }
        GroupChange::OffsetDeleted(partition) => format!("offset {} deleted", partitions(topics, [*partition])),
        GroupChange::TopicForgotten(topic) => format!("topic {} forgotten", topics.label(*topic)),
        GroupChange::TopicBegun(first) => {
            format!("topic {} begun with {}", topics.label(first.topic), first.count)
        }
        GroupChange::Generation(Generation { protocol_type, protocol, leader, size }) => {
            format!("generation of {size} by {protocol_type}/{protocol}, led by {leader}")
        }
        GroupChange::ClassicAssignment { member, assignment } => format!("{member} gets {}", text(assignment)),
        GroupChange::Ledger { partition, change } => {
            format!("{} {}", partitions(topics, [*partition]), super::share::ledger_change(change))
        }
        GroupChange::SharedTopicForgotten(topic) => format!("topic {} forgotten", topics.label(*topic)),
    };
    format!("log {} {shown}", record.group)
}

fn head_line(head: &GroupHead) -> String {
    let topics: Vec<_> = head.topics.iter().map(|(name, known)| format!(" {name}={}", known.count)).collect();
    let empty = head.empty_since.map(|since| format!(" empty since {since}")).unwrap_or_default();
    let classic = if head.kind == GroupKind::Classic { "classic " } else { "" };
    format!("{classic}epoch {}{}{empty}", head.epoch, topics.concat())
}

fn member_line(description: &MemberDescription) -> String {
    let names: Vec<_> = description.subscription.names().map(|name| name.as_str()).collect();
    let instance = description.instance.as_ref().map(|id| format!(" instance {id}")).unwrap_or_default();
    let assignor = description.assignor.map(|assignor| format!(" by {assignor}")).unwrap_or_default();
    let classic = description.classic.as_ref().map(|classic| {
        let names: Vec<_> = classic.protocols.iter().map(|protocol| protocol.name.as_str()).collect();
        format!(" supports {}", names.join(","))
    });
    let classic = classic.unwrap_or_default();
    let session = description.session_timeout.map(|timeout| format!(", session timeout {timeout:?}"));
    let (names, session) = (names.join(","), session.unwrap_or_default());
    format!("{} reads {names}{instance}{assignor}{classic}{session}", description.member)
}

pub(crate) fn current_line(topics: &Topics, current: &CurrentAssignment) -> String {
    let state = format!("{:?}", current.state).to_lowercase();
    let revoking = match current.revoking.is_empty() {
        true => String::new(),
        false => format!(" revoking {}", held(topics, &current.revoking)),
    };
    let (epoch, revision) = (current.epoch, current.revision);
    format!("{state} epoch {epoch} rev {revision} holds {}{revoking}", held(topics, &current.held))
}

pub(crate) fn answer(topics: &Topics, answer: &MemberAnswer) -> String {
    let owns = match &answer.assignment {
        Some(assignment) => format!(" owns {}", partitions(topics, assignment.iter())),
        None => String::new(),
    };
    let gives_up = if answer.is_to_give_up { " and gives up" } else { "" };
    format!("tell epoch {} rev {}{owns}{gives_up}", answer.epoch, answer.revision)
}

/// Formats the bytes as `orders:0 orders:1` if they are a consumer protocol assignment, and as text
/// otherwise.
fn text(bytes: &[u8]) -> String {
    if let Some(partitions) = assigned_partitions(bytes) {
        let shown: Vec<_> = partitions.iter().map(|(topic, index)| format!("{topic}:{}", index.0)).collect();
        return if shown.is_empty() { "nothing".to_owned() } else { shown.join(" ") };
    }
    format!("'{}'", String::from_utf8_lossy(bytes))
}

pub(crate) fn classic_join(answer: &ClassicJoinAnswer) -> String {
    match answer {
        ClassicJoinAnswer::IdIssued => "tell its id only".to_owned(),
        ClassicJoinAnswer::Pending(since) => format!("wait since generation {since}"),
        ClassicJoinAnswer::Joined(joined) => {
            let member = |member: &JoinedMember| {
                let instance = member.instance.as_ref().map(|id| format!("({id})")).unwrap_or_default();
                format!(" {}{instance}", member.member)
            };
            let members: Vec<_> = joined.members.iter().map(member).collect();
            let skips = if joined.skip_assignment { " and keeps the assignments" } else { "" };
            let (generation, protocol) = (joined.generation, &joined.protocol);
            let leader = joined.leader.as_ref().map_or("nobody", |leader| leader.as_str());
            let members = if members.is_empty() { String::new() } else { format!(" of{}", members.concat()) };
            format!("tell generation {generation} by {protocol}, led by {leader}{members}{skips}")
        }
    }
}

pub(crate) fn classic_sync(answer: &SyncAnswer) -> String {
    match answer {
        SyncAnswer::Pending => "wait for the leader".to_owned(),
        SyncAnswer::Synced(synced) => format!("tell {}", text(&synced.assignment)),
    }
}

pub(crate) fn group(topics: &Topics, group: &Group) -> Vec<String> {
    let phase = format!("{:?}", group.phase()).to_lowercase();
    let mut lines = vec![format!("{phase} epoch {} assigned {}", group.epoch(), group.assignment_epoch())];
    for member in group.members() {
        let target = partitions(topics, member.target.iter());
        let (id, host) = (&member.description.client_id, &member.description.client_host);
        if member.description.classic.is_some() {
            let assignment = text(&member.classic_assignment);
            lines.push(format!("{} ({id} at {host}) has {assignment}", member.description.member));
            continue;
        }
        let current = current_line(topics, &member.current);
        lines.push(format!("{} ({id} at {host}) {current} target {target}", member.description.member));
    }
    lines
}
