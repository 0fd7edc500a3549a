//! Events that report what the group's members and the queue's workers do, and which faults affect them. All processes
//! write to one shared pipe.
//!
//! The events in the pipe are in causal order. A member reports that it has released a partition before it
//! notifies the coordinator. The next owner reports the assignment only after the coordinator has made it. The
//! kernel writes each event atomically, so events from different processes are never interleaved.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, PipeReader, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::Stdio;
use std::time::Duration;

use highwater_crash::TestError;
use serde::{Deserialize, Serialize};

use crate::queue::events::{QueueEvent, now};
use crate::test_partition::TestPartition;

/// Maximum size of an event. The kernel writes up to this many bytes atomically (`PIPE_BUF`).
const EVENT_BYTES_MAX: usize = 4096;
/// Maximum length of the error message in an event, in characters.
const ERROR_CHARS_MAX: usize = 500;

/// An event reported by or about a group member, or a worker of the queue in the same process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Event {
    /// The member was assigned a partition.
    Assigned(TestPartition),
    /// The member released a partition at the coordinator's request.
    Revoked(TestPartition),
    /// The member lost a partition that it had not released in time. Another member may already own it.
    Lost(TestPartition),
    /// The member received records starting at this offset.
    Received(TestPartition, i64),
    /// The member processed the records from the first offset (inclusive) to the second (exclusive).
    Processed(TestPartition, i64, i64),
    /// The member's commit of this offset was acknowledged.
    Committed(TestPartition, i64),
    /// The cluster reported the first offset as the committed offset. The second offset was already known to be
    /// committed when the request was sent.
    CommitReported(TestPartition, i64, i64),
    /// The member's process is about to be paused.
    Paused,
    /// The member left the group, or its process exited.
    Ended,
    /// The member received an unexpected error.
    Failed(String),
    /// Something happened to the queue at this time, measured by the machine's clock.
    Queue(Duration, QueueEvent),
}

impl Event {
    pub(crate) fn failed(error: &impl ToString) -> Self {
        Self::Failed(error.to_string().chars().take(ERROR_CHARS_MAX).collect())
    }

    /// Returns an event that happens to the queue now.
    pub(crate) fn of_queue(event: QueueEvent) -> Self {
        Self::Queue(now(), event)
    }
}

/// An event and the name of the affected member. If `member` is the name of a process, the event affects all
/// members that ran in the process.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberEvent {
    pub(crate) member: String,
    pub(crate) event: Event,
}

/// Write end of the pipe for events.
pub(crate) struct EventPipe(File);

impl EventPipe {
    /// Opens a pipe and returns both ends.
    pub(crate) fn open() -> Result<(Self, PipeReader), TestError> {
        let (reader, writer) = io::pipe().map_err(TestError::io("opening a pipe"))?;
        Ok((Self(File::from(OwnedFd::from(writer))), reader))
    }

    /// Returns the pipe attached to the standard output of this member process.
    pub(crate) fn from_stdout() -> Result<Self, TestError> {
        let output = io::stdout().as_fd().try_clone_to_owned();
        output.map(|output| Self(File::from(output))).map_err(TestError::io("duplicating standard output"))
    }

    /// Duplicates the write end for another writer.
    pub(crate) fn try_clone(&self) -> Result<Self, TestError> {
        self.0.try_clone().map(Self).map_err(TestError::io("duplicating the pipe"))
    }

    pub(crate) fn send(&self, member: &str, event: Event) -> Result<(), TestError> {
        let event = MemberEvent { member: member.to_owned(), event };
        let mut text = serde_json::to_string(&event).map_err(|error| TestError::Broken(error.to_string()))?;
        text.push('\n');
        assert!(text.len() <= EVENT_BYTES_MAX, "the kernel may write this event in pieces: {text}");
        (&self.0).write_all(text.as_bytes()).map_err(TestError::io("writing an event"))
    }

    /// Sends an event from a member process. Exits the process if the pipe is closed, which means that the run is over.
    pub(crate) fn report(&self, member: &str, event: Event) {
        if self.send(member, event).is_err() {
            std::process::exit(1);
        }
    }
}

impl From<EventPipe> for Stdio {
    fn from(pipe: EventPipe) -> Self {
        pipe.0.into()
    }
}

/// Reads events until the last writer closes the pipe.
pub(crate) fn read_events(reader: PipeReader) -> impl Iterator<Item = Result<MemberEvent, TestError>> {
    BufReader::new(reader).lines().map(|line| {
        let line = line.map_err(TestError::io("reading an event"))?;
        serde_json::from_str(&line).map_err(|error| TestError::Broken(format!("{line:?} is no event: {error}")))
    })
}
