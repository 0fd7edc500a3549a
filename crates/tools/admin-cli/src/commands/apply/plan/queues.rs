//! Plans the changes of queues, and decides which of them can delete messages.

use std::collections::BTreeSet;

use highwater_client::v1::{AlterQueueRequest, CreateQueueRequest, QueueLimit, QueueOverflow};

use super::{Plan, Scope, is_tighter};
use crate::commands::apply::change::{Action, Change, Step};
use crate::commands::apply::current::Current;
use crate::commands::apply::objects::{Listed, Objects, has_length_limit, queue_settings};
use crate::commands::apply::problems::Place;

/// The settings that a queue keeps for life.
const FIXED: [&str; 3] = ["max_priority", "order_by", "expires"];

/// A queue that is listed or gets the dead letters of a listed one, and does not exist.
pub(super) struct NewQueue<'a> {
    name: &'a str,
    place: &'a Place,
    /// `None` for an unlisted queue. Without it, failed messages would be deleted.
    wanted: Option<&'a CreateQueueRequest>,
    round: u32,
    /// In a cycle of dead-letter queues, one gets its target after all have been created.
    closes_cycle: bool,
}

pub(super) fn changes(plan: &Plan<'_>) -> impl Iterator<Item = Change> {
    let unlisted =
        plan.current.queues.iter().filter(|(name, _)| !plan.objects.queues.contains_key(name.as_str()));
    let targets_of_unlisted: BTreeSet<&str> =
        unlisted.map(|(_, queue)| queue.own.dead_letter_queue.as_str()).collect();
    let listed = plan.objects.queues.iter();
    listed
        .map(move |(name, listed)| compare(name, listed, targets_of_unlisted.contains(&**name), plan))
        .chain(plan.new_queues.iter().map(create))
}

fn compare(
    name: &str,
    listed: &Listed<CreateQueueRequest>,
    is_target_of_unlisted: bool,
    plan: &Plan<'_>,
) -> Change {
    let mut change = Change::new("queue", name, Action::Alter, &listed.place);
    if let Some(wanted) = &listed.wanted {
        change.refusals = conflicts(name, &wanted.dead_letter_queue, plan.objects, &plan.current);
    }
    match (plan.current.queues.get(name), &listed.wanted) {
        (None, _) => {}
        (Some(_), _) if plan.scope == Scope::Missing => {}
        (Some(_), None) => {
            change.action = Action::Delete;
            change.steps.push(Step::DeleteQueue);
            change.dangers.push("its messages are deleted");
            change.warn_if(is_target_of_unlisted, "the dead letters of an unlisted queue have nowhere to go");
        }
        (Some(queue), Some(_)) if queue.is_stream => {
            change.refusals.push(format!("{name} is a stream; keep it in RabbitMQ's definitions"));
        }
        (Some(queue), Some(wanted)) => alter(&mut change, &queue.own, wanted),
    }
    change
}

/// Returns what the cluster would refuse only once other objects have been changed.
fn conflicts(queue: &str, target: &str, objects: &Objects, current: &Current) -> Vec<String> {
    let mut conflicts = Vec::new();
    if objects.queues.get(target).is_some_and(|listed| listed.wanted.is_none()) {
        conflicts.push(format!("its dead letters go to {target}, which is absent"));
    }
    for name in [queue, target] {
        let listed = objects.topics.get(name).map(|listed| listed.wanted.as_ref());
        let existing = current.topics.get(name).map_or(1, |topic| topic.partitions);
        let partitions = listed
            .flatten()
            .and_then(|topic| topic.partitions)
            .map_or(existing, |count| existing.max(count as usize));
        if listed.is_some_and(|topic| topic.is_none()) {
            conflicts.push(format!("queue {name} needs the topic {name}, which is absent"));
        } else if partitions > 1 && !current.queues.contains_key(name) {
            conflicts.push(format!(
                "queue {name} would use the topic {name}, which has several partitions; rename it"
            ));
        }
    }
    conflicts
}

