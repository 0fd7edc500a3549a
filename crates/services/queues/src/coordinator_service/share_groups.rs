//! Converts gRPC messages for the coordinators of share groups.

use std::ops::Range;
use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{
    CrowdingKey, Death, DeliveredRecords, Gaps, HeldRecord, Outcome, PartitionLog, RecordCopy, ReturnedRecord,
    ShareConsumer, ShareCopies, ShareDelivery, ShareDescription, ShareJoin, ShareSettle, ShareTake, Unfinished,
};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_proto::internal::v1;
use highwater_types::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId};

pub(crate) fn write_log(log: PartitionLog) -> v1::SharedLog {
    let PartitionLog { partition, start, end, epoch, gaps } = log;
    v1::SharedLog {
        topic_id: partition.topic.0.as_bytes().to_vec().into(),
        partition: partition.index.0,
        start: start.0,
        end: end.0,
        epoch: epoch.map(|epoch| epoch.0),
        gapless: gaps == Gaps::Absent,
    }
}

pub(crate) fn read_log(log: Option<v1::SharedLog>) -> Result<PartitionLog, BrokerError> {
    let log = log.ok_or_else(|| BrokerError::invalid_request("the field 'log' is not set"))?;
    let partition = read_partition(&log.topic_id, log.partition)?;
    let epoch = log.epoch.map(LeaderEpoch);
    let gaps = if log.gapless { Gaps::Absent } else { Gaps::Possible };
    Ok(PartitionLog { partition, start: Offset(log.start), end: Offset(log.end), epoch, gaps })
}

pub(super) fn read_partition(topic: &[u8], partition: u32) -> Result<PartitionId, BrokerError> {
    let topic =
        <[u8; 16]>::try_from(topic).map_err(|_| BrokerError::invalid_request("a topic id has 16 bytes"))?;
    Ok(PartitionId { topic: TopicId(uuid::Uuid::from_bytes(topic)), index: PartitionIndex(partition) })
}

fn write_range(range: &Range<Offset>) -> v1::RecordRange {
    v1::RecordRange { first: range.start.0, count: range.end.0.abs_diff(range.start.0), epoch: None }
}

fn write_delivered(records: &DeliveredRecords) -> v1::RecordRange {
    v1::RecordRange { epoch: records.epoch.map(|epoch| epoch.0), ..write_range(&records.offsets) }
}

fn read_delivered(partition: PartitionId, range: v1::RecordRange) -> Result<DeliveredRecords, BrokerError> {
    Ok(DeliveredRecords { partition, offsets: read_range(range)?, epoch: range.epoch.map(LeaderEpoch) })
}

fn read_range(range: v1::RecordRange) -> Result<Range<Offset>, BrokerError> {
    let end = range.first.checked_add_unsigned(range.count).filter(|_| range.first >= 0);
    let end =
        end.ok_or_else(|| BrokerError::invalid_request("a range of records begins below 0 or is too long"))?;
    Ok(Offset(range.first)..Offset(end))
}

pub(crate) fn write_join(request: ShareJoin, ordered: bool) -> v1::JoinRequest {
    v1::JoinRequest {
        group: request.group.as_str().to_owned(),
        consumer: request.consumer.as_str().to_owned(),
        capacity: request.capacity,
        priority: request.priority,
        exclusive: request.is_exclusive,
        takes_one: request.takes_one,
        keeps_queue: request.keeps_queue,
        worker: request.is_worker,
        ordered,
        log: request.logs.first().copied().map(write_log),
        held: request.held.iter().map(write_delivered).collect(),
    }
}

pub(crate) fn read_join(request: v1::JoinRequest) -> Result<ShareJoin, BrokerError> {
    let log = read_log(request.log)?;
    let held = request.held.into_iter().map(|range| read_delivered(log.partition, range));
    Ok(ShareJoin {
        group: GroupName::new(&request.group)?,
        consumer: MemberId::new(&request.consumer)?,
        capacity: request.capacity,
        priority: request.priority,
        is_exclusive: request.exclusive,
        takes_one: request.takes_one,
        keeps_queue: request.keeps_queue,
        is_worker: request.worker,
        logs: vec![log],
        held: held.collect::<Result<_, BrokerError>>()?,
    })
}

pub(crate) fn read_take(request: &v1::TakeRequest) -> Result<ShareTake, BrokerError> {
    Ok(ShareTake {
        group: GroupName::new(&request.group)?,
        consumer: MemberId::new(&request.consumer)?,
        capacity: request.capacity,
        is_paused: request.paused,
        received: request.received,
    })
}

