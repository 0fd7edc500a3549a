//! Decodes a request within the node's memory budget.
//!
//! The size of a frame says little about its arrays: most large frames are records, which are not copied. Decoding
//! therefore starts with a small allowance, and begins again with a reserved, larger one whenever that is used up.

use highwater_gateway::BytesPermit;
use highwater_gateway::compute::in_place;
use highwater_gateway::inbound_budget::{InboundBudget, NoRoom};
use highwater_kafka_wire::{Api, DecodeError, Reader, Request, Version};

/// Enough for about 10,000 partitions, which are handled within milliseconds.
const SHORT_ARRAYS_BYTES_MAX: usize = 512 << 10;

pub(crate) struct Decoded {
    pub(crate) request: Result<Request, DecodeError>,
    /// `Some` if the request has long arrays. No async worker may handle such a request.
    pub(crate) long_arrays: Option<BytesPermit>,
}

pub(crate) async fn decode_request(
    api: Api,
    version: Version,
    body: Reader,
    budget: &InboundBudget,
) -> Result<Decoded, NoRoom> {
    let mut allowance = SHORT_ARRAYS_BYTES_MAX;
    let mut decoded =
        Decoded { request: Request::read(api, version, body.within(allowance)), long_arrays: None };
    while matches!(decoded.request, Err(DecodeError::ArrayTooLarge { .. }))
        && allowance < body.array_bytes_left()
    {
        // Requests that wait while they hold memory could wait for each other.
        drop(decoded);
        allowance *= 2;
        let long_arrays = Some(budget.acquire(allowance).await?);
        decoded =
            Decoded { request: in_place(|| Request::read(api, version, body.within(allowance))), long_arrays };
    }
    Ok(decoded)
}
