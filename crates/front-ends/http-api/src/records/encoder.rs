//! Turns JSON into a key or a value with a schema, for clients that have no serializer, such as the console.

use highwater_gateway::compute::Effort;
use highwater_proto::v1;
use highwater_schemas::{SchemaId, SchemaRef};
use highwater_types::ErrorCode;
use tokio::time::Instant;

use super::decoder::DECODERS;
use crate::caller::Caller;
use crate::failure::Failure;

pub(crate) async fn encode(
    caller: &Caller,
    request: v1::EncodeContentRequest,
) -> Result<v1::EncodedContent, Failure> {
    let v1::EncodeContentRequest { schema_id, json, message } = request;
    let name = SchemaRef::Id(SchemaId(schema_id));
    let (id, schema) = caller.api.registry.schema(&caller.rights, name, Instant::now()).await?;
    let encode = move || schema.encode(id, &json, Some(&*message).filter(|name| !name.is_empty()));
    let encoded = DECODERS.run(Effort::Long, encode).await.map_err(|error| {
        Failure::new(ErrorCode::InvalidRecord, format!("the JSON does not fit schema {id} at {error}"))
    })?;
    Ok(v1::EncodedContent { content_base64: encoded.into() })
}
