//! Reads the files, and finds all problems that need no cluster. Only objects without a problem are returned.

use std::collections::btree_map::Entry;
use std::collections::{BTreeSet, HashSet};
use std::hash::Hash;
use std::path::Path;
use std::sync::Arc;
use std::{env, io};

use highwater_access::{AddressRange, plain_user};
use highwater_cli::args::{config, parse_bytes};
use highwater_client::v1::{AccessOperation, CreateQueueRequest, ResourceKind};
use highwater_types::limits::{
    ACCESS_NAME_BYTES_MAX, ACCESS_RULES_MAX, PARTITIONS_PER_CLUSTER_MAX, PARTITIONS_PER_TOPIC_MAX, QUOTAS_MAX,
    ROUTING_NAME_BYTES_MAX, USERS_MAX,
};
use highwater_types::text_file::{decode, text_of};
use highwater_types::time_text::parse_duration;
use highwater_types::topic_config::Setting;
use highwater_types::{ConfigOverrides, TopicName};

use super::document::{Document, Field};
use super::files::{Files, contents};
use super::objects::{
    Limits, Listed, Listing, OVERFLOWS, Objects, RESOURCES, Rule, Topic, User, default_overflow,
    has_routing_length, is_queue_name, may_take_dead_letters,
};
use super::pieces::{Piece, split};
use super::problems::{Place, Problem, Problems};
use crate::commands::acl::access_rule;

/// Each queue has a topic, so the partitions bound both.
const OBJECTS_MAX: usize = PARTITIONS_PER_CLUSTER_MAX as usize + USERS_MAX + QUOTAS_MAX;

/// Whether the files and variables with passwords are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Passwords {
    Read,
    /// Each is empty, for a caller who may not compare them.
    Skipped,
}

pub(super) fn all(files: &Files, passwords: Passwords) -> (Objects, Problems) {
    let whole = |path: &Path| Place { file: path.display().to_string().into(), line: 0 };
    let mut problems = Problems::default();
    for (path, error) in &files.unreadable {
        problems.add(&whole(path), format!("cannot be read: {error}"));
    }
    let mut objects = Objects::default();
    let mut totals = Totals::default();
    for file in &files.paths {
        let place = whole(file);
        let pieces = match contents(file).map(|bytes| decode(&bytes).map(|text| split(&text))) {
            Ok(Ok(pieces)) => pieces,
            Ok(Err(error)) => {
                problems.add(&Place { line: error.line, ..place }, "this is not UTF-8 text".to_owned());
                continue;
            }
            Err(error) => {
                problems.add(&place, format!("cannot be read: {error}"));
                continue;
            }
        };
        for piece in pieces {
            problems.extend(read_piece(file, piece, passwords, &mut objects, &mut totals));
            let excess = totals.excess(&objects);
            if excess.is_some() || problems.count() > OBJECTS_MAX {
                excess.into_iter().for_each(|message| problems.add(&place, message));
                return (Objects::default(), problems);
            }
        }
    }
    (objects, problems)
}

/// Sums over all objects that have been read.
#[derive(Default)]
struct Totals {
    partitions: u64,
    rules: usize,
}

impl Totals {
    /// Says what no cluster could have. The cluster would say so too, but only after a call for each object.
    fn excess(&self, objects: &Objects) -> Option<String> {
        if self.rules > ACCESS_RULES_MAX {
            return Some(format!(
                "the files list more than the {ACCESS_RULES_MAX} access rules that a cluster can have; each operation counts"
            ));
        }
        if self.partitions > PARTITIONS_PER_CLUSTER_MAX.into() {
            return Some(format!(
                "the topics have more than the {PARTITIONS_PER_CLUSTER_MAX} partitions that a cluster can have"
            ));
        }
        let listed =
            objects.topics.len() + objects.queues.len() + objects.users.len() + objects.client_ids.len();
        (listed > OBJECTS_MAX)
            .then(|| format!("the files list more than the {OBJECTS_MAX} objects that a cluster can have"))
    }
}

