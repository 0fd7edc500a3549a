//! `ApiVersions`: the first request of most clients.

use highwater_kafka_wire::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use highwater_kafka_wire::{Api, ErrorCode, Frame, RequestHeader, Version};

use crate::handler::{Call, Handler};

/// The features of Kafka 4.4 that `kafka-features.sh` lists: name, lowest level and the level in effect. Level 0 means
/// that the feature is off. Clients choose protocols by these levels.
const FEATURES: [(&str, i16, i16); 7] = [
    ("eligible.leader.replicas.version", 0, 0),
    ("group.version", 0, 1),
    ("kraft.version", 0, 0),
    // From 3.3-IV3 to 4.4-IV2. Tools derive the broker's version from it.
    ("metadata.version", 7, 33),
    ("share.version", 0, 1),
    ("streams.version", 0, 0),
    ("transaction.version", 0, 2),
];
/// First version whose clients accept a feature with a lowest level of 0.
const LEVEL_ZERO_SINCE: i16 = 4;

impl Handler {
    pub(crate) fn api_versions(&self, call: &Call, request: &ApiVersionsRequest) -> ApiVersionsResponse {
        let (cluster, node) = self.gateway.cluster().identity();
        let is_other_cluster = request.cluster_id.as_ref().is_some_and(|id| *id != cluster.to_string());
        let is_other_node = request.node_id >= 0 && request.node_id != self.options.ids.broker(node);
        let error = match is_other_cluster || is_other_node {
            true => ErrorCode::RebootstrapRequired,
            false => ErrorCode::None,
        };
        let listed =
            FEATURES.into_iter().filter(|(_, min, _)| *min > 0 || call.version.number >= LEVEL_ZERO_SINCE);
        let listed = listed.map(|(name, min_version, max_version)| SupportedFeatureKey {
            name: name.to_owned(),
            min_version,
            max_version,
        });
        let finalized = FEATURES.into_iter().filter(|(_, _, level)| *level > 0).map(|(name, _, level)| {
            FinalizedFeatureKey { name: name.to_owned(), min_version_level: level, max_version_level: level }
        });
        ApiVersionsResponse {
            error_code: error.code(),
            supported_features: listed.collect(),
            finalized_features: finalized.collect(),
            // The levels never change while a node runs.
            finalized_features_epoch: 0,
            ..supported()
        }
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
pub(crate) fn unsupported(header: &RequestHeader) -> Frame {
    let response = ApiVersionsResponse { error_code: ErrorCode::UnsupportedVersion.code(), ..supported() };
    let version = Version { number: 0, is_flexible: false };
    Frame::response(Api::ApiVersions, version, header.correlation_id, &response)
}
