//! One module for each command.

pub mod acl;
pub mod apply;
pub mod backup;
pub mod cluster;
pub mod console;
pub mod debug;
pub mod group;
pub mod kafka;
pub mod node;
pub mod partition;
pub mod queue;
pub mod quota;
pub mod rabbitmq;
pub mod reassign;
pub mod schema;
pub mod topic;
pub mod transaction;
pub mod user;
