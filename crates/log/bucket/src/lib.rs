//! Reaches the bucket in `storage.url`: an S3-compatible store or a directory. Only this crate uses `object_store`.
//!
//! It never prints a credential, and asks a cloud's metadata service only if the address or the environment says so.

mod body;
mod dialect;
mod directory;
mod failure;
mod http_client;
mod open_error;
mod private_file;
mod storage_url;
mod store;

pub use open_error::OpenError;
pub use storage_url::StorageUrl;
