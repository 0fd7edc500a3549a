//! Begins a [`Hardship`], and ends its outage. [`Simulator::heal`] makes the disks fast again, and the links stay long.

use std::time::Duration;

use super::{SYNC_MS_MAX, Simulator};
use crate::hardship::{Hardship, Outage, Slowness};

impl Simulator<'_> {
    pub(super) fn impose(&mut self, Hardship { slowness, outage, index }: Hardship) {
        for (place, machine) in self.machines.iter().enumerate() {
            match slowness {
                Slowness::None => {}
                Slowness::OneDisk { .. } if place != (index + 1) % self.machines.len() => {}
                Slowness::OneDisk { sync_ms } | Slowness::AllDisks { sync_ms } => {
                    machine.disk.set_sync_delay(sync_ms..sync_ms + 1)
                }
                Slowness::AllLinks { round_trip_ms } => {
                    let latency = Duration::from_millis(round_trip_ms / 2);
                    for other in &self.machines[..place] {
                        self.sim.set_link_latency(machine.name.as_str(), other.name.as_str(), latency);
                    }
                }
            }
        }
        let disk = &self.machines[index].disk;
        match outage {
            Outage::Killed => self.kill(index),
            Outage::FullDisk => disk.set_capacity(Some(disk.owned_bytes())),
        }
    }

    pub(super) fn end_outage(&mut self, Hardship { slowness, index, .. }: Hardship) {
        // A slow replica that the majority does not need rightly counts as behind.
        if matches!(slowness, Slowness::OneDisk { .. }) {
            self.machines.iter().for_each(|machine| machine.disk.set_sync_delay(0..SYNC_MS_MAX));
        }
        self.machines[index].disk.set_capacity(None);
        self.start(index);
    }
}
