//! What the tests, the long-running test programs and the benchmarks share.
//!
//! | to | use |
//! | --- | --- |
//! | wait for a future | [`soon`], [`in_time`] |
//! | wait for a condition | [`until`]; [`eventually`] if checking it is async; [`wait_for`] without a runtime |
//! | wait in a program, which returns errors | [`Wait`] |
//! | limit a duration in real time | [`Stopwatch`], [`timeout_without_stalls`] |
//! | run nodes as processes | [`TestNode`], and [`Machines`] for a cluster |
//! | run another program | [`Process`], and [`run_to_end`] for a command or a start that must be refused |
//! | see their logs when a test fails | [`Folder`] |
//! | run a node in the test's process, and see its log when the test fails | [`start_in_process`] |
//! | choose a port before its listener starts | [`free_address`] |
//! | call a node's HTTP listener | [`HttpRequest`] |
//! | make a randomized test repeatable | [`seed`], [`seeds`] |
//! | run fewer cases of a long test for each change | [`is_quick`] |
//! | keep a generated part of the manual current | [`assert_generated`] |
//! | leave out what the machine cannot run | [`require!`], [`skip`] |
//!
//! The harness never depends on a crate that a node consists of, so the tests of every layer can use it without building
//! the layers above.

mod depth;
mod folder;
mod generated_text;
mod http_request;
mod in_process;
mod machines;
mod ports;
mod process;
mod requirements;
mod seeding;
mod stopwatch;
mod test_node;
mod waiting;

pub use depth::is_quick;
pub use folder::Folder;
pub use generated_text::{assert_generated, markdown_table, updates_reference};
pub use http_request::{HttpRequest, HttpResponse};
pub use in_process::start_in_process;
pub use machines::Machines;
pub use ports::free_address;
pub use process::{Process, ProcessError, program, run_to_end};
pub use requirements::{installed, kafka_jars, skip, skip_outside_ci};
pub use seeding::{random_seed, seed, seeds};
pub use stopwatch::{Stopwatch, timeout_without_stalls};
pub use test_node::TestNode;
pub use waiting::{
    PATIENCE, TimedOut, Wait, eventually, eventually_some, in_time, soon, until, until_in_no_time,
    until_within, wait_for, wait_for_some,
};

/// Number of lines that a failure shows of a log.
pub const LOG_LINES: usize = 40;
