//! The one HTTP client for servers outside the cluster: the bucket, the identity provider and other schema registries.
//!
//! It never prints a password, and never limits the time of a transfer: its callers set the deadlines.

mod client;
mod connector;
mod download;
mod error;
mod json_api;
mod no_proxy;
mod proxies;

pub use client::HttpsClient;
pub use download::download;
pub use error::HttpsError;
pub use http::{Method, StatusCode};
pub use json_api::{ApiLogin, JsonApi, path_segment};
pub use proxies::Proxies;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
