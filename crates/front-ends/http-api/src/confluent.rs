//! The API of Confluent's schema registry, as a translation to `SchemaService`. It keeps no state.
//!
//! Unlike `/v1`, it ignores unknown fields and parameters, because each release of Confluent's clients sends new ones.
//!
//! Invariant: `GET` changes nothing, because any web page can cause such a request.

mod call;
mod list;
mod names;
mod query;
mod refusal;
mod rules;
mod schemas;
mod server;
mod settings;
mod shapes;
mod subjects;

use std::sync::Arc;
use std::sync::LazyLock;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_gateway::http_routes::RouteTable;
use highwater_listener::connection::ConnectionInfo;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Request};
use tonic::body::Body;

use self::call::Call;
use self::query::Query;
pub(crate) use self::refusal::Refusal;
use crate::HttpApi;
use crate::caller::Caller;
use crate::failure::Failure;
use crate::response::Response;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

type Outcome = Result<Response, Refusal>;

struct Route {
    method: &'static str,
    path: &'static str,
    handler: fn(Call) -> BoxFuture<'static, Outcome>,
}

macro_rules! routes {
    ($($method:ident $path:literal => $handler:path,)*) => {
        &[$(Route { method: stringify!($method), path: $path, handler: |call| $handler(call).boxed() },)*]
    };
}

static ROUTES: &[Route] = routes! {
    GET "subjects" => subjects::list,
    POST "subjects/{subject}" => subjects::find,
    DELETE "subjects/{subject}" => subjects::delete,
    GET "subjects/{subject}/metadata" => subjects::get_by_metadata,
    GET "subjects/{subject}/versions" => subjects::list_versions,
    POST "subjects/{subject}/versions" => subjects::register,
    GET "subjects/{subject}/versions/{version}" => subjects::get,
    DELETE "subjects/{subject}/versions/{version}" => subjects::delete,
    GET "subjects/{subject}/versions/{version}/schema" => subjects::get_text,
    GET "subjects/{subject}/versions/{version}/referencedby" => subjects::list_referrers,
    POST "compatibility/subjects/{subject}/versions" => subjects::check,
    POST "compatibility/subjects/{subject}/versions/{version}" => subjects::check,
    GET "schemas" => schemas::list,
    GET "schemas/types" => schemas::list_formats,
    GET "schemas/ids/{id}" => schemas::get,
    GET "schemas/ids/{id}/schema" => schemas::get_text,
    GET "schemas/ids/{id}/subjects" => schemas::list_subjects,
    GET "schemas/ids/{id}/versions" => schemas::list_versions,
    GET "schemas/guids/{guid}" => schemas::get,
    GET "schemas/guids/{guid}/ids" => schemas::list_ids,
    GET "contexts" => schemas::list_contexts,
    GET "v1/metadata/id" => server::id,
    GET "v1/metadata/version" => server::version,
    GET "v1/metadata/deployment" => server::deployment,
    GET "config" => settings::get_config,
    PUT "config" => settings::set_config,
    DELETE "config" => settings::reset_config,
    GET "config/{subject}" => settings::get_config,
    PUT "config/{subject}" => settings::set_config,
    DELETE "config/{subject}" => settings::reset_config,
    GET "mode" => settings::get_mode,
    PUT "mode" => settings::set_mode,
    DELETE "mode" => settings::reset_mode,
    GET "mode/{subject}" => settings::get_mode,
    PUT "mode/{subject}" => settings::set_mode,
    DELETE "mode/{subject}" => settings::reset_mode,
};

static TABLE: LazyLock<RouteTable<&Route>> =
    LazyLock::new(|| RouteTable::new(ROUTES.iter().map(|route| (route.method, route.path, route))));

pub(crate) fn serves(path: &str) -> bool {
    let path = names::relative_path(path);
    !path.contains("//") && TABLE.methods_at(path).next().is_some()
}

pub(crate) async fn respond(api: Arc<HttpApi>, request: Request<Body>, connection: ConnectionInfo) -> Response {
    let media_type = media_type(request.headers());
    let mut response = execute(api, request, connection).await.unwrap_or_else(Refusal::into_response);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

async fn execute(api: Arc<HttpApi>, request: Request<Body>, connection: ConnectionInfo) -> Outcome {
    let (head, body) = request.into_parts();
    let rights = api.admit_tool(&head.headers, &connection).await?;
    let path = names::relative_path(head.uri.path());
    let (method, whole_path) = (head.method.as_str(), head.uri.path());
    let route = TABLE
        .find(method, path)
        .map_err(|allowed| Failure::wrong_method(method, whole_path, allowed.into_iter()))?;
    let query = Query::parse(head.uri.query().unwrap_or_default())?;
    let caller = Caller { api, rights, connection, last_event_id: None };
    (route.handler)(Call::receive(caller, route.path, path, query, &head.headers, body).await?).await
}

fn media_type(headers: &HeaderMap) -> &'static str {
    let accepted = headers.get(ACCEPT).and_then(|header| header.to_str().ok()).unwrap_or_default();
    let offered = [MEDIA_TYPE, "application/vnd.schemaregistry+json", "application/json"];
    offered.into_iter().find(|offered| accepted.contains(offered)).unwrap_or(MEDIA_TYPE)
}