pub(crate) fn write_take(request: ShareTake, wait_max: Duration) -> v1::TakeRequest {
    v1::TakeRequest {
        group: request.group.as_str().to_owned(),
        consumer: request.consumer.as_str().to_owned(),
        capacity: request.capacity,
        received: request.received,
        max_wait_ms: u32::try_from(wait_max.as_millis()).unwrap_or(u32::MAX),
        paused: request.is_paused,
    }
}

/// Converts a report of outcomes. All of them are for records from `partition`.
pub(crate) fn write_settle(partition: PartitionId, settle: &ShareSettle) -> v1::SettleRequest {
    let mut request = v1::SettleRequest {
        group: settle.group.as_str().to_owned(),
        consumer: settle.consumer.as_str().to_owned(),
        topic_id: partition.topic.0.as_bytes().to_vec().into(),
        partition: partition.index.0,
        deliveries: settle.deliveries.clone(),
        ..v1::SettleRequest::default()
    };
    for (records, outcome) in &settle.outcomes {
        match outcome {
            Outcome::Finished => request.finished.push(write_delivered(records)),
            Outcome::Stranded(death) => request
                .stranded
                .push(v1::StrandedRange { records: Some(write_delivered(records)), death: *death as u32 }),
            Outcome::Unseen => request.unseen.push(write_delivered(records)),
            Outcome::Returned { delay } => request.returned.push(v1::ReturnedRange {
                records: Some(write_delivered(records)),
                delay_ms: u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
            }),
        }
    }
    request
}

pub(crate) fn read_settle(request: v1::SettleRequest) -> Result<ShareSettle, BrokerError> {
    let partition = read_partition(&request.topic_id, request.partition)?;
    let read = |range, outcome| Ok((read_delivered(partition, range)?, outcome));
    let finished = request.finished.into_iter().map(|range| read(range, Outcome::Finished));
    let unseen = request.unseen.into_iter().map(|range| read(range, Outcome::Unseen));
    let returned = request.returned.into_iter().map(|returned| {
        let delay = Duration::from_millis(returned.delay_ms);
        read(returned.records.unwrap_or_default(), Outcome::Returned { delay })
    });
    let stranded = request
        .stranded
        .into_iter()
        .map(|stranded| read(stranded.records.unwrap_or_default(), read_stranded(stranded.death)?));
    Ok(ShareSettle {
        group: GroupName::new(&request.group)?,
        consumer: MemberId::new(&request.consumer)?,
        deliveries: request.deliveries,
        outcomes: finished.chain(unseen).chain(returned).chain(stranded).collect::<Result<_, BrokerError>>()?,
    })
}

pub(super) fn read_stranded(death: u32) -> Result<Outcome, BrokerError> {
    let unknown =
        || BrokerError::invalid_request(format!("this version knows no reason {death} for a dead letter"));
    Death::of_number(death).map(Outcome::Stranded).ok_or_else(unknown)
}

/// Returns the request for the next records that a report of outcomes can include.
pub(crate) fn read_take_in_settle(request: &v1::SettleRequest) -> Result<Option<ShareTake>, BrokerError> {
    let Some(capacity) = request.capacity else { return Ok(None) };
    Ok(Some(ShareTake {
        group: GroupName::new(&request.group)?,
        consumer: MemberId::new(&request.consumer)?,
        capacity,
        is_paused: false,
        received: request.received,
    }))
}

pub(crate) fn write_deliveries(deliveries: &[ShareDelivery]) -> v1::Deliveries {
    let record = |delivery: &ShareDelivery| v1::Delivery {
        number: delivery.number,
        offset: delivery.offset.0,
        returns: delivery.returns,
        redelivered: delivery.is_redelivered,
        epoch: delivery.epoch.map(|epoch| epoch.0),
    };
    v1::Deliveries { records: deliveries.iter().map(record).collect() }
}

/// Converts deliveries from the coordinator of a share group. All of them are from `partition`.
pub(crate) fn read_deliveries(
    partition: Option<PartitionId>,
    deliveries: v1::Deliveries,
) -> Vec<ShareDelivery> {
    let Some(partition) = partition else { return Vec::new() };
    let delivery = |record: v1::Delivery| ShareDelivery {
        number: record.number,
        partition,
        offset: Offset(record.offset),
        returns: record.returns,
        is_redelivered: record.redelivered,
        epoch: record.epoch.map(LeaderEpoch),
    };
    deliveries.records.into_iter().map(delivery).collect()
}

