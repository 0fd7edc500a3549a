//! Has no code. Its manifest asks for the features that the tests add to the node's libraries.
//!
//! If one feature of tokio or serde differs, cargo compiles all crates above them again. This package is a default
//! member of the workspace, so `cargo run` builds the very libraries and the very binary that `tests/run` needs.
//!
//! These features add items that a node never calls. `test-util` also makes tokio take a lock when its timer reads the
//! clock. `cargo install` and builds with `-p highwater`, such as the packages, have none of them.

// Otherwise, cargo warns that these dependencies are unused.
use num_traits as _;
use rand as _;
use regex_syntax as _;
use serde as _;
use tokio as _;
use zerocopy as _;
