//! The transactions in a partition's snapshot.

use highwater_types::{Offset, ProducerEpoch, ProducerId, TransactionNumber, mutant};
use prost::Message;

use super::{Entry, Open, TransactionState};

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
    /// Exclusive.
    #[prost(int64, tag = "3")]
    end: i64,
    /// Only of an open transaction.
    #[prost(int32, tag = "4")]
    epoch: i32,
}

impl TransactionState {
    /// Returns `None` before the first transaction, so that older versions can read the snapshot.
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
}

impl From<TransactionsMessage> for TransactionState {
    fn from(message: TransactionsMessage) -> Self {
        let mut state = Self {
            log_start: Offset(message.log_start),
            records_end: Some(Offset(message.records_end)),
            ..Self::default()
        };
        for marker in message.last_markers {
            let (ended, last_marker) = (TransactionNumber(marker.number), Some(Offset(marker.offset)));
            state.producers.insert(
                ProducerId(marker.producer),
                Entry { ended, decided: ended, last_marker, ..Entry::default() },
            );
        }
        state.last_markers.extend(
            state.producers.iter().filter_map(|(producer, entry)| Some((entry.last_marker?, *producer))),
        );
        for Span { producer, first, end, epoch } in message.open {
            let open = Open {
                epoch: ProducerEpoch(epoch as i16),
                first: Offset(first),
                next: Offset(end),
                position: None,
            };
            state.producers.entry(ProducerId(producer)).or_default().open = Some(open);
            state.open.insert(open.first, ProducerId(producer));
        }
        if !mutant!(AbortsForgotten) {
            state.short_aborts = Offset(message.short_aborts_start)..Offset(message.short_aborts_end);
            for span in message.long_aborts {
                state.long_aborts.insert(ProducerId(span.producer), Offset(span.first)..Offset(span.end));
            }
        }
        state
    }
}
