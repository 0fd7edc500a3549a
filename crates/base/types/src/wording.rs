//! Numbers and names in messages for people.

mod escape;
mod name_list;
mod units;

pub use escape::{escaped, escaped_bytes, escaped_lines};
pub use name_list::name_list;
pub use units::{bytes, counted, span};

/// Begins the error of a restore that waits for its check. The command line tells that from an outage by these words.
pub const STILL_LISTING: &str = "the node is still listing the objects of the restore point";
