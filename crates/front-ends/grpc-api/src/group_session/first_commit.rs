//! Commits the offset that LATEST or a time stood for, before the client learns of it. The same position means a later
//! offset each time, so a resumed session or the partition's next owner would otherwise skip records.

use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::forward::missing_result;
use highwater_gateway::{BrokerError, Session, StartAt};
use highwater_proto::v1;
use highwater_types::ErrorCode;

use super::commit_queue::Committer;
use super::partition_cursor::Key;
use super::start_offset::{Found, StartOffset, StartQuery, find_committed, find_start};

/// Like [`find_start`]. A partition fails if its start offset has yet to be committed.
pub(super) async fn find_lasting_start(
    caller: Session,
    group: String,
    committer: Committer,
    query: StartQuery,
) -> Found {
    let moves = matches!(query.position, StartAt::Latest | StartAt::Time(_));
    let is_new: Vec<bool> =
        query.partitions.iter().map(|(_, committed)| moves && committed.is_none()).collect();
    let topic = query.topic.clone();
    let mut found = find_start(caller.clone(), query).await;
    let Found::Start(starts) = &mut found else { return found };
    let places: Vec<usize> =
        (0..starts.len()).filter(|place| is_new[*place] && starts[*place].1.is_ok()).collect();
    if places.is_empty() {
        return found;
    }
    // An earlier attempt or another session of this member may have committed meanwhile. Its offset must stay.
    let asked: Vec<(Key, String)> = places.iter().map(|place| (starts[*place].0, topic.clone())).collect();
    let Found::Committed(committed) = find_committed(caller.clone(), group.clone(), asked).await else {
        unreachable!("committed offsets were requested");
    };
    let (mut uncommitted, mut offsets) = (Vec::new(), Vec::new());
    for (place, (key, committed)) in places.into_iter().zip(committed) {
        if let Some(committed) = committed.transpose() {
            starts[place].1 = committed.map(|(offset, _)| StartOffset { offset, lost_records: 0 });
        } else if let Ok(start) = &starts[place].1 {
            uncommitted.push(place);
            offsets.push(v1::OffsetCommit {
                topic: topic.clone(),
                topic_id: key.partition.topic.to_string(),
                partition: key.partition.index.0,
                offset: start.offset.0,
                ..Default::default()
            });
        }
    }
    if offsets.is_empty() {
        return found;
    }
    let (member_id, epoch) = committer;
    let request = v1::CommitOffsetsRequest {
        group: group.clone(),
        member_id,
        member_epoch: epoch.0,
        offsets,
        transaction: None,
    };
    let answer = caller.commit_offsets(request).await;
    let mut at_limit = None;
    for (index, place) in uncommitted.into_iter().enumerate() {
        let Some(error) = error_at(&answer, index) else { continue };
        if error.code == ErrorCode::Throttled {
            at_limit = Some(error.clone());
        }
        starts[place].1 = Err(error);
    }
    // Other errors pass with an election or a rebalance.
    if let Some(error) = at_limit {
        tracing::warn!(group, topic, %error, "partitions wait until their start offsets can be committed");
    }
    found
}

fn error_at(answer: &Result<v1::CommitOffsetsResponse, BrokerError>, index: usize) -> Option<BrokerError> {
    match answer.as_ref().map(|answer| answer.results.get(index)) {
        Ok(Some(result)) => result.error.clone().map(from_detail),
        Ok(None) => Some(missing_result()),
        Err(error) => Some(error.clone()),
    }
}
