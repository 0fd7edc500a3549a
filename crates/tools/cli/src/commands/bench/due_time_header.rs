//! Record header containing the time at which the record was due. A consumer in the same run computes the
//! latency from it.

use std::time::Duration;

use highwater_client::Header;
use highwater_types::Random;

const NAME: &[u8] = b"highwater-bench";

/// Header that identifies the records of one run. Layout of its value:
///
/// ```text
/// 0        8        16
/// | run    | due    |   run: random id; due: nanoseconds since the run began; both little-endian
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DueTimeHeader {
    run: u64,
}

impl DueTimeHeader {
    /// Generates a random id for a new run.
    pub(super) fn new(random: &dyn Random) -> Self {
        Self { run: random.next_u64() }
    }

    pub(super) fn header(self, due: Duration) -> Header {
        let due = u64::try_from(due.as_nanos()).unwrap_or(u64::MAX);
        let bytes = [self.run.to_le_bytes(), due.to_le_bytes()].concat();
        Header::new(NAME, Some(bytes.into()))
    }

    /// Returns the record's due time, or `None` if the record does not belong to this run.
    pub(super) fn read(self, headers: &[Header]) -> Option<Duration> {
        let header = headers.iter().find(|header| header.key == NAME)?;
        let (run, due) = header.value.as_deref()?.split_first_chunk()?;
        let due = due.try_into().ok().map(u64::from_le_bytes)?;
        (u64::from_le_bytes(*run) == self.run).then(|| Duration::from_nanos(due))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_of_other_runs_are_ignored() {
        let (due_header, other) = (DueTimeHeader { run: 1 }, DueTimeHeader { run: 2 });
        let due = Duration::from_micros(1_234_567);
        assert_eq!(due_header.read(&[Header::new("a", None), due_header.header(due)]), Some(due));
        assert_eq!(due_header.read(&[other.header(due)]), None);
        for value in [None, Some(&b""[..]), Some(b"shorter"), Some(b"longer than the header")] {
            let value = value.map(bytes::Bytes::from_static);
            assert_eq!(due_header.read(&[Header::new(NAME, value)]), None);
        }
        assert_eq!(due_header.read(&[]), None);
    }
}
