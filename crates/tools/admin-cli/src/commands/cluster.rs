//! The subcommands of `highwater cluster` that call a running cluster. The binary has those that create one.

pub mod describe;
pub mod may_upgrade;
pub mod revoke_certificates;
pub mod settings;
pub mod status;
