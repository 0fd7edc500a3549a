//! The operator's access to the machines. The operator runs as a client, and only the simulator can stop and start machines.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::hardship::Hardship;
use crate::impairment::Impairment;
use crate::machine::Machine;

/// What the operator does to a machine.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Order {
    /// Kills a node, and starts it again later.
    Stop {
        index: usize,
        for_ms: u64,
    },
    /// Cuts a node off from the other nodes, but not from its clients.
    CutOff {
        index: usize,
        for_ms: u64,
    },
    /// Restarts a node without its disk. If it still waits to join after this time, restarts it with its disk.
    BootUnmounted {
        index: usize,
        for_ms: u64,
    },
    /// Kills a node, and starts it later with an empty disk.
    LoseDisk {
        index: usize,
        for_ms: u64,
    },
    /// Starts the twin with an empty disk.
    StartTwin,
    /// Takes the snapshot for [`Impairment::OldCopy`].
    CopyDisk {
        index: usize,
    },
    /// Makes a machine half work until the load ends.
    Impair {
        index: usize,
        impairment: Impairment,
    },
    Impose(Hardship),
    /// Ends the outage of a [`Hardship`].
    EndOutage(Hardship),
}

/// The machines, and the orders that the simulator has not carried out yet.
#[derive(Default)]
pub(crate) struct Console {
    pub(crate) machines: Mutex<Vec<Arc<Machine>>>,
    /// A second machine with the configuration of one of the nodes.
    pub(crate) twin: Mutex<Option<Arc<Machine>>>,
    /// A topic whose batches must not be damaged, because they have no other copy.
    pub(crate) spared_topic_id: Mutex<Option<String>>,
    pub(crate) orders: Mutex<VecDeque<Order>>,
}

impl Console {
    pub(crate) fn connect(&self, machines: Vec<Arc<Machine>>, twin: Option<Arc<Machine>>) {
        (*self.machines.lock(), *self.twin.lock()) = (machines, twin);
    }
}
