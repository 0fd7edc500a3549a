//! What the driver reads and prints.
#![allow(clippy::print_stdout, reason = "the scenarios read standard output")]

use std::fmt::Display;

use highwater_client::{ClientError, ProducerRecord, Record};
use tokio::sync::mpsc;

/// The kind and the message of an error.
pub(crate) struct Failure(pub(crate) &'static str, pub(crate) String);

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let kind = match (&error, error.code().map_or("", |code| code.name())) {
            (ClientError::InvalidProfile { .. }, _) => "InvalidProfile",
            (ClientError::RecordTooLarge { .. }, _) | (_, "MESSAGE_TOO_LARGE") => "TooLarge",
            (_, "UNKNOWN_TOPIC_OR_PARTITION") => "NotFound",
            (_, "OFFSET_OUT_OF_RANGE") => "OffsetOutOfRange",
            (_, "ACCESS_DENIED") => "AccessDenied",
            (_, "UNAUTHENTICATED") => "Unauthenticated",
            (_, "PRODUCER_FENCED" | "FENCED_INSTANCE") => "Fenced",
            _ if error.is_retriable() => "Unavailable",
            _ => "HighwaterError",
        };
        Self(kind, error.to_string())
    }
}

pub(crate) fn say(line: impl Display) {
    println!("{line}");
}

/// Returns the keys and values of the input.
pub(crate) fn input() -> mpsc::Receiver<(String, String)> {
    let (sender, lines) = mpsc::channel(1000);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let (key, value) = line.split_once(' ').expect("a key and a value");
            let _ = sender.blocking_send((key.to_owned(), value.to_owned()));
        }
    });
    lines
}

pub(crate) fn record_of(key: &str, value: &str) -> ProducerRecord {
    let value = value.strip_prefix('*').map_or_else(|| value.to_owned(), |bytes| "x".repeat(number(bytes)));
    ProducerRecord::key_value(key.to_owned(), value)
}

pub(crate) fn words_of(record: &Record) -> String {
    let [key, value] =
        [&record.key, &record.value].map(|bytes| String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()));
    if value.len() > 1000 { format!("{key} *{}", value.len()) } else { format!("{key} {value}") }
}

pub(crate) fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word} is no number"))
}
