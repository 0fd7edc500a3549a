//! Collects the events that Kafka's verifiable clients print, one JSON object per line, and checks them for
//! violations.

use std::collections::BTreeMap;

use highwater_checker::Violation;
use serde::Deserialize;

use super::KafkaStats;

/// Maximum number of examples per violation.
const EXAMPLES_MAX: usize = 5;

/// An event that is checked. Other events, such as rebalances, are ignored.
#[derive(Debug, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
enum Event {
    ProducerSendSuccess {
        #[serde(flatten)]
        place: Place,
        value: String,
    },
    ProducerSendError {
        value: String,
        exception: String,
        message: Option<String>,
    },
    RecordData {
        #[serde(flatten)]
        place: Place,
        value: String,
    },
    #[serde(other)]
    Other,
}

/// Position of a record in the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct Place {
    pub(super) partition: u32,
    pub(super) offset: i64,
}

/// The records that the programs reported.
#[derive(Debug, Default)]
pub(super) struct Events {
    acknowledged: BTreeMap<Place, String>,
    received: BTreeMap<Place, String>,
    problems: Vec<(Violation, String)>,
}

impl Events {
    /// Adds an event. Ignores lines that are not events.
    pub(super) fn add(&mut self, line: &str) {
        let (records, place, value) = match serde_json::from_str(line) {
            Ok(Event::ProducerSendSuccess { place, value }) => (&mut self.acknowledged, place, value),
            Ok(Event::RecordData { place, value }) => (&mut self.received, place, value),
            Ok(Event::ProducerSendError { value, exception, message }) => {
                let what = format!("record {value} failed: {exception}: {}", message.unwrap_or_default());
                return self.problems.push((Violation::ErrorSurfaced, what));
            }
            Ok(Event::Other) | Err(_) => return,
        };
        if let Some(other) = records.insert(place, value.clone()).filter(|other| *other != value) {
            let what = format!("{place:?} was reported for record {other} and for record {value}");
            self.problems.push((Violation::OffsetConflict, what));
        }
    }

    /// Returns whether the group has received every acknowledged record.
    pub(super) fn is_received(&self) -> bool {
        self.acknowledged.keys().all(|place| self.received.contains_key(place))
    }

    pub(super) fn stats(&self) -> KafkaStats {
        KafkaStats { acknowledged: self.acknowledged.len(), received: self.received.len() }
    }

    /// Compares the events with the stored records. Returns all violations.
    pub(super) fn compare(&self, stored: &BTreeMap<Place, String>) -> Vec<(Violation, String)> {
        let mut problems = self.problems.clone();
        if self.acknowledged.is_empty() {
            problems.push((Violation::NotHealed, "the producer got no acknowledgement".to_owned()));
        }
        let differs = |records: &BTreeMap<Place, String>, other: &BTreeMap<Place, String>| {
            let missing = records.iter().filter(|(place, value)| other.get(place) != Some(value));
            missing.map(|(place, value)| format!("record {value} at {place:?}")).collect::<Vec<_>>()
        };
        let mut places: BTreeMap<&str, Vec<Place>> = BTreeMap::new();
        for (place, value) in stored {
            places.entry(value).or_default().push(*place);
        }
        let copies = places.iter().filter(|(_, places)| places.len() > 1);
        for (violation, what, records) in [
            (Violation::Lost, "acknowledged and not stored there", differs(&self.acknowledged, stored)),
            (Violation::Corrupted, "received and not stored there", differs(&self.received, stored)),
            (
                Violation::Unprocessed,
                "never received by the group",
                differs(&self.acknowledged, &self.received),
            ),
            (
                Violation::Duplicated,
                "stored more than once",
                copies.map(|(value, places)| format!("record {value} at {places:?}")).collect(),
            ),
        ] {
            if !records.is_empty() {
                let examples = records[..records.len().min(EXAMPLES_MAX)].join(", ");
                problems.push((violation, format!("{} records were {what}: {examples}", records.len())));
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACKNOWLEDGED: &str = r#"{"timestamp":1,"name":"producer_send_success","key":null,"value":"7","topic":"kafka","partition":1,"offset":3}"#;
    const RECEIVED: &str = r#"{"timestamp":2,"name":"record_data","key":null,"value":"7","topic":"kafka","partition":1,"offset":3}"#;
    const FAILED: &str = r#"{"timestamp":3,"name":"producer_send_error","key":null,"value":"8","topic":"kafka","exception":"class E","message":"late"}"#;

    fn events(lines: &[&str]) -> Events {
        let mut events = Events::default();
        lines.iter().for_each(|line| events.add(line));
        events
    }

    fn stored(records: &[(i64, &str)]) -> BTreeMap<Place, String> {
        records
            .iter()
            .map(|(offset, value)| (Place { partition: 1, offset: *offset }, (*value).into()))
            .collect()
    }

    fn violations(events: &Events, records: &[(i64, &str)]) -> Vec<Violation> {
        events.compare(&stored(records)).into_iter().map(|(violation, _)| violation).collect()
    }

    #[test]
    fn a_record_that_is_stored_once_and_received_is_fine() {
        let all =
            events(&[r#"{"timestamp":0,"name":"startup_complete"}"#, "a log line", ACKNOWLEDGED, RECEIVED]);
        assert!(all.is_received());
        assert_eq!(violations(&all, &[(3, "7")]), []);
    }

    #[test]
    fn each_broken_promise_is_found() {
        let unread = events(&[ACKNOWLEDGED]);
        assert!(!unread.is_received());
        assert_eq!(violations(&unread, &[(3, "7")]), [Violation::Unprocessed]);
        let all = events(&[ACKNOWLEDGED, RECEIVED]);
        assert_eq!(violations(&all, &[]), [Violation::Lost, Violation::Corrupted]);
        assert_eq!(violations(&all, &[(3, "7"), (4, "7")]), [Violation::Duplicated]);
        assert_eq!(
            violations(&events(&[ACKNOWLEDGED, RECEIVED, FAILED]), &[(3, "7")]),
            [Violation::ErrorSurfaced]
        );
        assert_eq!(violations(&events(&[]), &[]), [Violation::NotHealed]);
    }
}
