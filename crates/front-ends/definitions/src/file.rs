//! Reads a whole definitions file, and finds the problems that do not depend on the cluster.

use std::collections::{BTreeMap, BTreeSet};

use highwater_access::{ADMIN, GUEST, IMPORTED_ADMIN};
use highwater_routing::{Destination, HostName, Routing};
use serde_json::{Map, Value, json};

use crate::key::{Key, Kind};
use crate::object::Object;
use crate::plan::{Outcome, Plan, Step};
use crate::report::Report;
use crate::text::parse;

/// RabbitMQ's import leaves out the queues and exchanges with this prefix.
const RESERVED_PREFIX: &str = "amq.";
/// Prefix of the exchanges for RabbitMQ's own log, traces and events.
const EVENTS_PREFIX: &str = "amq.rabbitmq.";
const DANGLING_ADVICE: &str = " (`rabbitmqctl export_definitions` writes such bindings for exclusive queues: export with \
    GET /api/definitions, or use `highwater rabbitmq import --skip-dangling-bindings`)";

/// The usable objects of a file, and a report on the others.
#[derive(Default)]
pub struct DefinitionsFile {
    /// In the order in which they can be created.
    pub objects: Vec<Object>,
    /// Has no counts before [`DefinitionsFile::plan`].
    pub report: Report,
    options: ImportOptions,
    /// Objects that are reported already. What refers to them is no further problem.
    left_out: BTreeSet<Key>,
}

/// How to import a file.
#[derive(Debug, Clone, Default)]
pub struct ImportOptions {
    /// The existing host that gets the contents of a single host's file.
    pub host: Option<HostName>,
    /// Whether to stop after the checks.
    pub is_dry_run: bool,
    /// Whether to leave out what is not supported, instead of refusing the file.
    pub skips_unsupported: bool,
    /// The same for bindings whose queue or exchange does not exist.
    pub skips_dangling_bindings: bool,
}

impl DefinitionsFile {
    /// Reads a file. Everything that is wrong with it is in the report.
    pub fn read(bytes: &[u8], options: &ImportOptions) -> Self {
        let mut file = Self { options: options.clone(), ..Self::default() };
        match parse(bytes) {
            Ok(Value::Object(sections)) => file.read_sections(sections),
            Ok(_) => file.report.problems.add("the file must be a JSON object with lists such as 'queues'"),
            Err(problems) => file.report.problems = problems,
        }
        file
    }

    /// Tries all objects on a plan. Returns a step for each one that it accepts.
    pub fn plan(mut self, plan: &mut Plan) -> (Vec<Step>, Report) {
        let (mut steps, mut advice) = (Vec::new(), DANGLING_ADVICE);
        for object in self.objects {
            let key = object.key();
            let lacking = needed_by(&object).into_iter().find(|needed| self.left_out.contains(needed));
            let missing_ends = plan.missing_ends(&object);
            match (plan.add(object), lacking) {
                (Ok(step), _) => {
                    let count = self.report.counts.entry(key.kind).or_default();
                    match &step.outcome {
                        Outcome::Created => count.created += 1,
                        Outcome::Changed => count.changed += 1,
                        Outcome::Unchanged => count.unchanged += 1,
                        Outcome::Conflicting(difference) | Outcome::Equivalent(difference) => {
                            count.unchanged += 1;
                            self.report.note(&format!("{key} exists and stays as it is: {difference}"));
                        }
                    }
                    steps.push(step);
                }
                (Err(_), Some(lacking)) => self.report.skip(&format!("{key}: it needs {lacking}")),
                (Err(_), None) if !missing_ends.is_empty() => {
                    for end in missing_ends {
                        let cause = format!("{key}: there is no {end}");
                        match self.options.skips_dangling_bindings {
                            true => self.report.skip(&cause),
                            false => self.report.problems.add(&(cause + std::mem::take(&mut advice))),
                        }
                    }
                }
                // RabbitMQ creates this user by itself, so a file need not have it.
                (Err(_), None)
                    if matches!(key.kind, Kind::Permission | Kind::TopicPermission)
                        && key.name == GUEST
                        && !plan.has_user(GUEST) =>
                {
                    self.report.note(&format!("{key} is left out, because there is no such user by default"));
                }
                (Err(problems), None) => {
                    problems
                        .0
                        .iter()
                        .for_each(|problem| self.report.problems.add(&format!("{key}: {}", problem.message)));
                    self.left_out.insert(key);
                }
            }
        }
        (steps, self.report)
    }

