//! Shared test code for consumer groups: topics, a coordinator with a replica, and the scenario language.

pub(crate) mod classic;
pub(crate) mod cluster;
pub(crate) mod render;
pub(crate) mod script;
pub(crate) mod share;
pub(crate) mod topics;
