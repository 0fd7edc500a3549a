//! Applies the sender's quota to a gRPC call.

use std::pin::Pin;

use futures_util::{Stream, StreamExt as _, stream};
use highwater_access::Transfer;
use highwater_proto::v1::ProduceStreamRequest;
use tonic::{Request, Status, Streaming};

use super::convert;
use super::forward::Origin;
use crate::access::Access;
use crate::quotas::Meter;

/// The requests received on a produce stream.
type Requests = Pin<Box<dyn Stream<Item = Result<ProduceStreamRequest, Status>> + Send>>;

impl Meter {
    /// Creates the meter of a call. If the sender is still throttled because of earlier calls, the call has to
    /// wait first.
    pub(crate) fn of<T>(access: &Access, request: &Request<T>, transfer: Transfer) -> Self {
        if Origin::of(request) == Origin::Node {
            return Self::of_node(transfer);
        }
        Self::of_client(access, access.sender(request), transfer)
    }

    /// Throttles a produce stream. Counts the records in each request, and reads the next request only when the
    /// quota allows it.
    pub(crate) fn pace(self, requests: Streaming<ProduceStreamRequest>) -> Requests {
        Box::pin(stream::unfold((self, requests), async |(mut meter, mut requests)| {
            meter.ready().await;
            let next = requests.next().await?;
            if let Ok(ProduceStreamRequest { request: Some(request), .. }) = &next {
                meter.count(convert::produce_size(request));
            }
            Some((next, (meter, requests)))
        }))
    }
}
