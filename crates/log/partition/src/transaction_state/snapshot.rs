//! The transactions in a partition's snapshot.

use highwater_storage::RestoreError;
use highwater_types::{Offset, ProducerEpoch, ProducerId, TransactionNumber, mutant};
use prost::Message;

use super::{Open, TransactionState};

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct TransactionsMessage {
    #[prost(message, repeated, tag = "1")]
    last_markers: Vec<LastMarker>,
    #[prost(message, repeated, tag = "2")]
    open: Vec<Span>,
    #[prost(message, repeated, tag = "3")]
    long_aborts: Vec<Span>,
    #[prost(int64, tag = "4")]
    short_aborts_start: i64,
    #[prost(int64, tag = "5")]
    short_aborts_end: i64,
    #[prost(int64, tag = "6")]
    log_start: i64,
    #[prost(int64, tag = "7")]
    records_end: i64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct LastMarker {
    #[prost(sfixed64, tag = "1")]
    producer: i64,
    #[prost(sint32, tag = "2")]
    number: i32,
    #[prost(int64, tag = "3")]
    offset: i64,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Span {
    #[prost(sfixed64, tag = "1")]
    producer: i64,
    #[prost(int64, tag = "2")]
    first: i64,
    /// The offset after the span.
    #[prost(int64, tag = "3")]
    end: i64,
    /// An aborted transaction needs no epoch, and has 0.
    #[prost(int32, tag = "4")]
    epoch: i32,
}

impl TransactionState {
    /// Returns `None` before the first transaction.
    pub(crate) fn snapshot(&self) -> Option<TransactionsMessage> {
        let last_markers = self.producers.iter().filter_map(|(producer, entry)| {
            Some(LastMarker { producer: producer.0, number: entry.ended.0, offset: entry.last_marker?.0 })
        });
        let open = self.producers.iter().filter_map(|(producer, entry)| {
            entry.open.map(|open| Span {
                producer: producer.0,
                first: open.first.0,
                end: open.next.0,
                epoch: open.epoch.0.into(),
            })
        });
        let long_aborts = self.long_aborts.iter().map(|(producer, offsets)| Span {
            producer: producer.0,
            first: offsets.start.0,
            end: offsets.end.0,
            epoch: 0,
        });
        Some(TransactionsMessage {
            records_end: self.records_end?.0,
            last_markers: last_markers.collect(),
            open: open.collect(),
            long_aborts: long_aborts.collect(),
            short_aborts_start: self.short_aborts.start.0,
            short_aborts_end: self.short_aborts.end.0,
            log_start: self.log_start.0,
        })
    }

    pub(crate) fn restore(message: TransactionsMessage) -> Result<Self, RestoreError> {
        let mut state = Self {
            log_start: Offset(message.log_start),
            records_end: Some(Offset(message.records_end)),
            ..Self::default()
        };
        for marker in message.last_markers {
            let entry = state.producers.entry(ProducerId(marker.producer)).or_default();
            entry.ended = TransactionNumber(marker.number);
            entry.decided = entry.ended;
            entry.last_marker = Some(Offset(marker.offset));
        }
        for Span { producer, first, end, epoch } in message.open {
            let epoch = i16::try_from(epoch).map_err(|_| {
                RestoreError(format!("the open transaction of producer {producer} has the epoch {epoch}"))
            })?;
            let open =
                Open { epoch: ProducerEpoch(epoch), first: Offset(first), next: Offset(end), position: None };
            state.producers.entry(ProducerId(producer)).or_default().open = Some(open);
        }
        // The indexes come from the entries, so that they agree with them whatever the snapshot repeats.
        for (producer, entry) in &state.producers {
            state.last_markers.extend(entry.last_marker.map(|marker| (marker, *producer)));
            state.open.extend(entry.open.map(|open| (open.first, *producer)));
        }
        if !mutant!(AbortsForgotten) {
            state.short_aborts = Offset(message.short_aborts_start)..Offset(message.short_aborts_end);
            for span in message.long_aborts {
                state.long_aborts.insert(ProducerId(span.producer), Offset(span.first)..Offset(span.end));
            }
        }
        Ok(state)
    }
}
