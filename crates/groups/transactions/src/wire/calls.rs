//! What one node sends to another: a call to a coordinator, or a coordinator's markers to the leader of participants.

use highwater_types::{PartitionIndex, TimestampMs, TransactionNumber};
use prost::{Message, Oneof};

use super::{DecodeError, MarkersMessage, PartitionMessage, ProducerMessage};
use crate::{
    Abort, Action, Call, Describe, End, Enlist, Init, List, Markers, Outcome, Request, TransactionFilter,
};

impl<R: Request> Call<R> {
    /// Encodes the call for the coordinator's node.
    pub fn to_bytes(&self) -> Vec<u8> {
        let action = self.request.action();
        let aborted_since_ms = match action {
            Action::List(List { filter: TransactionFilter::AbortedSince(time) }) => Some(time.0),
            _ => None,
        };
        let action = Some(ActionMessage::new(action));
        CallMessage { shard: self.shard.0, id: self.id.clone(), action, aborted_since_ms }.encode_to_vec()
    }
}

impl Call<Action> {
    /// Decodes the call of another node.
    ///
    /// # Errors
    /// Returns an error if the call is damaged or from a newer version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let CallMessage { shard, id, action, aborted_since_ms } = CallMessage::decode(bytes)?;
        let Some(action) = action else { return Err(DecodeError::UnknownAction { id }) };
        Ok(Self { shard: PartitionIndex(shard), id, request: action.read(aborted_since_ms.map(TimestampMs))? })
    }
}

impl Markers {
    /// Encodes the markers for another node.
    pub fn to_bytes(&self) -> Vec<u8> {
        MarkersMessage::new(self).encode_to_vec()
    }

    /// Decodes the markers of another node.
    ///
    /// # Errors
    /// Returns an error if they are damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        MarkersMessage::decode(bytes)?.read()
    }
}

#[derive(Message)]
struct CallMessage {
    #[prost(uint32, tag = "1")]
    shard: u32,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(oneof = "ActionMessage", tags = "3, 4, 5, 6, 7, 8")]
    action: Option<ActionMessage>,
    /// Narrows a list of all ids. It is no action of its own, because a released version would refuse that.
    #[prost(int64, optional, tag = "9")]
    aborted_since_ms: Option<i64>,
}

#[derive(Oneof)]
enum ActionMessage {
    #[prost(message, tag = "3")]
    Init(InitMessage),
    #[prost(message, tag = "4")]
    Enlist(EnlistMessage),
    #[prost(message, tag = "5")]
    End(EndMessage),
    #[prost(int32, tag = "6")]
    AbortNumber(i32),
    #[prost(message, tag = "7")]
    Describe(()),
    #[prost(bool, tag = "8")]
    ListOnlyUnfinished(bool),
}

#[derive(Message)]
struct InitMessage {
    #[prost(uint32, tag = "1")]
    timeout_ms: u32,
    #[prost(message, optional, tag = "2")]
    current: Option<ProducerMessage>,
}

#[derive(Message)]
struct EnlistMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(message, repeated, tag = "2")]
    participants: Vec<PartitionMessage>,
    #[prost(bool, tag = "3")]
    only_verifies: bool,
}

#[derive(Message)]
struct EndMessage {
    #[prost(message, required, tag = "1")]
    producer: ProducerMessage,
    #[prost(bool, tag = "2")]
    is_commit: bool,
    #[prost(bool, tag = "3")]
    ends_epoch: bool,
    #[prost(bool, tag = "4")]
    awaits_markers: bool,
}

impl ActionMessage {
    fn new(action: Action) -> Self {
        match action {
            Action::Init(Init { timeout_ms, current }) => {
                Self::Init(InitMessage { timeout_ms, current: current.map(ProducerMessage::new) })
            }
            Action::Enlist(Enlist { producer, participants, only_verifies }) => Self::Enlist(EnlistMessage {
                producer: ProducerMessage::new(producer),
                participants: PartitionMessage::list(&participants),
                only_verifies,
            }),
            Action::End(End { producer, outcome, ends_epoch, awaits_markers }) => Self::End(EndMessage {
                producer: ProducerMessage::new(producer),
                is_commit: outcome == Outcome::Commit,
                ends_epoch,
                awaits_markers,
            }),
            Action::Abort(Abort { number }) => Self::AbortNumber(number.0),
            Action::Describe(Describe) => Self::Describe(()),
            Action::List(List { filter }) => Self::ListOnlyUnfinished(filter == TransactionFilter::Unfinished),
        }
    }

    fn read(self, aborted_since: Option<TimestampMs>) -> Result<Action, DecodeError> {
        Ok(match self {
            Self::Init(InitMessage { timeout_ms, current }) => {
                Action::Init(Init { timeout_ms, current: current.map(ProducerMessage::read).transpose()? })
            }
            Self::Enlist(EnlistMessage { producer, participants, only_verifies }) => Action::Enlist(Enlist {
                producer: producer.read()?,
                participants: PartitionMessage::read_list(participants),
                only_verifies,
            }),
            Self::End(EndMessage { producer, is_commit, ends_epoch, awaits_markers }) => Action::End(End {
                producer: producer.read()?,
                outcome: Outcome::from_commit_flag(is_commit),
                ends_epoch,
                awaits_markers,
            }),
            Self::AbortNumber(number) => Action::Abort(Abort { number: TransactionNumber(number) }),
            Self::Describe(()) => Action::Describe(Describe),
            Self::ListOnlyUnfinished(true) => Action::List(List { filter: TransactionFilter::Unfinished }),
            Self::ListOnlyUnfinished(false) => Action::List(List {
                filter: aborted_since.map_or(TransactionFilter::All, TransactionFilter::AbortedSince),
            }),
        })
    }
}