/// Creating a queue also creates the one for its dead letters, with default settings. So that one must come first. With
/// `a -> b -> c`, `c` is in round 1, `b` in round 2, and `a` in round 3.
pub(super) fn in_rounds<'a>(objects: &'a Objects, current: &Current) -> Vec<NewQueue<'a>> {
    const UNVISITED: u32 = 0;
    const ON_PATH: u32 = u32::MAX;
    let mut new = Vec::with_capacity(objects.queues.len());
    let mut add = |name: &'a str, place, wanted| {
        if !current.queues.contains_key(name) {
            new.push(NewQueue { name, place, wanted, round: UNVISITED, closes_cycle: false });
        }
    };
    for (name, Listed { place, wanted }) in &objects.queues {
        let Some(wanted) = wanted.as_deref() else { continue };
        add(name, place, Some(wanted));
        let target = wanted.dead_letter_queue.as_str();
        if !target.is_empty() && !objects.queues.contains_key(target) {
            add(target, place, None);
        }
    }
    new.sort_unstable_by_key(|queue| (queue.name, queue.place));
    new.dedup_by_key(|queue| queue.name);
    for start in 0..new.len() {
        let mut path = Vec::new();
        let mut next = Some(start);
        while let Some(index) = next.filter(|index| new[*index].round == UNVISITED) {
            new[index].round = ON_PATH;
            path.push(index);
            let target = new[index].wanted.map_or("", |wanted| &wanted.dead_letter_queue);
            next = new.binary_search_by_key(&target, |queue| queue.name).ok();
        }
        let mut round = next.map_or(0, |end| new[end].round);
        if round == ON_PATH {
            new[*path.last().expect("the cycle is on the path")].closes_cycle = true;
            round = 0;
        }
        for index in path.into_iter().rev() {
            round += 1;
            new[index].round = round;
        }
    }
    new.sort_unstable_by_key(|queue| (queue.round, queue.name));
    new
}

fn create(queue: &NewQueue<'_>) -> Change {
    let mut change = Change::new("queue", queue.name, Action::Create, queue.place);
    let unlisted = || CreateQueueRequest { overflow: QueueOverflow::DropOldest.into(), ..Default::default() };
    let mut request =
        CreateQueueRequest { name: queue.name.to_owned(), ..queue.wanted.cloned().unwrap_or_else(unlisted) };
    for (key, value) in queue_settings(&request) {
        change.compare(key, None, value);
    }
    if queue.closes_cycle {
        change.steps.push(Step::AlterQueue(AlterQueueRequest {
            name: queue.name.to_owned(),
            dead_letter_queue: Some(std::mem::take(&mut request.dead_letter_queue)),
            ..Default::default()
        }));
    }
    change.steps.push(Step::CreateQueue { request, round: queue.round });
    change
}

fn alter(change: &mut Change, old: &CreateQueueRequest, new: &CreateQueueRequest) {
    for ((key, before), (_, after)) in queue_settings(old).into_iter().zip(queue_settings(new)) {
        let has = before.clone().unwrap_or_else(|| "none".to_owned());
        if change.compare(key, before, after) && FIXED.contains(&key) {
            change
                .refusals
                .push(format!("{key} of queue {} is {has}, and cannot change; use a new queue", old.name));
        }
    }
    if change.settings.is_empty() {
        return;
    }
    let dropping = |queue: &CreateQueueRequest, limit: Option<u64>| {
        limit.filter(|_| queue.overflow() == QueueOverflow::DropOldest)
    };
    let is_shorter = is_tighter(dropping(old, old.max_messages), dropping(new, new.max_messages))
        || is_tighter(dropping(old, old.max_bytes), dropping(new, new.max_bytes));
    change.warn_if(is_shorter, "a lower maximum length drops messages");
    // The limit may come from a policy, which the queue's own settings do not show.
    let is_limit_removed = has_length_limit(old) && !has_length_limit(new);
    let starts_dropping = !is_limit_removed
        && old.overflow() != QueueOverflow::DropOldest
        && new.overflow() == QueueOverflow::DropOldest;
    change.warn_if(
        starts_dropping && !is_shorter,
        "it may now drop its oldest messages, also for a policy's limit",
    );
    change.warn_if(is_tighter(old.message_ttl_ms, new.message_ttl_ms), "a shorter time to live drops messages");
    change.warn_if(is_tighter(old.delivery_limit, new.delivery_limit), "a lower delivery limit drops messages");
    let has_other_target = old.dead_letter_queue != new.dead_letter_queue;
    change.warn_if(
        has_other_target && new.dead_letter_queue.is_empty(),
        "its dead letters are deleted from now on",
    );
    let limits = [
        (QueueLimit::Deliveries, new.delivery_limit.is_none()),
        (QueueLimit::MessageTtl, new.message_ttl_ms.is_none()),
        (QueueLimit::Messages, new.max_messages.is_none()),
        (QueueLimit::Bytes, new.max_bytes.is_none()),
    ];
    change.steps.push(Step::AlterQueue(AlterQueueRequest {
        name: old.name.clone(),
        // An exchange for dead letters looks like no target here, and must stay.
        dead_letter_queue: has_other_target.then(|| new.dead_letter_queue.clone()),
        delivery_limit: new.delivery_limit,
        message_ttl_ms: new.message_ttl_ms,
        max_messages: new.max_messages,
        max_bytes: new.max_bytes,
        overflow: new.overflow,
        remove_limits: limits
            .into_iter()
            .filter(|(_, is_removed)| *is_removed)
            .map(|(limit, _)| limit.into())
            .collect(),
        virtual_host: String::new(),
    }));
}
