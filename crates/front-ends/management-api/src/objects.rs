//! The objects that have no statistics: users, permissions, policies, parameters and limits. Their JSON is that of a
//! definitions file.

use std::collections::HashSet;

use highwater_access::Account;
use highwater_definitions::{Key, Kind, Object};
use highwater_management::ManagementError;
use highwater_routing::HostName;
use http::Method;
use serde_json::{Value, json};

use crate::call::{Call, extend, integer};
use crate::listing::respond;
use crate::reply::{Outcome, Reply};

pub(crate) async fn list(call: &Call, kind: Kind) -> Outcome {
    respond(&call.query, selected(call, kind).await?).await
}

/// For kinds of objects that cannot exist here.
pub(crate) async fn list_nothing(call: &Call) -> Outcome {
    respond(&call.query, Vec::new()).await
}

/// Reads, stores or deletes an object, depending on the method.
pub(crate) async fn one(call: &Call, kind: Kind) -> Outcome {
    match *call.request.method() {
        Method::PUT => put(call, kind).await,
        Method::DELETE => delete(call, kind).await,
        _ => {
            let json = describe(call, &call.management.get(&key(call, kind)).await?);
            call.show(if kind == Kind::HostLimits { as_parameter(json) } else { json })
        }
    }
}

pub(crate) async fn put(call: &Call, kind: Kind) -> Outcome {
    let mut body = call.body()?;
    if call.variable("vhost").is_some() && call.variable("user").is_none() {
        let host = call.host().await?;
        if kind == Kind::Queue && call.name().starts_with("amq.") && host.routing.queue(call.name()).is_none() {
            return Err(Reply::denied("names that begin with 'amq.' are reserved: choose another name"));
        }
    }
    // RabbitMQ has another default here than in a definitions file.
    if body["durable"].is_null() {
        body["durable"] = false.into();
    }
    Ok(Reply::stored(call.management.put(Object::read(kind, &body)?).await?))
}

pub(crate) async fn delete(call: &Call, kind: Kind) -> Outcome {
    call.management.delete(&key(call, kind)).await?;
    Ok(Reply::done())
}

pub(crate) async fn topic_permissions(call: &Call) -> Outcome {
    let found = selected(call, Kind::TopicPermission).await?;
    if found.is_empty() { Err(Reply::not_found()) } else { respond(&call.query, found).await }
}

pub(crate) async fn users_without_permissions(call: &Call) -> Outcome {
    let permissions = selected(call, Kind::Permission).await?;
    let permitted: HashSet<_> = permissions.iter().map(|permission| permission["user"].as_str()).collect();
    let mut users = selected(call, Kind::User).await?;
    users.retain(|user| !permitted.contains(&user["name"].as_str()));
    respond(&call.query, users).await
}

pub(crate) async fn delete_users(call: &Call) -> Outcome {
    let body = call.body()?;
    let names = body["users"]
        .as_array()
        .and_then(|names| names.iter().map(Value::as_str).collect::<Option<HashSet<_>>>());
    let names = names.ok_or_else(|| Reply::bad_request("the body needs a list of names in 'users'"))?;
    for user in call.management.list(Kind::User, None).await? {
        let key = user.key();
        if names.contains(key.name.as_str()) || names.contains(call.management.shown_name(&key.name)) {
            match call.management.delete(&key).await {
                Err(ManagementError::NotFound(_)) => {}
                deleted => deleted?,
            }
        }
    }
    Ok(Reply::done())
}

pub(crate) async fn user_limits(call: &Call) -> Outcome {
    let users = selected(call, Kind::User).await?;
    let limits = users
        .iter()
        .filter(|user| user["limits"] != json!({}))
        .map(|user| json!({ "user": user["name"], "value": user["limits"] }))
        .collect();
    respond(&call.query, limits).await
}

pub(crate) async fn set_limit(call: &Call, kind: Kind) -> Outcome {
    let value =
        if call.request.method() == Method::PUT { Some(integer(&call.body()?, "value")?) } else { None };
    call.management.set_limit(&key(call, kind), call.variable("limit").unwrap_or_default(), value).await?;
    Ok(Reply::done())
}

/// Monitoring tools tell clusters apart by `internal_cluster_id`.
pub(crate) async fn global_parameters(call: &Call) -> Outcome {
    let mut parameters = selected(call, Kind::GlobalParameter).await?;
    if parameters.iter().all(|parameter| parameter["name"] != "internal_cluster_id") {
        let (cluster, _) = call.session.cluster().identity();
        parameters.push(json!({ "name": "internal_cluster_id", "value": cluster.to_string() }));
    }
    respond(&call.query, parameters).await
}

pub(crate) async fn parameters(call: &Call) -> Outcome {
    let limits = selected(call, Kind::HostLimits).await?.into_iter().map(as_parameter).collect();
    respond(&call.query, limits).await
}

pub(crate) async fn unsupported_parameter(call: &Call) -> Outcome {
    if call.request.method() != Method::PUT {
        return Err(Reply::not_found());
    }
    Err(Reply::bad_request(format!(
        "the component '{}' is not supported: Highwater runs no shovels and no federation. A shovel on RabbitMQ can \
         connect to it, and `highwater rabbitmq move` moves messages",
        call.variable("component").unwrap_or_default()
    )))
}

/// Returns the objects of the host and of the user that the path names.
async fn selected(call: &Call, kind: Kind) -> Outcome<Vec<Value>> {
    let mut objects = call.management.list(kind, call.host_name().as_ref()).await?;
    if let Some(user) = call.variable("user") {
        call.management.get(&Key::new(Kind::User, &HostName::default(), user)).await?;
        objects.retain(|object| object.key().name == Account::stored_name(user));
    }
    Ok(objects.iter().map(|object| describe(call, object)).collect())
}

/// Calls a user as the path does. Terraform would replace a user that it reads back under another name.
fn describe(call: &Call, object: &Object) -> Value {
    let (asked, stored) = (call.variable("user").unwrap_or(call.name()), object.key().name);
    let shown = if Account::stored_name(asked) == stored { asked } else { call.management.shown_name(&stored) };
    object.to_json_as(shown)
}

fn key(call: &Call, kind: Kind) -> Key {
    let name = call.variable("user").unwrap_or(call.name());
    Key {
        detail: call.variable("exchange").map(str::to_owned),
        ..Key::new(kind, &call.host_name().unwrap_or_default(), name)
    }
}

fn as_parameter(mut limits: Value) -> Value {
    extend(&mut limits, json!({ "component": "vhost-limits", "name": "limits" }));
    limits
}
