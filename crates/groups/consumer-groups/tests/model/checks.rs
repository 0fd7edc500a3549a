//! Invariant checks for every state and every transition, and the recovery check.

use std::collections::BTreeMap;

use highwater_consumer_groups::{Group, GroupPhase};
use highwater_types::{Offset, PartitionId};

use super::world::{World, group};

/// Describes the first invariant violation in the state `after`, or in the transition from `before` to `after`.
/// Returns `None` if there is none.
pub(crate) fn fault(before: &World, after: &World) -> Option<String> {
    if let Some(partition) = twice_owned(after) {
        return Some(format!("{partition} has two owners"));
    }
    if let Some(partition) = after.stale_commit {
        return Some(format!("a commit of {partition} counted that was sent before another owner came"));
    }
    if let Some(partition) = foreign_offset(after) {
        return Some(format!("{partition} has an offset that nobody committed"));
    }
    if let Some(partition) = wrong_start(after) {
        let is_added = after.added.contains(&partition);
        return Some(format!("{partition}, added while the group was there: {is_added}, starts elsewhere"));
    }
    let (was, is) = (before.coordinator.state().group(&group())?, after.coordinator.state().group(&group())?);
    if is.epoch() < was.epoch() || is.assignment_epoch() < was.assignment_epoch() {
        return Some(format!("the group goes from epoch {} back to {}", was.epoch(), is.epoch()));
    }
    match is.assignment_epoch() > was.assignment_epoch() {
        true => unbalanced(is).or_else(|| unsticky(was, is)),
        false => None,
    }
}

fn twice_owned(world: &World) -> Option<PartitionId> {
    let mut owners: BTreeMap<PartitionId, usize> = BTreeMap::new();
    let owned = world
        .clients
        .iter()
        .enumerate()
        .flat_map(|(n, client)| client.owned().iter().map(move |p| (p, n)).collect::<Vec<_>>());
    owned.into_iter().find_map(|(partition, member)| owners.insert(partition, member).map(|_| partition))
}

fn foreign_offset(world: &World) -> Option<PartitionId> {
    let group = world.coordinator.state().group(&group())?;
    let has_offset = |partition: &PartitionId| group.offset(*partition).is_some();
    world
        .partitions()
        .into_iter()
        .find(|partition| has_offset(partition) && !world.committed.contains(partition))
}

/// Returns a partition without a committed offset whose start offset is wrong, if any. A partition added while
/// the group existed must start at its first record. Any other partition must have no start offset, so that the
/// consumer chooses where to start.
fn wrong_start(world: &World) -> Option<PartitionId> {
    let group = world.coordinator.state().group(&group())?;
    let uncommitted = world.partitions().into_iter().filter(|partition| group.offset(*partition).is_none());
    uncommitted.into_iter().find(|partition| {
        group.resume_offset(*partition) != world.added.contains(partition).then_some(Offset(0))
    })
}

fn unbalanced(group: &Group) -> Option<String> {
    let loads = || group.members().map(|member| member.target.len());
    let partitions: usize = group.head().topics.iter().map(|(_, known)| known.count as usize).sum();
    let (least, most) = (loads().min()?, loads().max()?);
    if most > least + 1 {
        return Some(format!("one member is to hold {most} partitions, another {least}"));
    }
    let dealt: usize = loads().sum();
    (dealt != partitions).then(|| format!("{dealt} of {partitions} partitions are dealt"))
}

/// Checks that each member keeps its previous partitions, up to its fair share. Otherwise, returns a
/// description of the violation.
fn unsticky(was: &Group, is: &Group) -> Option<String> {
    let there: usize = is.head().topics.iter().map(|(_, known)| known.count as usize).sum();
    let share = there / is.members().len().max(1);
    let exists = |partition: &PartitionId| {
        is.head()
            .topics
            .iter()
            .any(|(_, known)| known.topic == partition.topic && partition.index.0 < known.count)
    };
    is.members().find_map(|member| {
        let before = was.member(&member.description.member)?;
        let had: Vec<_> = before.target.iter().filter(exists).collect();
        let kept = had.iter().filter(|partition| member.target.contains(**partition)).count();
        let id = &member.description.member;
        (kept < had.len().min(share))
            .then(|| format!("{id} keeps {kept} of {}, its share is {share}", had.len()))
    })
}

/// Maximum number of rounds that the group may take to become stable after the last fault. Allows for one
/// session timeout and two rebalances.
const ROUNDS: usize = 14;

/// Checks that the group becomes stable once faults stop: all messages arrive, and members send heartbeats and
/// release revoked partitions. If it does not, returns a description of the problem.
pub(crate) fn never_rests(world: &World) -> Option<String> {
    let mut world = world.clone();
    for _ in 0..ROUNDS {
        for member in 0..world.clients.len() {
            world.clients[member].give_up();
            if world.clients[member].membership.is_some() {
                world.ask(member);
            }
        }
        while !world.messages.is_empty() {
            let before = world.clone();
            let message = world.messages.remove(0);
            world.deliver(&message);
            world.note_owners();
            if let Some(fault) = fault(&before, &world) {
                return Some(fault);
            }
        }
        world.tick();
    }
    unrest(&world)
}

fn unrest(world: &World) -> Option<String> {
    let inside = world.clients.iter().filter(|client| client.is_member()).count();
    let state = world.coordinator.state().group(&group());
    let members = state.map_or(0, |group| group.members().len());
    if members != inside {
        return Some(format!("{inside} members are in the group, the coordinator has {members}"));
    }
    if inside == 0 {
        return None;
    }
    let is_owned =
        |partition: &PartitionId| world.clients.iter().any(|client| client.processes.contains(partition));
    if let Some(partition) = world.partitions().into_iter().find(|partition| !is_owned(partition)) {
        return Some(format!("{partition} never comes to be owned"));
    }
    let phase = state.map(Group::phase);
    (phase != Some(GroupPhase::Stable)).then(|| format!("the group stays {phase:?}"))
}
