//! Plans the changes of queues, and decides which of them can delete messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_client::v1::{AlterQueueRequest, CreateQueueRequest, QueueLimit, QueueOverflow};

use super::{Plan, Scope, is_tighter};
use crate::commands::apply::change::{Action, Change, Step};
use crate::commands::apply::current::Current;
use crate::commands::apply::document::Place;
use crate::commands::apply::objects::{Listed, Objects, has_length_limit, queue_settings};

/// The settings that a queue keeps for life.
const FIXED: [&str; 3] = ["max_priority", "order_by", "expires"];

pub(super) fn plan(objects: &Objects, current: &Current, scope: Scope, plan: &mut Plan) {
    let implied = missing_targets(objects, current);
    let mut new: BTreeMap<_, _> =
        implied.iter().map(|(place, target)| (target.name.as_str(), (*place, target))).collect();
    let unlisted = current.queues.values().filter(|queue| !objects.queues.contains_key(&queue.own.name));
    let targets_of_unlisted: BTreeSet<_> = unlisted.map(|queue| &queue.own.dead_letter_queue).collect();
    for (name, Listed { place, wanted }) in &objects.queues {
        let mut change = Change::new("queue", name, Action::Alter, place);
        wanted.iter().for_each(|wanted| check_neighbours(wanted, place, objects, current, plan));
        match (current.queues.get(name), wanted) {
            (None, None) => continue,
            (None, Some(wanted)) => {
                new.insert(name.as_str(), (place, wanted));
                continue;
            }
            (Some(_), _) if scope == Scope::Missing => continue,
            (Some(_), None) => {
                (change.action, change.steps) = (Action::Delete, vec![Step::DeleteQueue]);
                change.dangers.push("its messages are deleted");
                change.warn_if(
                    targets_of_unlisted.contains(name),
                    "an unlisted queue loses its dead letters from now on",
                );
            }
            (Some(queue), Some(_)) if queue.is_stream => {
                plan.refuse(place, format!("{name} is a stream; keep it in RabbitMQ's definitions"));
            }
            (Some(queue), Some(wanted)) => alter(&mut change, &queue.own, wanted, plan),
        }
        plan.add(change);
    }
    create_in_rounds(new, plan);
}

/// Returns the unlisted queues for dead letters that do not exist. Without them, failed messages are deleted.
fn missing_targets<'a>(objects: &'a Objects, current: &Current) -> Vec<(&'a Place, Arc<CreateQueueRequest>)> {
    let is_missing = |name: &String| {
        !name.is_empty() && !objects.queues.contains_key(name) && !current.queues.contains_key(name)
    };
    let target = |Listed { place, wanted }: &'a Listed<Arc<CreateQueueRequest>>| {
        let name = Some(&wanted.as_ref()?.dead_letter_queue).filter(|name| is_missing(name))?.clone();
        Some((
            place,
            Arc::new(CreateQueueRequest {
                name,
                overflow: QueueOverflow::DropOldest.into(),
                ..Default::default()
            }),
        ))
    };
    objects.queues.values().filter_map(target).collect()
}

/// Refuses what the cluster would refuse only once other objects have been changed.
fn check_neighbours(
    wanted: &CreateQueueRequest,
    place: &Place,
    objects: &Objects,
    current: &Current,
    plan: &mut Plan,
) {
    let target = &wanted.dead_letter_queue;
    if objects.queues.get(target).is_some_and(|listed| listed.wanted.is_none()) {
        plan.refuse(place, format!("its dead letters go to {target}, which is absent"));
    }
    for name in [&wanted.name, target] {
        let listed = objects.topics.get(name).map(|listed| listed.wanted.as_ref());
        let existing = current.topics.get(name).map_or(1, |topic| topic.partitions.len());
        let partitions = listed
            .flatten()
            .and_then(|topic| topic.partitions)
            .map_or(existing, |count| existing.max(count as usize));
        if listed.is_some_and(|topic| topic.is_none()) {
            plan.refuse(place, format!("queue {name} needs the topic {name}, which is absent"));
        } else if partitions > 1 && !current.queues.contains_key(name) {
            plan.refuse(
                place,
                format!("queue {name} would use the topic {name}, which has several partitions; rename it"),
            );
        }
    }
}

/// Creating a queue also creates the one for its dead letters, with default settings. So that one must come first.
fn create_in_rounds(mut new: BTreeMap<&str, (&Place, &Arc<CreateQueueRequest>)>, plan: &mut Plan) {
    for round in 0.. {
        let Some(first) = new.keys().next().copied() else { return };
        let is_ready = |wanted: &CreateQueueRequest| !new.contains_key(wanted.dead_letter_queue.as_str());
        let ready: Vec<&str> =
            new.iter().filter(|(_, (_, wanted))| is_ready(wanted)).map(|(name, _)| *name).collect();
        // In a cycle, one queue gets its target afterwards.
        let is_cycle = ready.is_empty();
        for name in if is_cycle { vec![first] } else { ready } {
            let (place, wanted) = new.remove(name).expect("it was among them");
            let mut change = Change::new("queue", name, Action::Create, place);
            for (key, value) in queue_settings(wanted) {
                change.compare(key, None, value);
            }
            let mut request = Arc::clone(wanted);
            if is_cycle {
                let dead_letter_queue =
                    Some(std::mem::take(&mut Arc::make_mut(&mut request).dead_letter_queue));
                change.steps.push(Step::AlterQueue(Box::new(AlterQueueRequest {
                    name: name.to_owned(),
                    dead_letter_queue,
                    ..Default::default()
                })));
            }
            change.steps.push(Step::CreateQueue { request, round });
            plan.add(change);
        }
    }
}

fn alter(change: &mut Change, old: &CreateQueueRequest, new: &CreateQueueRequest, plan: &mut Plan) {
    for ((key, before), (_, after)) in queue_settings(old).into_iter().zip(queue_settings(new)) {
        let has = before.clone().unwrap_or_else(|| "none".to_owned());
        if change.compare(key, before, after) && FIXED.contains(&key) {
            plan.refuse(
                &change.place,
                format!("{key} of queue {} is {has}, and cannot change; use a new queue", old.name),
            );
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
    change.steps.push(Step::AlterQueue(Box::new(AlterQueueRequest {
        name: new.name.clone(),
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
    })));
}
