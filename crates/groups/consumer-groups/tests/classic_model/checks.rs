//! Invariant checks for every state and every transition, and the recovery check.

use highwater_consumer_groups::{Group, GroupPhase};

use super::world::{World, group};

/// Describes the first invariant violation in the state `after`, or in the transition from `before` to `after`.
/// Returns `None` if there is none.
pub(crate) fn fault(before: &World, after: &World) -> Option<String> {
    let modern: Vec<u8> = after.modern.owned().iter().map(|partition| partition.index.0 as u8).collect();
    let is_owned_by = |partition: u8| {
        let classic = after.clients.iter().filter(|client| client.owned.contains(&partition)).count();
        classic + usize::from(modern.contains(&partition))
    };
    if let Some(partition) = (0..after.partitions).find(|partition| is_owned_by(*partition) > 1) {
        return Some(format!("partition {partition} has two owners"));
    }
    if let Some(partition) = after.stale_commit {
        return Some(format!("a commit of {partition} counted that was sent before another owner came"));
    }
    let (was, is) = (before.coordinator.state().group(&group())?, after.coordinator.state().group(&group())?);
    if is.epoch() < was.epoch() || is.assignment_epoch() < was.assignment_epoch() {
        return Some(format!("the group goes from generation {} back to {}", was.epoch(), is.epoch()));
    }
    if !is.is_classic() || !was.is_classic() {
        return None;
    }
    let is_new = |group: &Group| group.members().any(|member| was.member(&member.description.member).is_none());
    (is.epoch() == was.epoch() && is_new(is)).then(|| format!("generation {} gets more members", is.epoch()))
}

/// Maximum number of rounds that the group may take to become stable after the last fault. Allows for two
/// session timeouts and two rebalance timeouts.
const ROUNDS: usize = 14;

/// Checks that the group becomes stable once faults stop. If it does not, returns a description of the problem.
pub(crate) fn never_rests(world: &World) -> Option<String> {
    let mut world = world.clone();
    for _ in 0..ROUNDS {
        // A client can send several requests within one second: join, sync and heartbeat.
        for _ in 0..4 {
            if world.modern.is_inside() {
                world.modern.release();
                world.modern_ask();
            }
            for member in 0..world.clients.len() {
                if !world.clients[member].is_waiting {
                    world.ask(member);
                }
            }
            while !world.messages.is_empty() {
                let before = world.clone();
                let message = world.messages.remove(0);
                world.deliver(message);
                world.note_owners();
                if let Some(fault) = fault(&before, &world) {
                    return Some(fault);
                }
            }
        }
        world.tick();
    }
    unrest(&world)
}

fn unrest(world: &World) -> Option<String> {
    let inside = world.clients.iter().filter(|client| client.is_inside()).count();
    let inside = inside + usize::from(world.modern.is_inside());
    let state = world.coordinator.state().group(&group());
    let members = state.map_or(0, |group| group.members().len());
    if members != inside {
        return Some(format!("{inside} members are in the group, the coordinator has {members}"));
    }
    if inside == 0 {
        return None;
    }
    let modern: Vec<u8> = world.modern.owned().iter().map(|partition| partition.index.0 as u8).collect();
    let is_owned = |partition: &u8| {
        modern.contains(partition) || world.clients.iter().any(|client| client.owned.contains(partition))
    };
    if let Some(partition) = (0..world.partitions).find(|partition| !is_owned(partition)) {
        return Some(format!("partition {partition} never comes to be owned"));
    }
    let phase = state.map(|group_state| world.coordinator.phase(&group(), group_state));
    (phase != Some(GroupPhase::Stable)).then(|| format!("the group stays {phase:?}"))
}
