//! Serves the files of the console. They contain nothing about the cluster, so any page may link to them. The scripts
//! get their data from `/v1`, like any other client.

use http::HeaderValue;
use http::header::CONTENT_SECURITY_POLICY;
use http_body_util::Full;
use tonic::body::Body;

use crate::response::{self, Response};

/// With Trusted Types and no policy, the browser refuses every way of turning a string into markup or code.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

/// Embeds the page and the named files of `console/`, each with the path under which it is served.
macro_rules! files {
    ($($name:literal,)*) => {
        &[
            ("/", include_str!("../console/index.html")),
            $((concat!("/console/", $name), include_str!(concat!("../console/", $name))),)*
        ]
    };
}

static FILES: &[(&str, &str)] = files![
    "api.js",
    "change.js",
    "chart.js",
    "console.css",
    "content.js",
    "difference.js",
    "dom.js",
    "export.js",
    "format.js",
    "icon.svg",
    "location.js",
    "main.js",
    "pages/access.js",
    "pages/connections.js",
    "pages/decoders.js",
    "pages/encodings.js",
    "pages/exchanges.js",
    "pages/group_changes.js",
    "pages/group_diagnosis.js",
    "pages/groups.js",
    "pages/hosts.js",
    "pages/keys.js",
    "pages/login.js",
    "pages/overview.js",
    "pages/queue_changes.js",
    "pages/queues.js",
    "pages/record_changes.js",
    "pages/record_reader.js",
    "pages/record_row.js",
    "pages/records.js",
    "pages/schema_changes.js",
    "pages/schema_text.js",
    "pages/schemas.js",
    "pages/subject.js",
    "pages/topic.js",
    "pages/topic_changes.js",
    "pages/topics.js",
    "pages/transactions.js",
    "widgets.js",
    "zone.js",
];

pub(crate) fn file(path: &str) -> Option<Response> {
    let (_, text) = FILES.iter().find(|(own, _)| *own == path)?;
    let content_type = match path.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    let body = Body::new(Full::new(bytes::Bytes::from_static(text.as_bytes())));
    let mut response = response::with_body(content_type, body);
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    Some(response)
}
