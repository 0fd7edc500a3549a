//! The `x-death` header of dead letters. It lists how often a message was removed from each queue, and for which
//! reason.

use highwater_amqp_wire::{Array, Fields, Table, Value, name_of_text};
use highwater_consumer_groups::share::Death;
use highwater_types::TimestampMs;

use crate::carbon_copies::visible_copy_keys;
use crate::message::PublishedMessage;

pub(crate) const X_DEATH: &str = "x-death";
/// Headers with the exchange, the queue and the reason of the first time that a message was removed from a queue.
pub(crate) const FIRST_DEATH: [&str; 3] =
    ["x-first-death-exchange", "x-first-death-queue", "x-first-death-reason"];
/// The same for the last time.
pub(crate) const LAST_DEATH: [&str; 3] = ["x-last-death-exchange", "x-last-death-queue", "x-last-death-reason"];
/// Field with the time to live that the message had.
const ORIGINAL_EXPIRATION: &str = "original-expiration";

/// Adds an entry to the header, or increments the count of the existing entry for this queue and reason. The newest
/// entry comes first.
pub(crate) fn add_death(message: &mut PublishedMessage, queue: &str, death: Death, now: TimestampMs) {
    let PublishedMessage { exchange, routing_key, content, unattended_deaths, .. } = message;
    let (exchange, queue, properties) = (name_of_text(exchange), name_of_text(queue), &mut content.properties);
    let headers = properties.headers.take().unwrap_or_default();
    let deaths = deaths(&headers);
    let is_same =
        |found: &Fields<'_>| has(*found, "queue", &queue) && has(*found, "reason", death.name().as_bytes());
    let known = deaths.iter().find(|found| is_same(found));
    let before = known.and_then(|found| found.get("count")?.as_integer());
    *unattended_deaths = match death {
        Death::Rejected => 0,
        _ => 1 + deaths.iter().take(*unattended_deaths).filter(|found| !is_same(found)).count(),
    };
    let copy_keys = visible_copy_keys(&headers);
    let keys: Vec<_> = std::iter::once(&*routing_key).chain(&copy_keys).map(|key| name_of_text(key)).collect();
    let keys: Array = keys.iter().map(|key| Value::LongString(key)).collect();
    // Remove the message's own time to live. Otherwise, the message would expire again immediately.
    let expiration = properties.expiration.take();
    let expiration = expiration.as_ref().map(|expiration| Value::LongString(&expiration.0));
    let expiration = expiration.or_else(|| known?.get(ORIGINAL_EXPIRATION));
    let entry: Table = [
        ("count", Value::I64(before.unwrap_or(0).saturating_add(1))),
        ("reason", Value::LongString(death.name().as_bytes())),
        ("queue", Value::LongString(&queue)),
        ("time", Value::Timestamp(u64::try_from(now.0 / 1000).unwrap_or_default())),
        ("exchange", Value::LongString(&exchange)),
        ("routing-keys", Value::Array(keys.items())),
    ]
    .into_iter()
    .chain(expiration.map(|expiration| (ORIGINAL_EXPIRATION, expiration)))
    .collect();
    let others = deaths.iter().filter(|found| !is_same(found)).copied();
    let entries: Array = std::iter::once(entry.fields()).chain(others).map(Value::Table).collect();
    let summary = [&exchange, &queue, death.name().as_bytes()].map(Value::LongString);
    let is_first = headers.get(FIRST_DEATH[0]).is_none();
    let first = FIRST_DEATH.into_iter().zip(summary).filter(|_| is_first);
    let last = LAST_DEATH.into_iter().zip(summary);
    let is_replaced =
        |name: &[u8]| name == X_DEATH.as_bytes() || LAST_DEATH.iter().any(|last| last.as_bytes() == name);
    let rest = headers.fields().filter(|(name, _)| !is_replaced(name));
    let entries = std::iter::once((X_DEATH, Value::Array(entries.items()))).chain(first).chain(last);
    let entries = entries.map(|(name, value)| (name.as_bytes(), value));
    properties.headers = Some(rest.chain(entries).collect());
}

/// Returns whether dead-lettering would send a message back to a queue that it has left since a client last published
/// or rejected it. Such a message would circulate forever. Like RabbitMQ 4, ignores the entries that a client has
/// published: programs retry a message by publishing it again with all its headers.
pub(crate) fn is_cycle(message: &PublishedMessage, queue: &str) -> bool {
    let Some(headers) = &message.content.properties.headers else { return false };
    // The header already lists the queue that the message is leaving, so an immediate return to that queue is a
    // cycle, too.
    deaths(headers)
        .into_iter()
        .take(message.unattended_deaths)
        .any(|found| has(found, "queue", &name_of_text(queue)))
}

fn deaths(headers: &Table) -> Vec<Fields<'_>> {
    let Some(Value::Array(entries)) = headers.get(X_DEATH) else { return Vec::new() };
    let table = |entry| match entry {
        Value::Table(fields) => Some(fields),
        _ => None,
    };
    entries.filter_map(table).collect()
}

fn has(entry: Fields<'_>, name: &str, expected: &[u8]) -> bool {
    matches!(entry.get(name), Some(Value::LongString(found) | Value::ByteString(found)) if found == expected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::read_record;

    #[test]
    fn deaths_are_counted_by_queue_and_reason_and_only_unattended_ones_show_cycles() {
        let mut message = read_record(highwater_proto::v1::Record::default(), "work");
        let die = |message: &mut PublishedMessage, queue: &str, death| {
            add_death(message, queue, death, TimestampMs(5000));
            let headers = message.content.properties.headers.clone().unwrap();
            let count = |found: &Fields<'_>| found.get("count").unwrap().as_integer().unwrap();
            (deaths(&headers).iter().map(count).collect::<Vec<_>>(), is_cycle(message, "work"))
        };
        assert_eq!(die(&mut message, "work", Death::Rejected), (vec![1], false));
        assert_eq!(die(&mut message, "wait", Death::Expired), (vec![1, 1], false));
        assert_eq!(die(&mut message, "work", Death::Expired), (vec![1, 1, 1], true));
        assert_eq!(die(&mut message, "wait", Death::Expired), (vec![2, 1, 1], true), "the rejection is older");
        // A client publishes the message again.
        message.unattended_deaths = 0;
        assert_eq!(die(&mut message, "wait", Death::Expired), (vec![3, 1, 1], false));
    }
}
