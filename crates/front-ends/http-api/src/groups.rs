//! The route for the members of consumer groups: `Poll`, with keys and values as text.

use highwater_gateway::grpc_client;
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;

use crate::caller::Caller;
use crate::content::record_to_json;
use crate::failure::Failure;

pub(crate) async fn poll(caller: &Caller, mut request: v1::PollRequest) -> Result<v1::PolledPage, Failure> {
    // Unlike gRPC's libraries, HTTP clients accept a response of any size.
    if request.max_message_bytes == 0 {
        request.max_message_bytes = u32::MAX;
    }
    let mut client = grpc_client!(RecordServiceClient, caller.clone());
    let v1::PollResponse {
        records,
        token,
        lease_expired,
        errors,
        lost_records,
        owned_partitions,
        held_back,
        is_continued,
        parts,
    } = client.poll(request).await?.into_inner();
    let records = records.into_iter().map(record_to_json).collect();
    Ok(v1::PolledPage {
        records,
        token,
        lease_expired,
        errors,
        lost_records,
        owned_partitions,
        held_back,
        is_continued,
        parts,
    })
}
