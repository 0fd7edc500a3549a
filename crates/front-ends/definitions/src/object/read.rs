//! Reads an object from JSON. Unknown fields are ignored, as in RabbitMQ.

use std::fmt::Display;
use std::sync::Arc;

use highwater_access::{
    ADMIN, Account, AccountLimits, HashAlgorithm, PasswordChange, PasswordHash, Permissions, TopicPermissions,
};
use highwater_routing::{
    ApplyTo, Binding, Destination, ExchangeProperties, Pattern, Policy, PolicyKind, QueueType, RoutingError,
};
use serde_json::Value;

use super::{HOST_LIMITS, Host, HostLimits, Object, QueueDefinition, USER_LIMITS, User};
use crate::fields::Fields;
use crate::key::Kind;
use crate::problems::{Problem, Problems};

impl Object {
    /// Reads an object as a definitions file has it.
    ///
    /// # Errors
    /// Returns a problem for each bad field.
    pub fn read(kind: Kind, json: &Value) -> Result<Self, Problems> {
        match Self::read_supported(kind, json) {
            (Some(object), problems) if problems.is_empty() => Ok(object),
            (_, problems) => Err(problems),
        }
    }

    /// Like [`Object::read`], for text.
    ///
    /// # Errors
    /// Also returns an error if the text is not JSON.
    pub fn parse(kind: Kind, text: &[u8]) -> Result<Self, Problems> {
        Self::read(kind, &crate::parse(text)?)
    }

    /// Also returns what remains of an object without its unsupported parts.
    pub(crate) fn read_supported(kind: Kind, json: &Value) -> (Option<Self>, Problems) {
        if !json.is_object() {
            return (None, Problems::of("a definition must be a JSON object"));
        }
        let inner = match kind {
            Kind::Host => &json["metadata"],
            Kind::OperatorPolicy => &json["value"],
            _ => &Value::Null,
        };
        let mut fields = Fields::new(json, inner);
        let object = match kind {
            Kind::Host => Some(host(&mut fields)),
            Kind::HostLimits => {
                fields.require("value");
                Some(Self::HostLimits(
                    fields.host("vhost"),
                    host_limits(&mut fields, "value").unwrap_or_default(),
                ))
            }
            Kind::GlobalParameter => {
                let name = fields.text("name").to_owned();
                fields.require("value").map(|value| Self::GlobalParameter { name, value: value.clone() })
            }
            Kind::User => Some(user(&mut fields)),
            Kind::Permission | Kind::TopicPermission => permission(&mut fields, kind),
            Kind::Policy => policy(&mut fields, PolicyKind::Regular),
            Kind::OperatorPolicy => policy(&mut fields, PolicyKind::Operator),
            Kind::Exchange => exchange(&mut fields),
            Kind::Queue => Some(queue(&mut fields)),
            Kind::Binding => binding(&mut fields),
        };
        let is_valid = fields.problems.0.iter().all(|problem| problem.is_unsupported);
        (object.filter(|_| is_valid), fields.problems)
    }
}

fn host(fields: &mut Fields<'_>) -> Object {
    // Some versions export the name of the Erlang module.
    let queue_type =
        |word: &str| QueueType::parse(word.trim_start_matches("rabbit_").trim_end_matches("_queue"));
    Object::Host(Host {
        name: fields.host("name"),
        description: fields.optional_text("description").unwrap_or_default().to_owned(),
        tags: fields.tags(),
        // An export names the default too. Importing it again must be no change.
        default_queue_type: fields
            .word("default_queue_type", queue_type, "classic, quorum or stream")
            .filter(|chosen| *chosen != QueueType::default()),
        is_protected: fields.flag("protected_from_deletion"),
        limits: host_limits(fields, "limits"),
    })
}

fn host_limits(fields: &mut Fields<'_>, name: &str) -> Option<HostLimits> {
    fields
        .limits(name, HOST_LIMITS)
        .map(|[connections_max, queues_max]| HostLimits { connections_max, queues_max })
}

fn user(fields: &mut Fields<'_>) -> Object {
    let given_name = fields.text("name");
    let algorithm = fields.word(
        "hashing_algorithm",
        HashAlgorithm::from_name,
        "rabbit_password_hashing_sha256, _sha512 or _md5",
    );
    let plain = fields.optional_text("password").filter(|password| !password.is_empty());
    let hash = fields.optional_text("password_hash").filter(|hash| !hash.is_empty()).and_then(|hash| {
        let decode = |algorithm| PasswordHash::from_base64(algorithm, hash);
        // Files from before RabbitMQ 3.6 name no algorithm. The length of the hash shows it.
        let guess =
            || [HashAlgorithm::Md5, HashAlgorithm::Sha512].into_iter().find(|guess| decode(*guess).is_ok());
        decode(algorithm.or_else(guess).unwrap_or_default()).map_err(|error| refuse(fields, &error)).ok()
    });
    if plain.zip(hash.as_ref()).is_some_and(|(plain, hash)| !hash.matches(plain)) {
        fields.problems.add("'password' and 'password_hash' differ; remove one of them");
    }
    fields.require("tags");
    let limits = fields.limits("limits", USER_LIMITS).map(|limits| {
        let [connections_max, channels_max] = limits.map(|limit| Some(limit?.try_into().unwrap_or(u32::MAX)));
        AccountLimits { connections_max, channels_max }
    });
    Object::User(User {
        name: Account::stored_name(given_name).to_owned(),
        is_named_admin: Some(given_name == ADMIN),
        password: hash.map_or(PasswordChange::Remove, |hash| PasswordChange::Set(hash.into())),
        plain_password: plain.map(|plain| (plain.to_owned(), algorithm.unwrap_or_default())),
        tags: fields.tags(),
        limits,
    })
}

