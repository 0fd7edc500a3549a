//! The routes below `/v1/metadata`, by which tools recognize a registry.

use serde_json::json;

use super::Outcome;
use super::call::Call;
use super::shapes::short_answer;

pub(super) async fn id(call: Call) -> Outcome {
    let (cluster, _) = call.caller.api.gateway.cluster().identity();
    let clusters =
        json!({ "kafka-cluster": cluster.to_string(), "schema-registry-cluster": "schema-registry" });
    Ok(short_answer(json!({ "id": "", "scope": { "path": [], "clusters": clusters } })))
}

pub(super) async fn version(_: Call) -> Outcome {
    Ok(short_answer(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "" })))
}

pub(super) async fn deployment(_: Call) -> Outcome {
    Ok(short_answer(json!({ "attributes": [] })))
}
