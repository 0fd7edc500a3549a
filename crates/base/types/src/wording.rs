//! Numbers and names in messages for people.

mod escape;
mod name_list;
mod units;

pub use escape::{escaped, escaped_bytes, escaped_lines};
pub use name_list::name_list;
pub use units::{bytes, counted, span};

/// Begins the error of a restore that waits for its check. The command line tells that from an outage by these words.
pub const STILL_LISTING: &str = "the node is still listing the objects of the restore point";

/// Ends each error about a feature that the cluster's feature level does not allow yet.
pub const RAISE_FEATURE_LEVEL: &str = "upgrade all nodes, and remove cluster.feature_level_max where it holds the feature \
                                       level; `highwater cluster status` names those nodes";
