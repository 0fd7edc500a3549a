//! Checks that the repository follows its own rules for crate dependencies, links in documents, and source
//! files.
//!
//! The tests in `tests/` define the rules. This library provides the data that they check: the workspace from
//! `cargo metadata`, the allowed dependencies from docs/architecture.md, and the files in the repository with
//! their constants. It does not build or write anything.

mod arrows;
mod constants;
mod documents;
mod files;
mod source_text;
mod workspace;

pub use arrows::{Arrows, ArrowsError};
pub use constants::Constants;
pub use documents::{Link, anchors, code_below, inline_code, links, prose};
pub use files::{files_with_extension, root};
pub use source_text::{code_only, outside_unit_tests};
pub use workspace::{Dependency, DependencyKind, Member, Workspace, WorkspaceError};