pub(crate) fn write_description(described: ShareDescription) -> v1::DescribeResponse {
    let ShareDescription { consumers, held, returned, newest, crowding_key } = described;
    let consumer = |found: ShareConsumer| v1::ShareConsumer {
        consumer: found.consumer.as_str().to_owned(),
        capacity: found.capacity,
        held: found.held,
    };
    let held = held.into_iter().map(|record| v1::HeldRecord {
        offset: record.offset.0,
        consumer: record.consumer.as_str().to_owned(),
        since_ms: record.since.map(|since| since.0),
        returns: record.returns,
    });
    let returned = returned.into_iter().map(|record| v1::ReturnedRecord {
        offset: record.offset.0,
        returns: record.returns,
        ready_ms: record.ready_at.0,
    });
    v1::DescribeResponse {
        consumers: consumers.into_iter().map(consumer).collect(),
        held: held.collect(),
        returned: returned.collect(),
        crowding_key: crowding_key.map(|key| v1::RecordRange {
            first: key.head.0,
            count: key.records,
            epoch: None,
        }),
        newest: newest.iter().map(write_range).collect(),
    }
}

pub(crate) fn read_description(described: v1::DescribeResponse) -> Result<ShareDescription, BrokerError> {
    let v1::DescribeResponse { consumers, held, returned, newest, crowding_key } = described;
    let consumers = consumers.into_iter().map(|found| {
        let consumer = MemberId::new(&found.consumer)?;
        Ok(ShareConsumer { consumer, capacity: found.capacity, held: found.held })
    });
    let held = held.into_iter().map(|record| {
        Ok(HeldRecord {
            offset: Offset(record.offset),
            consumer: MemberId::new(&record.consumer)?,
            since: record.since_ms.map(TimestampMs),
            returns: record.returns,
        })
    });
    let returned = returned.into_iter().map(|record| ReturnedRecord {
        offset: Offset(record.offset),
        returns: record.returns,
        ready_at: TimestampMs(record.ready_ms),
    });
    Ok(ShareDescription {
        consumers: consumers.collect::<Result<_, BrokerError>>()?,
        held: held.collect::<Result<_, BrokerError>>()?,
        returned: returned.collect(),
        crowding_key: crowding_key.map(|key| CrowdingKey { head: Offset(key.first), records: key.count }),
        newest: newest.into_iter().map(read_range).collect::<Result<_, _>>()?,
    })
}

pub(crate) fn write_list_unfinished(
    group: &GroupName,
    partition: PartitionId,
    offsets: &Range<Offset>,
) -> v1::ListUnfinishedRequest {
    v1::ListUnfinishedRequest {
        group: group.as_str().to_owned(),
        topic_id: partition.topic.0.as_bytes().to_vec().into(),
        partition: partition.index.0,
        records: Some(write_range(offsets)),
    }
}

pub(crate) fn read_list_unfinished(
    request: &v1::ListUnfinishedRequest,
) -> Result<(GroupName, PartitionId, Range<Offset>), BrokerError> {
    let partition = read_partition(&request.topic_id, request.partition)?;
    Ok((GroupName::new(&request.group)?, partition, read_range(request.records.unwrap_or_default())?))
}

pub(crate) fn write_unfinished(unfinished: &Unfinished) -> v1::ListUnfinishedResponse {
    v1::ListUnfinishedResponse {
        records: unfinished.ranges.iter().map(write_range).collect(),
        copies: unfinished.copies.iter().map(write_copy).collect(),
        copies_left: u32::try_from(unfinished.copies_left).unwrap_or(u32::MAX),
    }
}

pub(crate) fn read_unfinished(response: v1::ListUnfinishedResponse) -> Result<Unfinished, BrokerError> {
    Ok(Unfinished {
        ranges: response.records.into_iter().map(read_range).collect::<Result<_, _>>()?,
        copies: response.copies.iter().map(read_copy).collect(),
        copies_left: response.copies_left as usize,
    })
}

pub(crate) fn write_copies(request: &ShareCopies) -> v1::StoreCopiesRequest {
    v1::StoreCopiesRequest {
        group: request.group.as_str().to_owned(),
        log: Some(write_log(request.log)),
        copies: request.copies.iter().map(write_copy).collect(),
    }
}

pub(crate) fn read_copies(request: v1::StoreCopiesRequest) -> Result<ShareCopies, BrokerError> {
    let copies = request.copies.iter().map(read_copy).collect();
    Ok(ShareCopies { group: GroupName::new(&request.group)?, log: read_log(request.log)?, copies })
}

fn write_copy(copy: &RecordCopy) -> v1::RecordCopy {
    v1::RecordCopy { original: copy.original.0, copy: copy.copy.0 }
}

fn read_copy(copy: &v1::RecordCopy) -> RecordCopy {
    RecordCopy { original: Offset(copy.original), copy: Offset(copy.copy) }
}