fn read_piece(
    path: &Path,
    piece: Piece,
    passwords: Passwords,
    objects: &mut Objects,
    totals: &mut Totals,
) -> Vec<Problem> {
    let document = Document::new(path.display().to_string().into(), piece.text.as_bytes(), piece.lines);
    if let Some(parsed) = document.parse(&piece.text) {
        let [cluster, topics, queues, users, client_ids] =
            document.root(&parsed).keys(["cluster", "topics", "queues", "users", "client_ids"]);
        objects.clusters.extend(cluster.and_then(|field| Some((field.place(), field.text()?))));
        let topics = list(entries(topics), &mut objects.topics, topic);
        totals.partitions += topics.iter().map(|topic| u64::from(topic.partitions.unwrap_or(1))).sum::<u64>();
        list(entries(queues), &mut objects.queues, queue);
        let users = entries(users).map(|field| field.with_key(plain_user(field.key)));
        let users =
            list(users, &mut objects.users, |field| user(field, path.parent().unwrap_or(path), passwords));
        totals.rules += users.iter().map(|user| user.rules.len()).sum::<usize>();
        list(entries(client_ids), &mut objects.client_ids, client_id);
    }
    document.into_problems()
}

fn entries(section: Option<Field<'_>>) -> impl Iterator<Item = Field<'_>> {
    section.into_iter().flat_map(Field::entries)
}

/// Returns the wanted objects that it has added. Equal ones share their memory.
fn list<'a, T: Eq + Hash>(
    fields: impl Iterator<Item = Field<'a>>,
    all: &mut Listing<T>,
    read: impl Fn(Field<'_>) -> T,
) -> Vec<Arc<T>> {
    let mut added = Vec::new();
    let mut distinct: HashSet<Arc<T>> = HashSet::new();
    for field in fields {
        let problems = field.document.problem_count();
        let object = read(field);
        let entries = if field.is_table() { field.entries() } else { Vec::new() };
        let is_absent = entries.iter().any(|entry| entry.key == "absent" && entry.switch() == Some(true));
        if is_absent && entries.len() > 1 {
            field.reject::<()>(format!("{} is absent, so it cannot have other keys", field.key));
        }
        match all.entry(field.key.into()) {
            Entry::Occupied(first) => {
                _ = field.reject::<()>(format!("{} is also in {}", field.key, first.get().place))
            }
            Entry::Vacant(free) if field.document.problem_count() == problems => {
                let object = distinct.get(&object).cloned().unwrap_or_else(|| Arc::new(object));
                distinct.insert(Arc::clone(&object));
                let wanted = (!is_absent).then_some(object);
                added.extend(wanted.clone());
                free.insert(Listed { place: field.place(), wanted });
            }
            Entry::Vacant(_) => {}
        }
    }
    added
}

fn topic(field: Field<'_>) -> Topic {
    match TopicName::new(field.key) {
        Ok(name) if name.is_internal() => {
            _ = field.reject::<()>(format!("{name} is a topic of the cluster itself"))
        }
        Ok(_) => {}
        Err(error) => _ = field.reject::<()>(error),
    }
    let [partitions, replicas, settings, _] = field.keys(["partitions", "replicas", "config", "absent"]);
    let mut config = ConfigOverrides::new();
    settings.into_iter().for_each(|settings| read_config(settings, "", &mut config));
    Topic {
        partitions: partitions.and_then(|field| number(field, 1, PARTITIONS_PER_TOPIC_MAX)),
        replicas: replicas.and_then(|field| number(field, 1, u16::MAX.into())),
        config: config.into_iter().collect(),
    }
}

/// TOML reads a name without quotes, such as `retention.ms`, as nested tables.
fn read_config(table: Field<'_>, prefix: &str, all: &mut ConfigOverrides) {
    for field in table.entries() {
        let name = format!("{prefix}{}", field.key);
        if field.is_table() {
            read_config(field, &format!("{name}."), all);
            continue;
        }
        let value = field.text().and_then(|text| {
            let text = config::plain_value(&name, &text).map_or_else(|error| field.reject(error), Some)?;
            Setting::find(&name)
                .and_then(|setting| setting.canonical(&text))
                .map_or_else(|error| field.reject(error), Some)
        });
        if value.is_some_and(|value| all.insert(name.clone(), value).is_some()) {
            field.reject::<()>(format!("{name} is set twice"));
        }
    }
}

fn queue(field: Field<'_>) -> CreateQueueRequest {
    let [target, delivery_limit, ttl, messages, bytes, overflow, priority, order_by, expires, _] =
        field.keys([
            "dead_letter_queue",
            "delivery_limit",
            "message_ttl",
            "max_messages",
            "max_bytes",
            "overflow",
            "max_priority",
            "order_by",
            "expires",
            "absent",
        ]);
    let names = format!("1 to {ROUTING_NAME_BYTES_MAX} bytes that do not start with amq.");
    if !is_queue_name(field.key) {
        field.reject::<()>(format!("the name of a queue has {names}"));
    }
    if let (Some(_), Some(order_by)) = (priority, order_by) {
        order_by.reject::<()>("a queue cannot have both max_priority and order_by");
    }
    let target = target.and_then(|target| {
        target.parse(&format!("another queue's name of {names}"), |name| {
            may_take_dead_letters(name, field.key).then(|| name.to_owned())
        })
    });
    let overflow = overflow.and_then(|field| {
        let named = |text: &str| OVERFLOWS.into_iter().find(|(name, _)| *name == text);
        field.parse("drop-oldest, reject-new or dead-letter-new", named)
    });
    let order_by = order_by.and_then(|field| {
        let is_source =
            |text: &str| text == "routing-key" || text.strip_prefix("header:").is_some_and(has_routing_length);
        field.parse("routing-key or header:NAME", |text| is_source(text).then(|| text.to_owned()))
    });
    let mut queue = CreateQueueRequest {
        name: String::new(),
        dead_letter_queue: target.unwrap_or_default(),
        delivery_limit: delivery_limit.and_then(|field| number(field, 0, u32::MAX)),
        message_ttl_ms: ttl.and_then(|field| milliseconds(field, 0)),
        max_messages: messages.and_then(|field| number(field, 0, u64::MAX)),
        max_bytes: bytes.and_then(size),
        overflow: 0,
        max_priority: priority.and_then(|field| number(field, 1, u8::MAX.into())),
        order_by: order_by.unwrap_or_default(),
        expires_ms: expires.and_then(|field| milliseconds(field, 1)),
        virtual_host: String::new(),
    };
    queue.set_overflow(overflow.map_or(default_overflow(&queue), |(_, overflow)| overflow));
    queue
}

/// `directory` is that of the file.
fn user(field: Field<'_>, directory: &Path, passwords: Passwords) -> User {
    check_access_name(field, field.key);
    let [file, variable, allow, deny, quota, _] =
        field.keys(["password_file", "password_env", "allow", "deny", "quota", "absent"]);
    let password = match (file, variable) {
        (None, None) => None,
        (Some(source), _) | (_, Some(source)) if field.key == "*" => {
            source.reject("* stands for all users, and has no password")
        }
        (Some(_), Some(variable)) => variable.reject("give either password_file or password_env"),
        _ if passwords == Passwords::Skipped => Some(String::new()),
        (Some(file), None) => password(file, |name| text_of(contents(&directory.join(name)))),
        (None, Some(variable)) => password(variable, |name| env::var(name).map_err(io::Error::other)),
    };
    let lists = [(allow, false), (deny, true)].into_iter().filter_map(|(list, deny)| Some((list?, deny)));
    let rules =
        lists.flat_map(|(list, deny)| list.elements().into_iter().flat_map(move |field| rules(field, deny)));
    let rules = rules.collect::<BTreeSet<_>>().into_iter().collect();
    User { password, rules, quota: quota.map(limits).unwrap_or_default() }
}

fn password(source: Field<'_>, read: impl FnOnce(&str) -> io::Result<String>) -> Option<String> {
    let name = source.text()?;
    match read(&name).as_deref().map(|text| text.trim_end_matches(['\r', '\n'])) {
        Ok("") => source.reject(format!("the password in {name} is empty")),
        Ok(password) => Some(password.to_owned()),
        Err(error) => source.reject(format!("cannot read the password from {name}: {error}")),
    }
}

/// Returns a rule for each operation.
fn rules(field: Field<'_>, deny: bool) -> Vec<Rule> {
    let [to, host, literal, resources @ ..] =
        field.keys(["to", "host", "literal", "topic", "group", "transactional_id", "subject", "cluster"]);
    let named: Vec<_> =
        resources.into_iter().zip(RESOURCES).filter_map(|(field, (_, kind))| Some((field?, kind))).collect();
    let (&[(resource, kind)], Some(to)) = (&named[..], to) else {
        let example = "{ topic = \"orders\", to = [\"read\"] }";
        return field
            .reject(format!("a rule has one resource and its operations, as in {example}"))
            .unwrap_or_default();
    };
    let name = match kind {
        ResourceKind::Cluster => resource.parse("true", |text| (text == "true").then(|| "*".to_owned())),
        _ => resource.text().inspect(|name| {
            check_access_name(resource, name.strip_suffix('*').filter(|rest| !rest.is_empty()).unwrap_or(name))
        }),
    };
    let host = host.and_then(|field| {
        field.parse("an IP address, or a range such as 10.1.0.0/16", |text| text.parse::<AddressRange>().ok())
    });
    let (name, is_literal) = (name.unwrap_or_default(), literal.and_then(Field::switch) == Some(true));
    let operations = to.elements();
    if operations.is_empty() {
        to.reject::<()>("a rule needs at least one operation");
    }
    let operations = operations.into_iter().filter_map(|field| {
        field.parse(
            "all, read, write, create, delete, alter, describe, describe-configs or alter-configs",
            |text| {
                let name = format!("ACCESS_OPERATION_{}", text.to_uppercase().replace('-', "_"));
                AccessOperation::from_str_name(&name)
                    .filter(|operation| *operation != AccessOperation::Unspecified)
            },
        )
    });
    let rule = |operation| {
        let rule = Rule::of(&access_rule("", operation, kind, &name));
        let rule = if is_literal { Rule { name: name.clone(), prefix: false, ..rule } } else { rule };
        Rule { deny, host: host.map(|host| host.to_string()).unwrap_or_default(), ..rule }
    };
    operations.map(rule).collect()
}

fn client_id(field: Field<'_>) -> Limits {
    check_access_name(field, field.key);
    let [quota, _] = field.keys(["quota", "absent"]);
    quota.map(limits).unwrap_or_default()
}

fn limits(field: Field<'_>) -> Limits {
    let [produce, consume] = field.keys(["produce", "consume"]).map(|limit| limit.and_then(size).unwrap_or(0));
    Limits { produce, consume }
}

fn check_access_name(field: Field<'_>, name: &str) {
    if !(1..=ACCESS_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        field.reject::<()>(format!("a name has 1 to {ACCESS_NAME_BYTES_MAX} bytes, and no control characters"));
    }
}

fn number<T: std::str::FromStr + PartialOrd + std::fmt::Display>(
    field: Field<'_>,
    min: T,
    max: T,
) -> Option<T> {
    let takes = format!("a number from {min} to {max}");
    field.parse(&takes, |text| text.parse().ok().filter(|number| (min..=max).contains(number)))
}

fn size(field: Field<'_>) -> Option<u64> {
    field.parse("a size such as \"10MiB\"", parse_bytes)
}

fn milliseconds(field: Field<'_>, min: u64) -> Option<u64> {
    let takes = if min > 0 {
        "a time above 0 with its unit, such as \"1h\""
    } else {
        "a time with its unit, such as \"1h\""
    };
    field
        .parse(takes, |text| u64::try_from(parse_duration(text).ok()?.as_millis()).ok().filter(|ms| *ms >= min))
}
