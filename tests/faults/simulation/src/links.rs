//! Tracks which machines can reach each other. If several faults cut the same link at the same time, the link
//! is restored when the last of them ends.

use std::collections::BTreeMap;

use turmoil::Sim;

/// The links between the simulated machines.
#[derive(Default)]
pub(crate) struct Links {
    /// Number of active cuts of each link, keyed by sender and receiver.
    cuts: BTreeMap<(String, String), u32>,
}

impl Links {
    /// Cuts the link in one direction. Messages in flight are lost.
    pub(crate) fn cut(&mut self, sim: &Sim<'_>, from: &str, to: &str) {
        *self.cuts.entry((from.to_owned(), to.to_owned())).or_default() += 1;
        self.apply(sim, from, to);
    }

    /// Removes one cut of the link in this direction.
    pub(crate) fn restore(&mut self, sim: &Sim<'_>, from: &str, to: &str) {
        let link = (from.to_owned(), to.to_owned());
        if let Some(count) = self.cuts.get_mut(&link) {
            *count -= 1;
            if *count == 0 {
                self.cuts.remove(&link);
            }
        }
        self.apply(sim, from, to);
    }

    /// Applies the current cuts between two machines to the simulated network.
    pub(crate) fn apply(&self, sim: &Sim<'_>, a: &str, b: &str) {
        let is_cut = |from: &str, to: &str| self.cuts.contains_key(&(from.to_owned(), to.to_owned()));
        match (is_cut(a, b), is_cut(b, a)) {
            (true, true) => sim.partition(a, b),
            (false, false) => sim.repair(a, b),
            (true, false) => one_way(sim, a, b),
            (false, true) => one_way(sim, b, a),
        }
    }
}

fn one_way(sim: &Sim<'_>, from: &str, to: &str) {
    sim.repair(from, to);
    sim.partition_oneway(from, to);
}
