//! The routes for a topic and its records.

mod decoder;
mod decoder_choice;
mod encoder;
mod field;
mod filter;
mod key;
mod newest_of_key;
mod operand;
mod reader;
mod search;
mod start;
mod tail;
mod write;

use highwater_gateway::forward::Origin;
use highwater_proto::v1;
use highwater_proto::v1::describe_topics_result::Result as Described;
use highwater_types::limits::ELECTION_PATIENCE;
use tokio::time::Instant;
use tokio::time::timeout;

pub(crate) use self::encoder::encode;
pub use self::field::finds_field;
pub(crate) use self::filter::SEARCH_THREADS_MAX;
use self::reader::Reader;
pub(crate) use self::start::get_time;
pub(crate) use self::tail::tail;
pub(crate) use self::write::{write, write_list, write_one};
use crate::binding::wait_time;
use crate::caller::Caller;
use crate::content::from_json;
use crate::failure::Failure;

pub(crate) async fn read(caller: &Caller, request: v1::ReadRecordsRequest) -> Result<v1::RecordPage, Failure> {
    let waits_until = Instant::now() + wait_time(request.wait_ms)?;
    let session = caller.api.gateway.session(caller.rights.clone(), Origin::Client);
    // The reader is kept, because a start at the latest record would otherwise move on.
    let (mut reader, mut patience) = (None, session.patience());
    loop {
        let attempt = async {
            let reader = match &mut reader {
                Some(reader) => reader,
                none => none.insert(Reader::open(caller.clone(), request.clone()).await?),
            };
            reader.next_page(waits_until.saturating_duration_since(Instant::now())).await
        };
        match attempt.await {
            Err(failure) if patience.pause_after_read(&failure.detail).await => {}
            page => return page,
        }
    }
}

pub(crate) async fn erase(
    caller: &Caller,
    request: v1::EraseRecordsRequest,
) -> Result<v1::EraseKeyResponse, Failure> {
    let v1::EraseRecordsRequest { topic, key, key_base64, expected_offset } = request;
    let key = from_json("key", key, key_base64)?;
    let request = v1::EraseKeyRequest { topic, topic_id: String::new(), key, expected_offset };
    Ok(caller.admin().erase_key(request).await?.into_inner())
}

pub(crate) async fn get_topic(
    caller: &Caller,
    request: v1::GetTopicRequest,
) -> Result<v1::TopicDescription, Failure> {
    let v1::GetTopicRequest { topic, min_metadata_version } = request;
    describe(
        caller,
        v1::DescribeTopicsRequest { names: vec![topic], include_offsets: true, min_metadata_version },
    )
    .await
}

async fn describe(
    caller: &Caller,
    request: v1::DescribeTopicsRequest,
) -> Result<v1::TopicDescription, Failure> {
    let ask = || async {
        let result = caller.admin().describe_topics(request.clone()).await?.into_inner().results.pop();
        result.and_then(|result| result.result).ok_or_else(Failure::incomplete_response)
    };
    let mut described = ask().await?;
    // Behind a load balancer, another node may have created the topic a moment ago.
    if matches!(described, Described::Error(_))
        && matches!(timeout(ELECTION_PATIENCE, caller.api.gateway.cluster().refresh()).await, Ok(Ok(())))
    {
        described = ask().await?;
    }
    match described {
        Described::Topic(topic) => Ok(topic),
        Described::Error(error) => Err(error.into()),
    }
}
