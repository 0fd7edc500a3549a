//! Writes what the cluster has as a file for `apply`: sorted, and without defaults or secrets.

use highwater_client::v1::ResourceKind;

use super::current::Current;
use super::objects::{Limits, RESOURCES, Rule, config_text, queue_settings, size_text};
use crate::commands::acl::operation_name;

pub(super) fn text(current: &Current) -> String {
    let mut text = String::new();
    let mut section = |kind: &str, name: &str, lines: String| {
        text += &format!("{}[{kind}.{}]\n{lines}", if text.is_empty() { "" } else { "\n" }, key(name));
    };
    for (name, topic) in &current.topics {
        let config = topic
            .own
            .iter()
            .map(|(name, text)| format!("config.{} = {}\n", key(name), value(&config_text(name, text))));
        let partitions = topic.partitions;
        // The file must still fit when the cluster has grown.
        let replicas = match current.has_few_nodes {
            true => String::new(),
            false => format!("replicas = {}\n", topic.replicas),
        };
        section("topics", name, format!("partitions = {partitions}\n{replicas}{}", config.collect::<String>()));
    }
    for (name, queue) in &current.queues {
        let set = queue_settings(&queue.own)
            .into_iter()
            .filter_map(|(key, text)| Some(format!("{key} = {}\n", value(&text?))));
        section("queues", name, set.collect());
    }
    for (name, user) in &current.users {
        let (denied, allowed): (Vec<&Rule>, Vec<&Rule>) = user.rules.keys().partition(|rule| rule.deny);
        let password =
            if user.has_password { "# Has a password: add password_file or password_env.\n" } else { "" };
        section(
            "users",
            name,
            format!("{password}{}{}{}", rules("allow", &allowed), rules("deny", &denied), quota(user.quota)),
        );
    }
    for (name, limits) in &current.client_ids {
        section("client_ids", name, quota(*limits));
    }
    text
}

/// Writes a line for each resource.
fn rules(key: &str, rules: &[&Rule]) -> String {
    let line = |same: &[&Rule]| {
        let Rule { resource, name, prefix, host, .. } = same[0];
        let kind = RESOURCES.iter().find(|(_, kind)| kind == resource).map_or("unknown", |(key, _)| key);
        let name = match (resource, prefix) {
            (ResourceKind::Cluster, _) => "true".to_owned(),
            (_, true) => quoted(&format!("{name}*")),
            (_, false) if name.len() > 1 && name.ends_with('*') => format!("{}, literal = true", quoted(name)),
            (_, false) => quoted(name),
        };
        let operations: Vec<String> =
            same.iter().map(|rule| quoted(&operation_name(&rule.for_user("")))).collect();
        let host = if host.is_empty() { String::new() } else { format!(", host = {}", quoted(host)) };
        format!("  {{ {kind} = {name}, to = [{}]{host} }},\n", operations.join(", "))
    };
    let lines: String = rules
        .chunk_by(|one, next| Rule { operation: next.operation, ..(*one).clone() } == **next)
        .map(line)
        .collect();
    if lines.is_empty() { lines } else { format!("{key} = [\n{lines}]\n") }
}

fn quota(Limits { produce, consume }: Limits) -> String {
    let set = [("produce", produce), ("consume", consume)].into_iter().filter(|(_, limit)| *limit > 0);
    set.map(|(key, limit)| format!("quota.{key} = {}\n", value(&size_text(limit)))).collect()
}

fn key(name: &str) -> String {
    let is_bare =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_bare { name.to_owned() } else { quoted(name) }
}

/// Leaves the quotes off a number that is read back as the same text.
fn value(text: &str) -> String {
    if text.parse::<i64>().is_ok_and(|number| number.to_string() == text) {
        text.to_owned()
    } else {
        quoted(text)
    }
}

/// Control characters are escaped, so that a name cannot act on a terminal.
fn quoted(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04X}", u32::from(c)),
        c => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