    fn read_sections(&mut self, sections: Map<String, Value>) {
        if let Err(problem) = check_scope(&sections, self.options.host.is_some()) {
            return self.report.problems.add(problem);
        }
        if self.options.host.is_none() {
            self.check_admin(&sections);
        } else if let Some(metadata) = sections.get("metadata").filter(|metadata| metadata.is_object()) {
            let name = self.options.host.as_ref().map(HostName::as_str);
            self.read_entry(Kind::Host, "metadata", &json!({ "name": name, "metadata": metadata }));
        }
        for (section, entries) in sections {
            match (kind_of(&section), entries) {
                (_, Value::Array(entries)) if entries.is_empty() => {}
                (Some(kind), Value::Array(entries))
                    if self.options.host.is_none() || kind.is_in_host_file() =>
                {
                    self.read_section(kind, entries)
                }
                (Some(_), Value::Array(_)) => {
                    self.report.note(&format!("'{section}' is ignored in an import into one vhost"))
                }
                (None, Value::Array(_)) => {
                    self.report.note(&format!("'{section}' is ignored, because RabbitMQ has no such list"))
                }
                (None, _) | (_, Value::Null) => {}
                (Some(_), _) => self.report.problems.add(&format!("'{section}' must be a list")),
            }
        }
        self.put_in_order();
    }

    fn read_section(&mut self, kind: Kind, entries: Vec<Value>) {
        for (index, mut entry) in entries.into_iter().enumerate() {
            if let (Some(host), Some(fields)) = (&self.options.host, entry.as_object_mut()) {
                fields.insert("vhost".to_owned(), host.as_str().into());
            }
            let place = format!("entry {} of '{}'", index + 1, kind.section());
            if kind.component().is_none() {
                self.read_entry(kind, &place, &entry);
            } else if let Some(component) = entry["component"].as_str() {
                let [name, host] = ["name", "vhost"].map(|field| entry[field].as_str().unwrap_or_default());
                match Kind::ALL.into_iter().find(|kind| kind.component() == Some(component)) {
                    Some(kind) => self.read_entry(kind, &place, &entry),
                    None => {
                        self.unsupported(&format!("{component} '{name}' in vhost '{host}' is not supported"))
                    }
                }
            } else {
                self.report.problems.add(&format!("{place}: 'component' is missing"));
            }
        }
    }

    fn read_entry(&mut self, kind: Kind, place: &str, entry: &Value) {
        let (object, problems) = Object::read_supported(kind, entry);
        let key = object.as_ref().map(Object::key).or_else(|| key_of(kind, entry));
        for problem in problems.0 {
            let named = key.as_ref().map_or_else(|| place.to_owned(), |key| format!("{key} ({place})"));
            let part = if object.is_some() { "a key of " } else { "" };
            let message = format!("{part}{named}: {}", problem.message);
            if problem.is_unsupported { self.unsupported(&message) } else { self.report.problems.add(&message) }
        }
        match object {
            Some(object) if self.is_wanted(&object, entry) => self.objects.push(object),
            _ => self.left_out.extend(key),
        }
    }

    /// Sorts out the objects that a broker makes by itself, and notes what could surprise the user.
    fn is_wanted(&mut self, object: &Object, entry: &Value) -> bool {
        let key = object.key();
        match object {
            Object::Exchange(..) | Object::Queue(_) if key.name.starts_with(RESERVED_PREFIX) => {
                self.report.note(&format!("{key} is left out, as in RabbitMQ: its name is reserved"));
                return false;
            }
            Object::Exchange(..) => return !key.name.is_empty(),
            Object::Binding(_, binding) if key.name.is_empty() => {
                return binding.destination != Destination::Queue(binding.routing_key.clone());
            }
            Object::Binding(..) if key.name.starts_with(EVENTS_PREFIX) => {
                self.unsupported(&format!("{key}: RabbitMQ's exchanges for its own events are not supported"));
                return false;
            }
            Object::Queue(queue)
                if !queue.arguments.contains_key("x-queue-type")
                    && (entry["type"] == "quorum" || entry["type"] == "stream") =>
            {
                self.report.note(&format!(
                    "{key}: 'type' is ignored, as in RabbitMQ; the argument x-queue-type sets it"
                ));
            }
            Object::User(_) if key.name == GUEST => self.report.note(&format!(
                "{key} can log in only from a node's own machine, unless amqp.remote.guest.enable is true"
            )),
            _ => {}
        }
        true
    }

    fn unsupported(&mut self, message: &str) {
        match self.options.skips_unsupported {
            true => self.report.skip(message),
            false => self
                .report
                .problems
                .add(&format!("{message} (`highwater rabbitmq import --skip-unsupported` leaves it out)")),
        }
    }

