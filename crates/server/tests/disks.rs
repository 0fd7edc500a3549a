//! Tests disks that are damaged, full, slow or replaced, or that lose power.

mod damage_repair;
mod damaged_journal;
mod full_disk_start;
mod full_disks;
mod healing;
pub(crate) mod quarantine;
pub(crate) mod replaced_disks;
mod simulated_node;
mod small_disk;
mod stalled_disk;
mod survivors;
