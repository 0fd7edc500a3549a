//! Warns once about a timestamp that counts seconds instead of milliseconds.

use highwater_client::v1::TopicDescription;
use highwater_types::TimestampMs;
use highwater_types::time_text::timestamp_from_seconds;

use super::input_location::{FileNames, InputLocation};

#[derive(Debug)]
pub(crate) struct TimestampWarnings {
    names: FileNames,
    /// False after the first warning, or if the topic overwrites timestamps with the append time.
    may_warn: bool,
}

impl TimestampWarnings {
    pub(super) fn new(topic: &TopicDescription, names: FileNames) -> Self {
        let kind = topic.configs.iter().find(|config| config.name == "message.timestamp.type");
        Self { names, may_warn: kind.is_none_or(|config| config.value == "CreateTime") }
    }

    pub(super) fn check(&mut self, location: InputLocation, timestamp: TimestampMs) -> Option<String> {
        let in_milliseconds = timestamp_from_seconds(timestamp.0).filter(|_| self.may_warn)?;
        self.may_warn = false;
        Some(format!(
            "warning: {}: timestamp {timestamp} is {}; it looks like seconds, and timestamps count milliseconds: \
             {in_milliseconds} is {}",
            self.names.location(location),
            timestamp.date(),
            in_milliseconds.date()
        ))
    }
}

#[cfg(test)]
mod tests {
    use highwater_client::v1::ConfigEntry;

    use super::*;

    fn warnings(kind: &str) -> TimestampWarnings {
        let name = "message.timestamp.type".to_owned();
        let configs = vec![ConfigEntry { name, value: kind.to_owned(), ..ConfigEntry::default() }];
        TimestampWarnings::new(&TopicDescription { configs, ..Default::default() }, FileNames::new(&[]))
    }

    #[test]
    fn a_timestamp_in_seconds_is_reported_once_unless_the_topic_replaces_it() {
        let mut kept = warnings("CreateTime");
        let place = |line| InputLocation { file: 0, line: Some(line) };
        assert_eq!(kept.check(place(1), TimestampMs(1_766_000_000_000)), None);
        let told = kept.check(place(2), TimestampMs(1_766_000_000)).expect("a time in seconds");
        for part in ["stdin, line 2: timestamp 1766000000 is 1970-01-21", "looks like seconds", "2025-12-17"] {
            assert!(told.contains(part), "{part} is not in {told}");
        }
        assert_eq!(kept.check(place(3), TimestampMs(1_766_000_001)), None, "once is enough");
        assert_eq!(warnings("LogAppendTime").check(place(1), TimestampMs(1_766_000_000)), None);
    }
}