fn permission(fields: &mut Fields<'_>, kind: Kind) -> Option<Object> {
    let (host, given_name) = (fields.host("vhost"), fields.text("user"));
    let user = Account::stored_name(given_name).to_owned();
    let (write, read) = (fields.text("write"), fields.text("read"));
    let object = if kind == Kind::TopicPermission {
        let exchange = fields.text("exchange").to_owned();
        let [write, read] = [write, read].map(|pattern| TopicPermissions::renamed(pattern, given_name, &user));
        TopicPermissions::new(&user, &host, &write, &read).map(|permissions| Object::TopicPermission {
            host,
            user,
            exchange,
            permissions,
        })
    } else {
        Permissions::new(fields.text("configure"), write, read).map(|permissions| Object::Permission {
            host,
            user,
            permissions,
        })
    };
    // The error names only the first bad pattern.
    let error = match object {
        Ok(object) => return Some(object),
        Err(error) => error,
    };
    refuse(fields, &error);
    let patterns = ["configure", "write", "read"].map(|name| fields.get(name).and_then(Value::as_str));
    let errors = patterns.into_iter().flatten().filter_map(|pattern| Pattern::new(pattern).err());
    errors.skip(1).for_each(|error| refuse(fields, &error));
    None
}

fn policy(fields: &mut Fields<'_>, kind: PolicyKind) -> Option<Object> {
    let (host, name, pattern) = (fields.host("vhost"), fields.text("name"), fields.text("pattern"));
    let targets = "all, queues, classic_queues, quorum_queues, streams or exchanges";
    let apply_to = fields.word("apply-to", ApplyTo::parse, targets).unwrap_or_default();
    let priority = fields.priority().unwrap_or_default();
    fields.require("definition")?;
    let mut definition = fields.arguments("definition");
    // The parser stops at the first bad key, so it gets each one alone first.
    definition.retain(|key, value| {
        let alone = Policy::parse(kind, "key", ".", apply_to, 0, [(key.clone(), value.clone())].into());
        alone.map_err(|error| refuse_or_skip(fields, &error)).is_ok()
    });
    if definition.is_empty() && !fields.problems.is_empty() {
        return None;
    }
    let policy = Policy::parse(kind, name, pattern, apply_to, priority, definition);
    Some(Object::Policy(host, Arc::new(policy.map_err(|error| refuse(fields, &error)).ok()?)))
}

fn exchange(fields: &mut Fields<'_>) -> Option<Object> {
    let (host, name) = (fields.host("vhost"), fields.text("name"));
    let is_durable = fields.flag("durable").unwrap_or(true);
    let [is_auto_delete, is_internal] =
        ["auto_delete", "internal"].map(|name| fields.flag(name).unwrap_or(false));
    let parsed = ExchangeProperties::parse(
        fields.optional_text("type").unwrap_or("direct"),
        fields.arguments("arguments"),
    );
    let parsed = parsed.map_err(|error| refuse_or_skip(fields, &error)).ok()?;
    Some(Object::Exchange(
        host,
        name.into(),
        ExchangeProperties { is_durable, is_auto_delete, is_internal, ..parsed },
    ))
}

fn queue(fields: &mut Fields<'_>) -> Object {
    Object::Queue(QueueDefinition {
        host: fields.host("vhost"),
        name: fields.text("name").into(),
        is_durable: fields.flag("durable").unwrap_or(true),
        is_auto_delete: fields.flag("auto_delete").unwrap_or(false),
        arguments: fields.arguments("arguments"),
    })
}

fn binding(fields: &mut Fields<'_>) -> Option<Object> {
    let (host, exchange, name) =
        (fields.host("vhost"), fields.text("source").into(), fields.text("destination"));
    let routing_key = fields.optional_text("routing_key").unwrap_or_default().into();
    let arguments = fields.arguments("arguments");
    let destination = match fields.require("destination_type")?.as_str() {
        Some("queue") => Some(Destination::Queue(name.into())),
        Some("exchange") => Some(Destination::Exchange(name.into())),
        _ => None,
    };
    let destination = fields.expect("destination_type", destination, "queue or exchange")?;
    Some(Object::Binding(host, Binding { destination, exchange, routing_key, arguments }))
}

fn refuse(fields: &mut Fields<'_>, error: &dyn Display) {
    fields.problems.add(&error.to_string());
}

fn refuse_or_skip(fields: &mut Fields<'_>, error: &RoutingError) {
    refuse(fields, error);
    if let Some(Problem { is_unsupported, .. }) = fields.problems.0.last_mut() {
        *is_unsupported = matches!(
            error,
            RoutingError::UnknownExchangeType { .. } | RoutingError::UnsupportedPolicyKey { .. }
        );
    }
}
