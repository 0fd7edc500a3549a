//! Writes a definitions file that RabbitMQ 4.2 accepts. Highwater also stores what only RabbitMQ 3 accepts, so some
//! arguments are left out, each with a note.

use highwater_access::Authority;
use highwater_controller::AccessRecords;
use highwater_routing::{
    Destination, HostName, QUORUM_DELIVERY_LIMIT, Queue, QueueOptions, QueueSetting, QueueType, VirtualHosts,
};
use serde_json::{Value, json};

use crate::key::{Key, Kind};
use crate::object::Object;

/// The version whose format the file has.
const FORMAT_VERSION: &str = "4.2.0";

/// A definitions file.
pub struct Export {
    /// Contains the hashes of passwords.
    pub definitions: Value,
    /// What the file cannot express.
    pub notes: Vec<String>,
}

impl Export {
    /// Writes objects of `hosts`. The file for `only` one host does not name it in its entries.
    pub fn new(
        objects: &[Object],
        hosts: &VirtualHosts,
        records: &AccessRecords,
        only: Option<&HostName>,
    ) -> Self {
        let definitions = json!({ "rabbit_version": FORMAT_VERSION, "rabbitmq_version": FORMAT_VERSION });
        let mut export = Self { definitions, notes: Vec::new() };
        for kind in Kind::ALL.into_iter().filter(|kind| only.is_none() || kind.is_in_host_file()) {
            export.definitions[kind.section()] = json!([]);
        }
        if let Some(host) = only.and_then(|name| hosts.get(name)) {
            export.definitions["original_vhost_name"] = host.name.as_str().into();
            export.definitions["metadata"] = Object::of_host(host).to_json()["metadata"].take();
        }
        for object in objects {
            let key = object.key();
            let Some(mut entry) = export.entry(object, &key, hosts, records) else { continue };
            if only.is_some() {
                remove(&mut entry, &|field| field == "vhost");
            }
            if let Some(Value::Array(section)) = export.definitions.get_mut(key.kind.section()) {
                section.push(entry);
            }
        }
        export
    }

    /// Names the users who cannot log in to RabbitMQ with their password, as far as `authority` may know them.
    pub fn note_missing_passwords(&mut self, records: &AccessRecords, authority: Authority) {
        for user in records
            .users
            .keys()
            .filter(|user| authority == Authority::Cluster || records.accounts.contains_key(*user))
        {
            self.notes.push(format!(
                "user '{user}' has only SCRAM credentials, and needs a new password in RabbitMQ"
            ));
        }
        for user in records.accounts.keys() {
            if records.account_password(user).is_some() && records.shown_password(user, authority).is_none() {
                self.notes.push(format!(
                    "user '{user}' has access rules, so only the cluster's administrator gets its hash"
                ));
            }
        }
    }

    /// Returns `None` for the objects that always exist, or that end with a connection.
    fn entry(
        &mut self,
        object: &Object,
        key: &Key,
        hosts: &VirtualHosts,
        records: &AccessRecords,
    ) -> Option<Value> {
        let routing = &hosts.get(&key.host)?.routing;
        let lasting = |name: &str| {
            routing.queue(name).filter(|queue| {
                queue.properties.exclusive_to.is_none() && !name.starts_with(Queue::GENERATED_PREFIX)
            })
        };
        let mut entry = object.to_json_as(records.shown_name(&key.name));
        match object {
            Object::Host(_) => {
                _ = remove(&mut entry, &|field| !["name", "description", "tags", "metadata"].contains(&field))
            }
            Object::HostLimits(..) => entry = parameter(key, "limits", &entry["value"]),
            Object::Policy(..) => {
                self.adapt_policy(key, &mut entry["definition"]);
                if key.kind == Kind::OperatorPolicy {
                    remove(&mut entry, &|field| ["vhost", "name"].contains(&field));
                    entry = parameter(key, &key.name, &entry);
                }
            }
            Object::Exchange(_, name, _) if routing.exchange(name)?.is_predeclared() => return None,
            Object::Exchange(_, _, properties) if properties.type_name().starts_with("x-") => {
                self.notes.push(format!("{key} needs RabbitMQ's plugin for {}", properties.type_name()));
            }
            Object::Queue(queue) => self.adapt_queue(key, lasting(&queue.name)?, &mut entry),
            Object::Binding(_, binding) if let Destination::Queue(name) = &binding.destination => {
                _ = lasting(name)?
            }
            _ => {}
        }
        Some(entry)
    }

    fn adapt_policy(&mut self, key: &Key, definition: &mut Value) {
        self.leave_out(key, definition, &|name| name.starts_with("ha-"));
        // RabbitMQ refuses an empty policy, and without this one, another could apply. Version 2 is its default.
        if *definition == json!({}) {
            definition["queue-version"] = 2.into();
        }
    }

    fn adapt_queue(&mut self, key: &Key, queue: &Queue, entry: &mut Value) {
        let (properties, options) = (&queue.properties, &queue.properties.options);
        let is_foreign = |name: &str| {
            // RabbitMQ does not know these two, so it accepts them for every type.
            !["x-topic", "x-partition"].contains(&name)
                && QueueSetting::of_argument(name)
                    .is_some_and(|setting| !setting.types.contains(&options.queue_type))
        };
        self.leave_out(key, &mut entry["arguments"], &is_foreign);
        if options.queue_type != QueueType::Classic && (!properties.is_durable || properties.is_auto_delete) {
            (entry["durable"], entry["auto_delete"]) = (true.into(), false.into());
            self.notes
                .push(format!("{key} is written as durable and without auto-delete, as RabbitMQ requires"));
        }
        // The cluster itself gives some quorum queues RabbitMQ's default limit.
        let is_altered = |declared: &QueueOptions| {
            let own = queue.own_options();
            let default = own.delivery_limit.filter(|limit| *limit == QUORUM_DELIVERY_LIMIT);
            *own != QueueOptions { delivery_limit: declared.delivery_limit.or(default), ..declared.clone() }
        };
        if !properties.arguments.is_empty() && properties.declared.as_deref().is_some_and(is_altered) {
            self.notes
                .push(format!("{key} is written as it was declared, without the changes of `queue alter`"));
        }
        if options.order_by.is_some() {
            self.notes.push(format!("{key}: RabbitMQ ignores x-order-by"));
        }
        if !queue.owns_topic {
            self.notes.push(format!("{key} reads a topic, which the file does not contain"));
        }
    }

    fn leave_out(&mut self, key: &Key, fields: &mut Value, is_refused: &dyn Fn(&str) -> bool) {
        let removed = remove(fields, is_refused);
        if !removed.is_empty() {
            self.notes.push(format!(
                "{key} is written without {}, which RabbitMQ 4 refuses there",
                removed.join(", ")
            ));
        }
    }
}

fn parameter(key: &Key, name: &str, value: &Value) -> Value {
    json!({ "vhost": key.host.as_str(), "component": key.kind.component(), "name": name, "value": value })
}

/// Returns the names of the removed fields.
fn remove(object: &mut Value, is_removed: &dyn Fn(&str) -> bool) -> Vec<String> {
    let Value::Object(fields) = object else { return Vec::new() };
    let names: Vec<String> = fields.keys().filter(|name| is_removed(name)).cloned().collect();
    fields.retain(|name, _| !names.contains(name));
    names
}
