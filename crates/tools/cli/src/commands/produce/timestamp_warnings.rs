//! Warns about records that retention will soon delete. Their timestamps are older than the topic's retention
//! time, or contain seconds instead of milliseconds.

use std::time::Duration;

use highwater_client::v1::TopicDescription;
use highwater_types::TimestampMs;
use highwater_types::time_text::timestamp_from_seconds;

use super::input_location::{FileNames, InputLocation};
use crate::output::{counted, span};

#[derive(Debug)]
pub(crate) struct TimestampWarnings {
    topic: String,
    names: FileNames,
    /// Retention time of the topic. `None` if it is unlimited, or if the topic overwrites timestamps with the
    /// append time.
    retention_ms: Option<i64>,
    /// Number of records older than the retention time.
    expired: u64,
    is_shown: bool,
}

impl TimestampWarnings {
    pub(super) fn new(topic: &TopicDescription, names: FileNames) -> Self {
        let config = |name: &str| topic.configs.iter().find(|config| config.name == name);
        let is_of_producer = config("message.timestamp.type").is_none_or(|config| config.value == "CreateTime");
        let retention_ms = config("retention.ms").and_then(|config| config.value.parse::<i64>().ok());
        Self {
            topic: topic.name.clone(),
            names,
            retention_ms: retention_ms.filter(|ms| *ms >= 0 && is_of_producer),
            expired: 0,
            is_shown: !is_of_producer,
        }
    }

    /// Checks a record's timestamp. Returns a warning the first time that a timestamp looks like seconds or is
    /// older than the retention time.
    pub(super) fn check(
        &mut self,
        location: InputLocation,
        timestamp: TimestampMs,
        now: TimestampMs,
    ) -> Option<String> {
        let kept = self.retention_ms.filter(|kept| timestamp.0 < now.0.saturating_sub(*kept));
        self.expired += u64::from(kept.is_some());
        let seconds = timestamp_from_seconds(timestamp.0);
        if self.is_shown || (kept.is_none() && seconds.is_none()) {
            return None;
        }
        self.is_shown = true;
        let (location, date) = (self.names.location(location), timestamp.date());
        let looks = seconds.map(|time| {
            let meant = time.date();
            format!("; it looks like seconds, and timestamps count milliseconds: {time} is {meant}")
        });
        let goes = kept.map(|kept| {
            format!(
                "; {} deletes it soon, because it keeps records for {} (retention.ms)",
                self.topic,
                self.span(kept)
            )
        });
        let (looks, goes) = (looks.unwrap_or_default(), goes.unwrap_or_default());
        Some(format!("warning: {location}: timestamp {timestamp} is {date}{looks}{goes}"))
    }

    /// Returns a summary if more than one record is older than the retention time.
    pub(super) fn summary(&self) -> Option<String> {
        let (old, kept) = (counted(self.expired, "record"), self.retention_ms.filter(|_| self.expired > 1)?);
        Some(format!(
            "warning: {old} are older than {} (retention.ms of topic {}): they are acknowledged but soon deleted; \
             `highwater topic alter {} --set retention.ms=-1` keeps them",
            self.span(kept),
            self.topic,
            self.topic,
        ))
    }

    fn span(&self, ms: i64) -> String {
        span(Duration::from_millis(ms.unsigned_abs()))
    }
}

#[cfg(test)]
mod tests {
    use highwater_client::v1::ConfigEntry;

    use super::*;

    const NOW: TimestampMs = TimestampMs(1_766_000_100_000);

    fn warnings(configs: &[(&str, &str)]) -> TimestampWarnings {
        let config = |(name, value): &(&str, &str)| ConfigEntry {
            name: (*name).to_owned(),
            value: (*value).to_owned(),
            ..ConfigEntry::default()
        };
        let configs = configs.iter().map(config).collect();
        TimestampWarnings::new(
            &TopicDescription { name: "ex".to_owned(), configs, ..Default::default() },
            FileNames::new(&[]),
        )
    }

    #[test]
    fn expired_timestamps_are_reported_once_and_counted() {
        let mut week = warnings(&[("retention.ms", "604800000"), ("message.timestamp.type", "CreateTime")]);
        let place = |line| InputLocation { file: 0, line: Some(line) };
        assert_eq!(week.check(place(1), TimestampMs(1_766_000_000_000), NOW), None);
        let told = week.check(place(2), TimestampMs(1_766_000_000), NOW).expect("a time in seconds");
        for part in
            ["stdin, line 2: timestamp 1766000000 is 1970-01-21", "looks like seconds", "2025-12-17", "for 7d"]
        {
            assert!(told.contains(part), "{part} is not in {told}");
        }
        assert_eq!(week.check(place(3), TimestampMs(1_700_000_000_000), NOW), None, "once is enough");
        assert!(
            week.summary().is_some_and(|summary| summary.contains("2 records are older than 7d")),
            "{week:?}"
        );
    }

    #[test]
    fn unlimited_retention_and_log_append_time_need_no_warning() {
        let place = InputLocation { file: 0, line: None };
        let mut kept = warnings(&[("retention.ms", "-1")]);
        assert_eq!(kept.check(place, TimestampMs(1_000), NOW), None);
        let told = kept.check(place, TimestampMs(1_766_000_000), NOW).expect("it is wrong all the same");
        assert!(!told.contains("deletes") && kept.summary().is_none(), "{told}");
        let mut stamped = warnings(&[("retention.ms", "1000"), ("message.timestamp.type", "LogAppendTime")]);
        assert_eq!((stamped.check(place, TimestampMs(1_766_000_000), NOW), stamped.summary()), (None, None));
    }
}
