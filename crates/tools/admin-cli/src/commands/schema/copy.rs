//! What `schema import` and `schema export` share.
//!
//! Both read the two registries, plan what the target lacks, and write only if nothing conflicts. They keep no state of
//! their own, so a command that was killed continues when it is repeated.

mod contents;
mod plan;
mod remote_api;
mod remote_json;
mod remote_reader;
mod report;

pub(super) use contents::{Config, Contents, REGISTRY, version_name};
pub(super) use plan::Plan;
pub(super) use remote_api::{LoginArgs, RemoteApi, scoped_path, versions_path};
pub(super) use remote_json::RemoteVersion;
pub(super) use remote_reader::read_remote;
pub(super) use report::{Outcome, Report};

/// Hides the round trips to a distant registry, and leaves it room for its clients.
const CONCURRENT_CALLS_MAX: usize = 8;
