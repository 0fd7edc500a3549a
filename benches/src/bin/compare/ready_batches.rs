//! A minimal gRPC client that sends the same prebuilt batch again and again, and fetches batches without decoding them.
//! Comparing its rate with that of the Rust client shows the client's overhead.

use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_benches::BenchError;
use highwater_client::v1::log_service_client::LogServiceClient;
use highwater_client::v1::{
    FetchPartition, FetchRequest, ProduceRequest, ProduceStreamRequest, RecordFormat, fetch_result,
    produce_request::Data, produce_stream_response,
};
use highwater_records::{BatchBuilder, split_batches};
use highwater_types::{Clock as _, SystemClock};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Size of a batch, as in the default settings of the Rust client.
const BATCH_BYTES: usize = 64 << 10;
/// Number of batches in flight, as in the default settings of the Rust client.
pub(crate) const IN_FLIGHT: usize = 5;
/// Maximum size of a fetch, as in the default settings of Kafka's consumer.
pub(crate) const FETCH_BYTES: u32 = 1 << 20;

/// Returns a full batch with values of `value_bytes` bytes, and the number of its records.
pub(crate) fn full_batch(value_bytes: usize) -> Result<(Bytes, usize), BenchError> {
    let (value, now) = (vec![b'x'; value_bytes], SystemClock.now());
    let mut builder = BatchBuilder::new();
    while builder.is_empty() || builder.size_hint_after(None, Some(&value), &[], now) <= BATCH_BYTES {
        builder.append(None, Some(&value), &[], now)?;
    }
    Ok((builder.build()?.into_bytes(), builder.record_count()))
}

/// Returns the offset after the last of some fetched batches.
pub(crate) fn end_of(batches: Vec<Bytes>) -> Result<i64, BenchError> {
    let last = batches.into_iter().flat_map(split_batches).last().ok_or(BenchError::Gone)?;
    Ok(last?.next_offset().0)
}

/// Produces at least `records` records with values of `value_bytes` bytes. Returns the number of records
/// produced and the time taken.
pub(crate) async fn produce(
    address: &str,
    topic: &str,
    value_bytes: usize,
    records: usize,
) -> Result<(usize, Duration), BenchError> {
    let (batch, each) = full_batch(value_bytes)?;
    let batch =
        ProduceRequest { topic: topic.to_owned(), data: Some(Data::Batch(batch)), ..ProduceRequest::default() };
    let request =
        |number: usize| ProduceStreamRequest { correlation_id: number as u64, request: Some(batch.clone()) };
    let batches = records.div_ceil(each).max(IN_FLIGHT);
    let (requests, stream) = mpsc::channel(IN_FLIGHT);
    let mut client = LogServiceClient::connect(format!("http://{address}")).await?;
    let began = Instant::now();
    for number in 0..IN_FLIGHT {
        requests.send(request(number)).await.map_err(|_| BenchError::Gone)?;
    }
    let mut responses = client.produce_stream(ReceiverStream::new(stream)).await?.into_inner();
    for number in IN_FLIGHT..batches + IN_FLIGHT {
        let response = responses.message().await?.ok_or(BenchError::Gone)?;
        if let Some(produce_stream_response::Result::Error(error)) = response.result {
            return Err(BenchError::Rejected(error.message));
        }
        if number < batches {
            requests.send(request(number)).await.map_err(|_| BenchError::Gone)?;
        }
    }
    Ok((batches * each, began.elapsed()))
}

/// Fetches the first `records` records, one request at a time. Returns the time taken.
pub(crate) async fn fetch(address: &str, topic: &str, records: usize) -> Result<Duration, BenchError> {
    let mut client = LogServiceClient::connect(format!("http://{address}")).await?;
    let (began, mut offset) = (Instant::now(), 0);
    while offset < records as i64 {
        let request = FetchRequest {
            partitions: vec![FetchPartition { topic: topic.to_owned(), offset, ..FetchPartition::default() }],
            max_bytes: FETCH_BYTES,
            format: RecordFormat::Batches.into(),
            ..FetchRequest::default()
        };
        let result = client.fetch(request).await?.into_inner().results.pop().and_then(|found| found.result);
        match result.ok_or(BenchError::Gone)? {
            fetch_result::Result::Data(data) => offset = end_of(data.batches)?,
            fetch_result::Result::Error(error) => return Err(BenchError::Rejected(error.message)),
        }
    }
    Ok(began.elapsed())
}
