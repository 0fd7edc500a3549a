//! The one HTTP client: for the bucket, the identity provider, other schema registries, and the checks of a node.
//!
//! It never prints a password, and never limits the time of a transfer: its callers set the deadlines.

mod client;
mod connector;
mod direct;
mod download;
mod error;
mod json_api;
mod no_proxy;
mod proxies;

pub use client::HttpsClient;
pub use direct::DirectGet;
pub use download::download;
pub use error::HttpsError;
pub use http::{Method, StatusCode};
pub use json_api::{ApiLogin, JsonApi, path_segment};
pub use proxies::Proxies;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
