//! Admits requests for RabbitMQ's management API: guards against foreign web pages, logs the client in, and receives the
//! body within the node's memory budget. Another front end executes them.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_gateway::Session;
use highwater_gateway::compute::Effort;
use highwater_gateway::forward::Origin;
use highwater_listener::connection::ConnectionInfo;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Request, StatusCode};
use serde_json::json;
use tonic::body::Body;

use crate::binding::{check_value_count, json_text};
use crate::caller::Caller;
use crate::failure::Failure;
use crate::large_request::parsed_bytes;
use crate::response::{self, Response};
use crate::schema::{PARSERS, SMALL_BYTES_MAX};
use crate::{HttpApi, request_body};

/// Executes a request below `/api`. The response has JSON or no body.
pub type ManagementHandler =
    Box<dyn Fn(Request<Bytes>, Session) -> BoxFuture<'static, http::Response<String>> + Send + Sync>;

/// Returns whether a path belongs to RabbitMQ's management API.
pub fn is_management_path(path: &str) -> bool {
    path == "/api" || path.starts_with("/api/")
}

pub(crate) async fn execute(
    api: Arc<HttpApi>,
    request: Request<Body>,
    connection: ConnectionInfo,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    let rights = api.admit_tool(&head.headers, &connection).await?;
    let (body, mut _memory) = request_body::receive(body, &api.budgets).await?;
    if body.len() > SMALL_BYTES_MAX {
        let counted = body.clone();
        let values =
            PARSERS.run(Effort::Long, move || check_value_count(json_text(&counted)?.as_bytes())).await?;
        _memory =
            Some(request_body::reserve(&api.budgets.http_parsed, parsed_bytes(body.len(), values)).await?);
    }
    let session = api.gateway.session(rights.clone(), Origin::Client);
    let (head, json) = (api.management)(Request::from_parts(head, body), session).await.into_parts();
    let (caller, is_empty) = (Caller { api, rights, connection, last_event_id: None }, json.is_empty());
    let mut response = response::with_json(response::print(&caller, 0, move || json).await);
    *response.status_mut() = head.status;
    response.headers_mut().extend(head.headers);
    if is_empty {
        response.headers_mut().remove(CONTENT_TYPE);
    }
    Ok(response)
}

/// Gives an error RabbitMQ's shape.
pub(crate) fn refusal(failure: Failure) -> Response {
    let error = match failure.status {
        StatusCode::UNAUTHORIZED => "not_authorized".to_owned(),
        status => status.canonical_reason().unwrap_or_default().to_lowercase().replace(' ', "_"),
    };
    let json = json!({ "error": error, "reason": failure.detail.message }).to_string();
    let mut response = failure.into_response_with(json);
    // Some tools send their password only after a challenge with this realm.
    if let Some(challenge) = response.headers_mut().get_mut(WWW_AUTHENTICATE) {
        *challenge = HeaderValue::from_static("Basic realm=\"RabbitMQ Management\"");
    }
    response
}
