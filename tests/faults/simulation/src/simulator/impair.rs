//! Injects an [`Impairment`]. [`Simulator::heal`] ends it.

use std::sync::Arc;

use super::{Action, RESTART_DELAY_MS, Simulator};
use crate::faults::FaultKind;
use crate::impairment::{Impairment, LASTS_MS};

const YEAR_MS: i64 = 365 * 24 * 3_600_000;
/// Lets votes and heartbeats pass.
const SMALL_PACKET_BYTES_MAX: usize = 1400;

impl Simulator<'_> {
    pub(super) fn impair(&mut self, index: usize, impairment: Impairment) {
        let machine = Arc::clone(&self.machines[index]);
        let mut peers = self.machines.clone();
        peers.remove(index);
        let limit_outgoing =
            |bytes: usize| peers.iter().for_each(|peer| machine.network.firewall.limit(&peer.name, bytes));
        let limit_incoming =
            |bytes: usize| peers.iter().for_each(|peer| peer.network.firewall.limit(&machine.name, bytes));
        match impairment {
            Impairment::HungDisk => machine.disk.set_sync_delay(LASTS_MS..LASTS_MS + 1),
            Impairment::SlowDisk => machine.disk.set_sync_delay(500..1500),
            Impairment::CannotDial => limit_outgoing(0),
            Impairment::CannotBeDialed => limit_incoming(0),
            Impairment::LargePacketsLost => {
                limit_outgoing(SMALL_PACKET_BYTES_MAX);
                limit_incoming(SMALL_PACKET_BYTES_MAX);
            }
            Impairment::PairCut => {
                let pair = (machine.name.clone(), self.chance.pick(&peers).name.clone());
                self.begin_on_network(FaultKind::CutPair, pair, LASTS_MS);
            }
            Impairment::CutOff => {
                let clients: Vec<String> =
                    self.clients.names.iter().chain(&self.clients.members).cloned().collect();
                self.isolate(&machine.name, &clients, 0, LASTS_MS);
            }
            Impairment::ClockAhead => machine.clock.jump(YEAR_MS),
            Impairment::ClockBehind => machine.clock.jump(-YEAR_MS),
            Impairment::OldCopy => {
                self.kill(index);
                machine.disk.copy_from(&self.snapshot);
                self.after(RESTART_DELAY_MS, Action::Start(index));
            }
        }
    }
}
