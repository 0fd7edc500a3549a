//! Numbers and names in messages for people.

mod escape;
mod name_list;
mod units;

pub use escape::{escaped, escaped_bytes, escaped_lines};
pub use name_list::name_list;
pub use units::{bytes, counted, span};