    fn check_admin(&mut self, sections: &Map<String, Value>) {
        let has_user = |name: &str| entries(sections, Kind::User).any(|user| user["name"] == name);
        if has_user(ADMIN) && has_user(IMPORTED_ADMIN) {
            self.report.problems.add(&format!(
                "user '{ADMIN}' would become '{IMPORTED_ADMIN}', which the file has too; rename one of them"
            ));
        }
        if has_user(ADMIN) {
            self.report.note(&format!(
                "user '{ADMIN}' keeps its login, but gets no rights to the cluster; access rules, quotas and logs \
                 call it '{IMPORTED_ADMIN}'"
            ));
        }
    }

    /// Of two entries for one object, RabbitMQ keeps the last, except for those that cannot be changed. Dropping the
    /// other one here keeps a repeated import from applying it for a moment.
    fn put_in_order(&mut self) {
        let (mut replaceable, mut declared) = (BTreeMap::new(), Vec::new());
        for object in std::mem::take(&mut self.objects) {
            let key = object.key();
            if key.kind >= Kind::Exchange {
                declared.push(object);
            } else if replaceable.insert(key.clone(), object).is_some() {
                self.report.note(&format!("{key} is in the file more than once; the last entry applies"));
            }
        }
        declared.sort_by_cached_key(|object| object.key().kind);
        self.objects = replaceable.into_values().chain(declared).collect();
        // These exist anyway, so they are never the reason why a binding fails.
        let predeclared = Routing::default();
        self.left_out.retain(|key| key.kind != Kind::Exchange || predeclared.exchange(&key.name).is_none());
    }
}

fn kind_of(section: &str) -> Option<Kind> {
    Kind::ALL.into_iter().find(|kind| kind.section() == section)
}

fn entries(sections: &Map<String, Value>, kind: Kind) -> impl Iterator<Item = &Value> {
    sections.get(kind.section()).and_then(Value::as_array).into_iter().flatten()
}

/// Refuses a file that as a whole is meant for something else.
fn check_scope(sections: &Map<String, Value>, is_for_one_host: bool) -> Result<(), &'static str> {
    let is_known = |name: &String| kind_of(name).is_some() || name.ends_with("_version");
    if !sections.is_empty() && !sections.keys().any(is_known) {
        return Err("this is no definitions file: it has no list such as 'vhosts', 'users' or 'queues'");
    }
    let contents =
        Kind::ALL.into_iter().filter(|kind| kind.is_in_host_file()).flat_map(|kind| entries(sections, kind));
    let mut hosts = contents.filter(|entry| entry.is_object()).map(|entry| &entry["vhost"]);
    if is_for_one_host {
        let mut named = hosts.filter_map(Value::as_str).filter(|name| !name.is_empty());
        if named.next().is_some_and(|first| named.any(|other| other != first)) {
            return Err("the file describes several vhosts; import it without naming one");
        }
    } else if !sections.contains_key("vhosts")
        && !sections.contains_key("users")
        && hosts.next().is_some_and(Value::is_null)
        && hosts.all(Value::is_null)
    {
        return Err(
            "no entry has a 'vhost', as in the export of a single one; name it with `highwater rabbitmq import --vhost`",
        );
    }
    Ok(())
}

/// Identifies an entry that cannot be read, if its names can.
fn key_of(kind: Kind, entry: &Value) -> Option<Key> {
    let text = |field: &str| entry[field].as_str();
    let (host, name) = match kind {
        Kind::Host => (text("name")?, ""),
        Kind::HostLimits => (text("vhost")?, ""),
        Kind::User | Kind::GlobalParameter => ("/", text("name")?),
        Kind::Permission | Kind::TopicPermission => (text("vhost")?, text("user")?),
        Kind::Binding => (text("vhost")?, text("source")?),
        Kind::Policy | Kind::OperatorPolicy | Kind::Exchange | Kind::Queue => (text("vhost")?, text("name")?),
    };
    Some(Key::new(kind, &host.into(), name))
}

fn needed_by(object: &Object) -> Vec<Key> {
    let Key { host, name, .. } = object.key();
    let mut needed = vec![Key::new(Kind::Host, &host, "")];
    match object {
        Object::Permission { .. } | Object::TopicPermission { .. } => {
            needed.push(Key::new(Kind::User, &HostName::default(), &name))
        }
        Object::Binding(_, binding) => {
            needed.push(Key::new(Kind::Exchange, &host, &name));
            needed.push(match &binding.destination {
                Destination::Queue(name) => Key::new(Kind::Queue, &host, name),
                Destination::Exchange(name) => Key::new(Kind::Exchange, &host, name),
            });
        }
        _ => {}
    }
    needed
}
