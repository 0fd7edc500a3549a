//! Decides which parts of S3's API a store gets.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use url::Url;

/// Adapts the requests to the store at `endpoint`, or to Amazon S3.
///
/// Object Lock refuses an upload without a checksum. SHA-256 costs nothing, because the signature needs it anyway.
/// Cloudflare lists SHA-256 only for objects in several parts, and Google is not known to accept the header.
pub(crate) fn adapt(builder: AmazonS3Builder, endpoint: Option<&Url>) -> AmazonS3Builder {
    match endpoint.and_then(Url::host_str) {
        // A request that deletes many objects always has the header.
        Some(host) if host.ends_with(".googleapis.com") => builder.with_disable_bulk_delete(true),
        Some(host) if host.ends_with(".r2.cloudflarestorage.com") => builder,
        // `AWS_CHECKSUM_ALGORITHM` has chosen one.
        _ if builder.get_config_value(&AmazonS3ConfigKey::Checksum).is_some() => builder,
        _ => builder.with_checksum_algorithm(Checksum::SHA256),
    }
}
