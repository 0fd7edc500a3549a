//! What Highwater needs from the operating system: a disk, with a simulated twin, and the calls that only Linux has, with
//! a portable twin. It also paces connections that move many bytes.
//!
//! This is the only crate with `unsafe` code or memory-mapped files. It does not know what any file contains.

pub mod disk;
pub mod io_pace;
mod machine_clock;
pub mod os;
mod replace_file;

pub use machine_clock::MachineClock;
pub use replace_file::replace_file;
