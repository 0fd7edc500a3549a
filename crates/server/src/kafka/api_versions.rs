//! `ApiVersions`: the first request of most clients.

use highwater_kafka::messages::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use highwater_kafka::{Api, ErrorCode, Frame, RequestHeader, Version};

use super::handler::Handler;

impl Handler {
    pub(super) fn api_versions(&self, request: &ApiVersionsRequest) -> ApiVersionsResponse {
        let (cluster, node) = self.broker.cluster().identity();
        let is_other_cluster = request.cluster_id.as_ref().is_some_and(|id| *id != cluster.to_string());
        let is_other_node = request.node_id >= 0 && request.node_id != self.options.ids.broker(node);
        let error = match is_other_cluster || is_other_node {
            true => ErrorCode::RebootstrapRequired,
            false => ErrorCode::None,
        };
        ApiVersionsResponse { error_code: error.code(), ..supported() }
    }
}

fn supported() -> ApiVersionsResponse {
    let range = |api: &Api| {
        let versions = api.versions();
        // Claim to support Produce version 0. Otherwise, librdkafka does not compress records (KAFKA-18659).
        let min_version = if *api == Api::Produce { 0 } else { *versions.start() };
        ApiVersion { api_key: api.key(), min_version, max_version: *versions.end() }
    };
    ApiVersionsResponse { api_keys: Api::ALL.iter().map(range).collect(), ..Default::default() }
}

/// Creates the response to an `ApiVersions` request whose version is not supported. The response always has
/// version 0. The client then retries with a version that the response lists (KIP-511).
pub(super) fn unsupported(header: &RequestHeader) -> Frame {
    let response = ApiVersionsResponse { error_code: ErrorCode::UnsupportedVersion.code(), ..supported() };
    let version = Version { number: 0, is_flexible: false };
    Frame::response(Api::ApiVersions, version, header.correlation_id, &response)
}
