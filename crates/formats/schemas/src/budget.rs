//! Bounds on the work of one call, and on the memory of one parsed schema.

use crate::error::SchemaError;
use crate::fault::Fault;

/// Memory of a parsed schema, without its text. Ordinary schemas take about twice as much as their text.
const FOOTPRINT_BYTES_MAX: usize = 16 << 20;
/// Reading, hashing or copying this many bytes takes about as long as a visit to one value.
const BYTES_PER_STEP: usize = 8;

/// Steps of any call. They take a few seconds, and suffice for the 8 million numbers that fit into the largest record.
const STEPS_MAX: usize = 64_000_000;

/// The steps that a call may still take. Unlike a deadline, it gives the same answer on every node.
pub(crate) struct Budget {
    steps: usize,
}

/// The memory that a schema has taken so far.
#[derive(Default)]
pub(crate) struct Footprint {
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(steps: usize) -> Self {
        Self { steps: steps.min(STEPS_MAX) }
    }

    pub(crate) fn steps_left(&self) -> usize {
        self.steps
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps = self.steps.saturating_sub(steps);
        if self.steps == 0 {
            return Err(Fault::limit("this takes too many steps: simplify the schema"));
        }
        Ok(())
    }

    pub(crate) fn spend_on_bytes(&mut self, bytes: usize) -> Result<(), Fault> {
        self.spend(1 + bytes / BYTES_PER_STEP)
    }
}

impl Footprint {
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.bytes += bytes;
        if self.bytes > FOOTPRINT_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes in memory", max: FOOTPRINT_BYTES_MAX });
        }
        Ok(())
    }

    /// Returns a copy of a text, and counts it with its pointer, its place in an index and the allocator's rounding.
    pub(crate) fn keep(&mut self, text: &str) -> Result<Box<str>, SchemaError> {
        self.add(text.len() + 3 * size_of::<Box<str>>())?;
        Ok(text.into())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}
