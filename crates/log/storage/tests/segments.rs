//! Tests a partition's segments on simulated and real disks. Batches must stay readable after a new segment is
//! started, after crashes and corruption, and on a full disk. Every random test prints its seed.

mod append_and_read;
mod concurrency;
mod crash;
mod damage;
mod interleaving;
mod kafka;
mod page_cache;
mod point_read;
mod repair;
mod retention;
mod run_table;
mod space;
mod support;
mod time;
