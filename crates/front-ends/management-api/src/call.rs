//! One request, with the sessions of its sender.

use std::sync::Arc;

use bytes::Bytes;
use highwater_definitions::parse;
use highwater_gateway::Session;
use highwater_gateway::compute::in_place;
use highwater_management::ManagementSession;
use highwater_queues::QueueSession;
use highwater_routing::{HostName, VirtualHost};
use http::Request;
use serde_json::{Value, json};

use crate::ManagementApi;
use crate::query::Query;
use crate::reply::{Outcome, Reply};
use crate::routes::Variables;

/// Parsing more would hold up the other tasks of the thread.
const SMALL_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Call {
    pub(crate) api: Arc<ManagementApi>,
    pub(crate) session: Session,
    pub(crate) management: ManagementSession,
    pub(crate) request: Request<Bytes>,
    pub(crate) variables: Variables,
    pub(crate) query: Query,
}

impl Call {
    /// Returns `None` if the route has no such variable.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn name(&self) -> &str {
        self.variable("name").unwrap_or_default()
    }

    /// Like [`Call::variable`]. In a path, the default exchange is called `amq.default`.
    pub(crate) fn exchange(&self, variable: &str) -> Option<&str> {
        self.variable(variable).map(|name| if name == "amq.default" { "" } else { name })
    }

    pub(crate) fn host_name(&self) -> Option<HostName> {
        self.variable("vhost").map(HostName::from)
    }

    pub(crate) async fn host(&self) -> Outcome<Arc<VirtualHost>> {
        let found = self.management.host(&self.host_name().unwrap_or_default()).await;
        found.map_err(|error| Reply::from(error).if_missing(Reply::missing("vhost_not_found")))
    }

    /// Returns the host in the path, or else all that the client sees.
    pub(crate) async fn hosts(&self) -> Outcome<Vec<Arc<VirtualHost>>> {
        match self.variable("vhost") {
            Some(_) => Ok(vec![self.host().await?]),
            None => Ok(self.management.hosts().await?),
        }
    }

    pub(crate) fn queues_in(&self, host: &VirtualHost) -> QueueSession {
        self.api.engine.session(self.session.clone()).in_known_host(host)
    }

    /// Opens the host in the path for changes, like `connection.open`.
    pub(crate) async fn open_host(&self) -> Outcome<QueueSession> {
        let host = self.host().await?;
        self.session.rights().require_host(&host.name)?;
        Ok(self.queues_in(&host))
    }

    /// Returns the body as a JSON object. The variables of the path replace its fields with the same names.
    pub(crate) fn body(&self) -> Outcome<Value> {
        let mut body = parse_body(self.request.body())?;
        for (name, value) in &self.variables {
            body[*name] = value.as_str().into();
        }
        Ok(body)
    }

    /// Responds with the requested columns of one object.
    pub(crate) fn show(&self, object: Value) -> Outcome {
        Ok(Reply::json(&self.query.project(object)))
    }
}

pub(crate) fn parse_body(body: &[u8]) -> Outcome<Value> {
    if body.is_empty() {
        return Ok(json!({}));
    }
    let parsed = if body.len() > SMALL_BYTES_MAX { in_place(|| parse(body)) } else { parse(body) };
    parsed.ok().filter(Value::is_object).ok_or_else(|| Reply::bad_request("not_json"))
}

pub(crate) fn text<'a>(body: &'a Value, field: &str) -> Outcome<&'a str> {
    body[field].as_str().ok_or_else(|| Reply::bad_request(format!("the body needs a string in '{field}'")))
}

/// rabbitmqadmin v1 sends numbers as strings.
pub(crate) fn integer<T: TryFrom<i64>>(body: &Value, field: &str) -> Outcome<T> {
    let number = body[field].as_i64().or_else(|| body[field].as_str()?.parse().ok());
    let number = number.and_then(|number| number.try_into().ok());
    number.ok_or_else(|| Reply::bad_request(format!("'{field}' is missing, no integer, or out of range")))
}

/// Adds the fields of one JSON object to another.
pub(crate) fn extend(object: &mut Value, fields: Value) {
    if let (Value::Object(object), Value::Object(fields)) = (object, fields) {
        object.extend(fields);
    }
}
