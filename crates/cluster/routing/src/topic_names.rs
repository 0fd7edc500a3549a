//! Derives the name of a queue's topic from the queue's name, which can contain characters that are invalid in a topic
//! name.

use std::fmt::Write as _;

use highwater_types::{TopicId, TopicName};

use crate::host::HostName;

/// [`DERIVED_PREFIX`] as a collision key. Collision keys contain `_` instead of `.`.
const DERIVED_PREFIX_KEY: &str = "_queue_";
/// Prefix of topic names that differ from the queue's name.
const DERIVED_PREFIX: &str = "_queue.";
/// What [`HostName::topic_prefix`] adds to it for the host `/`.
const DEFAULT_HOST_PART: &str = "-v-2f.";

/// Returns the candidate names for a queue's topic, in order of preference. The topic gets the first name that does not
/// collide with another topic.
///
/// | queue | topic | |
/// | --- | --- | --- |
/// | `orders` | `orders` | the same name, if it is valid |
/// | `jobs@eu.low` | `_queue.jobs-40eu.low` | other characters as hexadecimal bytes |
/// | a name that is too long for this | `_queue.--9f0c…` | the topic's id, which is unique |
///
/// Two queues never get the same topic name. If a queue's own name looks like a derived name, it is not used as the
/// topic's name.
pub fn topic_names_of_queue(queue: &str, topic: TopicId) -> impl Iterator<Item = TopicName> {
    let same = TopicName::new(queue).ok();
    let same = same.filter(|name| !name.is_internal() && !is_derived_topic_name(name));
    let escaped = TopicName::new(&escaped(DERIVED_PREFIX, queue)).ok();
    let unique = TopicName::new(&format!("{DERIVED_PREFIX}--{topic}")).ok();
    same.into_iter().chain(escaped).chain(unique)
}

/// Like [`topic_names_of_queue`], for a queue that never adopts a topic: `jobs` in the host `shop` gets
/// `_queue.-vshop.jobs`. Escaping never produces `-v`, so no other queue can ask for such a name.
pub fn topic_names_in_host(
    host: &HostName,
    queue: &str,
    topic: TopicId,
) -> impl Iterator<Item = TopicName> + use<> {
    let prefix = host.topic_prefix();
    let names = [escaped(&prefix, queue), format!("{prefix}--{topic}"), format!("{DERIVED_PREFIX}--{topic}")];
    names.into_iter().filter_map(|name| TopicName::new(&name).ok())
}

/// Returns the queue of the host `/` from whose name that of a topic is derived.
pub fn queue_of_topic_name(topic: &str) -> Option<String> {
    let derived = topic.strip_prefix(DERIVED_PREFIX)?;
    let mut parts = derived.strip_prefix(DEFAULT_HOST_PART).unwrap_or(derived).split('-');
    let mut queue = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, plain) = part.split_at_checked(2)?;
        queue.push(u8::from_str_radix(digits, 16).ok()?);
        queue.extend(plain.as_bytes());
    }
    String::from_utf8(queue).ok()
}

/// Returns whether a topic's name has an id in place of its queue's name, so that only the metadata leads back to the queue.
pub fn hides_queue_name(topic: &str) -> bool {
    topic.strip_prefix(DERIVED_PREFIX).is_some_and(|derived| derived.contains("--"))
}

/// Returns whether a name has the form that is derived from the name of a queue.
pub fn is_derived_topic_name(name: &TopicName) -> bool {
    name.collision_key().starts_with(DERIVED_PREFIX_KEY)
}

impl HostName {
    /// Returns the prefix of the names in [`topic_names_in_host`]. The host's dots are escaped, so that the prefix covers
    /// no other host.
    pub fn topic_prefix(&self) -> String {
        format!("{DERIVED_PREFIX}{}.", escaped("-v", self.as_str()).replace('.', "-2e"))
    }
}

/// Replaces all bytes except ASCII letters, digits and dots with `-` and two hexadecimal digits. Different names stay
/// different, even if `.` and `_` are treated as the same character.
fn escaped(prefix: &str, queue: &str) -> String {
    let mut name = prefix.to_owned();
    for byte in queue.bytes() {
        match byte {
            b'.' => name.push('.'),
            byte if byte.is_ascii_alphanumeric() => name.push(char::from(byte)),
            byte => write!(name, "-{byte:02x}").expect("a string takes everything"),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const TOPIC: TopicId = TopicId(uuid::Uuid::from_u128(7));

    fn names(queue: &str) -> Vec<String> {
        topic_names_of_queue(queue, TOPIC).map(|name| name.to_string()).collect()
    }

    #[test]
    fn a_topic_has_the_name_of_its_queue_if_possible() {
        let unique = "_queue.--00000000-0000-0000-0000-000000000007";
        assert_eq!(names("task_queue"), ["task_queue", "_queue.task-5fqueue", unique]);
        assert_eq!(names("celery@host.celery.pidbox"), ["_queue.celery-40host.celery.pidbox", unique]);
        assert_eq!(names("Aufträge 1"), ["_queue.Auftr-c3-a4ge-201", unique]);
        assert_eq!(names("__groups"), ["_queue.-5f-5fgroups", unique], "the cluster's own topic");
        assert_eq!(names(&"@".repeat(100)), [unique]);
    }

    #[test]
    fn a_derived_name_leads_back_to_its_queue_only_in_the_default_host() {
        let queue_in = |host: &str| {
            topic_names_in_host(&host.into(), "ä/b-c", TOPIC)
                .map(|name| queue_of_topic_name(name.as_str()))
                .next()
        };
        assert_eq!((queue_in("/"), queue_in("shop")), (Some(Some("ä/b-c".to_owned())), Some(None)));
        let queues: Vec<_> = names("a_b").iter().map(|name| queue_of_topic_name(name)).collect();
        assert_eq!(queues, [None, Some("a_b".to_owned()), None]);
    }

    #[test]
    fn two_queues_never_have_the_same_topic() {
        let mut queues =
            vec!["a.b", "a_b", "a-b", "a b", "a-2eb", "a-5fb", "a-20b", "_queue.a", "_queue_a", ".", ".."];
        let derived: Vec<String> = queues.iter().flat_map(|queue| names(queue)).collect();
        queues.extend(derived.iter().map(String::as_str).filter(|name| !name.contains("--")));
        queues.sort_unstable();
        queues.dedup();
        let mut keys = BTreeSet::new();
        for queue in queues {
            let escaped = TopicName::new(&escaped(DERIVED_PREFIX, queue)).expect("short");
            assert!(
                keys.insert(escaped.collision_key().into_owned()),
                "{queue} has the topic of another queue"
            );
            let same = topic_names_of_queue(queue, TOPIC).next().expect("a name");
            assert!(same.as_str() == queue || same == escaped, "{queue} has the topic {same}");
        }
    }
}
