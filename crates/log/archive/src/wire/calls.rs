//! The protobuf messages between nodes, and their conversions. Nodes of several releases form one cluster.

use std::time::Duration;

use bytes::Bytes;
use highwater_types::{MetadataVersion, PointNumber, RaftIndex, RestorePointId, TimestampMs};
use prost::{Enumeration, Message, Oneof};

use super::{PartitionEntry, decode, read_entries, read_partition, write_entries, write_partition};
use crate::{FormatError, PointKind, StepAnswer};

#[derive(Clone, PartialEq, Message)]
struct Call {
    #[prost(oneof = "Action", tags = "1, 2, 3, 4, 20")]
    action: Option<Action>,
    /// Only for [`Action::RestoreCluster`].
    #[prost(bool, tag = "21")]
    has_old_access: bool,
}

#[derive(Clone, PartialEq, Oneof)]
enum Action {
    #[prost(message, tag = "1")]
    Step(StepCall),
    #[prost(message, tag = "2")]
    Report(()),
    #[prost(message, tag = "3")]
    WantPoint(PointRequest),
    #[prost(string, tag = "4")]
    RestoreCluster(String),
    #[prost(message, tag = "20")]
    ConfirmReturn(ReturnCall),
}

#[derive(Clone, PartialEq, Message)]
struct StepCall {
    #[prost(enumeration = "Step", tag = "1")]
    step: i32,
    /// Only for [`Step::Capture`].
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(uint64, tag = "3")]
    metadata_version: u64,
    #[prost(message, repeated, tag = "4")]
    partitions: Vec<PartitionEntry>,
    /// Only for [`Step::Pause`].
    #[prost(uint64, tag = "5")]
    pause_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
#[repr(i32)]
enum Step {
    Inventory = 0,
    StartOver = 1,
    Hold = 2,
    Groups = 3,
    Capture = 4,
    Pause = 5,
    Cut = 6,
    Resume = 7,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct PointRequest {
    /// 0 stands for now.
    #[prost(int64, tag = "1")]
    since_ms: i64,
    #[prost(bool, tag = "2")]
    is_full: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ReturnCall {
    #[prost(message, repeated, tag = "1")]
    partitions: Vec<ReturnedPartition>,
    #[prost(uint64, tag = "2")]
    metadata_version: u64,
    #[prost(bool, tag = "3")]
    wants_checkpoint: bool,
}

#[derive(Clone, PartialEq, Message)]
struct ReturnedPartition {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    applied_index: u64,
}

/// All calls share this message. Each kind of answer sets its own fields.
#[derive(Clone, PartialEq, Message)]
struct Answer {
    #[prost(message, repeated, tag = "1")]
    partitions: Vec<PartitionEntry>,
    #[prost(bool, tag = "2")]
    is_busy: bool,
    #[prost(string, optional, tag = "3")]
    failure: Option<String>,
    #[prost(message, required, tag = "4")]
    report: BucketReport,
    #[prost(int64, tag = "5")]
    since_ms: i64,
    #[prost(uint64, tag = "6")]
    metadata_version: u64,
    #[prost(message, repeated, tag = "7")]
    unfinished: Vec<PartitionEntry>,
    #[prost(message, repeated, tag = "8")]
    overtaken: Vec<PartitionEntry>,
    #[prost(bool, tag = "9")]
    has_uploaded: bool,
    #[prost(message, repeated, tag = "10")]
    interrupted: Vec<PartitionEntry>,
    #[prost(message, repeated, tag = "20")]
    returned: Vec<ReturnedPartition>,
}

#[derive(Clone, PartialEq, Message)]
struct BucketReport {
    #[prost(uint64, tag = "1")]
    backlog_bytes: u64,
    #[prost(uint64, tag = "2")]
    cold_bytes: u64,
    #[prost(uint64, tag = "3")]
    borrowed_bytes: u64,
    #[prost(string, repeated, tag = "4")]
    problems: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    lost_objects: Vec<String>,
    #[prost(uint64, tag = "20")]
    returning_bytes: u64,
    #[prost(uint32, tag = "21")]
    returning_replicas: u32,
}

impl crate::Call {
    /// Returns the bytes for another node.
    pub fn encode(&self) -> Bytes {
        let action = match self {
            Self::Step(call) => Action::Step(write_step_call(call)),
            Self::Report => Action::Report(()),
            Self::WantPoint(request) => Action::WantPoint(PointRequest {
                since_ms: request.since.map_or(0, |since| since.0),
                is_full: request.kind == PointKind::Full,
            }),
            Self::RestoreCluster { point, .. } => Action::RestoreCluster(point.to_string()),
            Self::ConfirmReturn(call) => Action::ConfirmReturn(ReturnCall {
                partitions: write_returned(&call.partitions),
                metadata_version: call.metadata_version.0,
                wants_checkpoint: call.wants_checkpoint,
            }),
        };
        let has_old_access = matches!(self, Self::RestoreCluster { has_old_access: true, .. });
        Call { action: Some(action), has_old_access }.encode_to_vec().into()
    }

    /// Reads the bytes of another node.
    ///
    /// # Errors
    /// Returns an error if they are no call that this build knows.
    pub fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        let call: Call = decode(bytes, "call")?;
        Ok(match call.action.ok_or(FormatError::Part("call"))? {
            Action::Step(call) => Self::Step(read_step_call(call)?),
            Action::Report(()) => Self::Report,
            Action::WantPoint(PointRequest { since_ms, is_full }) => {
                let since = (since_ms != 0).then_some(TimestampMs(since_ms));
                let kind = if is_full { PointKind::Full } else { PointKind::Incremental };
                Self::WantPoint(crate::PointRequest { since, kind })
            }
            Action::RestoreCluster(key) => {
                let point = RestorePointId::parse(&key).ok_or(FormatError::Part("name"))?;
                Self::RestoreCluster { point, has_old_access: call.has_old_access }
            }
            Action::ConfirmReturn(call) => Self::ConfirmReturn(crate::ReturnCall {
                partitions: read_returned(&call.partitions)?,
                metadata_version: MetadataVersion(call.metadata_version),
                wants_checkpoint: call.wants_checkpoint,
            }),
        })
    }
}

impl crate::Answer for StepAnswer {
    fn encode(self) -> Bytes {
        encode_answer(&Answer {
            partitions: write_entries(&self.done),
            unfinished: write_entries(&self.unfinished),
            overtaken: write_entries(&self.overtaken),
            interrupted: write_entries(&self.interrupted),
            is_busy: self.is_busy,
            failure: self.failure,
            has_uploaded: self.has_uploaded,
            ..Answer::default()
        })
    }

    fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        let answer = decode_answer(bytes)?;
        Ok(Self {
            done: read_entries(answer.partitions)?,
            unfinished: read_entries(answer.unfinished)?,
            overtaken: read_entries(answer.overtaken)?,
            interrupted: read_entries(answer.interrupted)?,
            is_busy: answer.is_busy,
            failure: answer.failure,
            has_uploaded: answer.has_uploaded,
        })
    }
}

impl crate::Answer for crate::BucketReport {
    fn encode(self) -> Bytes {
        let report = BucketReport {
            backlog_bytes: self.backlog_bytes,
            cold_bytes: self.cold_bytes,
            borrowed_bytes: self.borrowed_bytes,
            problems: self.problems,
            lost_objects: self.lost_objects,
            returning_bytes: self.returning_bytes,
            returning_replicas: self.returning_replicas,
        };
        encode_answer(&Answer { report, ..Answer::default() })
    }

    fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        let report = decode_answer(bytes)?.report;
        Ok(Self {
            backlog_bytes: report.backlog_bytes,
            cold_bytes: report.cold_bytes,
            borrowed_bytes: report.borrowed_bytes,
            problems: report.problems,
            lost_objects: report.lost_objects,
            returning_bytes: report.returning_bytes,
            returning_replicas: report.returning_replicas,
        })
    }
}

impl crate::Answer for TimestampMs {
    fn encode(self) -> Bytes {
        encode_answer(&Answer { since_ms: self.0, ..Answer::default() })
    }

    fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        Ok(Self(decode_answer(bytes)?.since_ms))
    }
}

impl crate::Answer for MetadataVersion {
    fn encode(self) -> Bytes {
        encode_answer(&Answer { metadata_version: self.0, ..Answer::default() })
    }

    fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        Ok(Self(decode_answer(bytes)?.metadata_version))
    }
}

impl crate::Answer for Vec<crate::ReturnedPartition> {
    fn encode(self) -> Bytes {
        encode_answer(&Answer { returned: write_returned(&self), ..Answer::default() })
    }

    fn decode(bytes: Bytes) -> Result<Self, FormatError> {
        read_returned(&decode_answer(bytes)?.returned)
    }
}

fn encode_answer(answer: &Answer) -> Bytes {
    answer.encode_to_vec().into()
}

fn decode_answer(bytes: Bytes) -> Result<Answer, FormatError> {
    decode(bytes, "answer")
}

fn write_step_call(call: &crate::StepCall) -> StepCall {
    let plain = |step: Step| StepCall { step: step.into(), ..StepCall::default() };
    let step = match call.step {
        crate::Step::Inventory => plain(Step::Inventory),
        crate::Step::StartOver => plain(Step::StartOver),
        crate::Step::Hold => plain(Step::Hold),
        crate::Step::Pause(time) => StepCall { pause_ms: time.as_millis() as u64, ..plain(Step::Pause) },
        crate::Step::Groups => plain(Step::Groups),
        crate::Step::Cut => plain(Step::Cut),
        crate::Step::Resume => plain(Step::Resume),
        crate::Step::Capture(PointNumber(number)) => StepCall { number, ..plain(Step::Capture) },
    };
    StepCall { metadata_version: call.metadata_version.0, partitions: write_entries(&call.partitions), ..step }
}

fn read_step_call(call: StepCall) -> Result<crate::StepCall, FormatError> {
    let step = match Step::try_from(call.step).map_err(|_| FormatError::Part("step"))? {
        Step::Inventory => crate::Step::Inventory,
        Step::StartOver => crate::Step::StartOver,
        Step::Hold => crate::Step::Hold,
        Step::Pause => crate::Step::Pause(Duration::from_millis(call.pause_ms)),
        Step::Groups => crate::Step::Groups,
        Step::Cut => crate::Step::Cut,
        Step::Resume => crate::Step::Resume,
        Step::Capture => crate::Step::Capture(PointNumber(call.number)),
    };
    Ok(crate::StepCall {
        step,
        metadata_version: MetadataVersion(call.metadata_version),
        partitions: read_entries(call.partitions)?,
    })
}

fn write_returned(partitions: &[crate::ReturnedPartition]) -> Vec<ReturnedPartition> {
    let write = |partition: &crate::ReturnedPartition| ReturnedPartition {
        id: write_partition(partition.id),
        applied_index: partition.applied_index.0,
    };
    partitions.iter().map(write).collect()
}

fn read_returned(partitions: &[ReturnedPartition]) -> Result<Vec<crate::ReturnedPartition>, FormatError> {
    let read = |partition: &ReturnedPartition| {
        let applied_index = RaftIndex(partition.applied_index);
        read_partition(&partition.id).map(|id| crate::ReturnedPartition { id, applied_index })
    };
    partitions.iter().map(read).collect()
}
