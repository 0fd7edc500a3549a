//! What Highwater needs from the operating system: a disk, with a simulated twin, and the state of a TCP connection.
//!
//! This is the only crate with `unsafe` code or memory-mapped files. It does not know what any file contains.

pub mod disk;
pub mod tcp_info;
