//! Rejects a batch or ordered command if an earlier one was not appended.
//!
//! A leader rejects proposals while it has no lease or is transferring its leadership, and accepts them again
//! afterwards. It could therefore reject one batch and accept the next one, although the second one was
//! validated on the assumption that the first one precedes it in the log.
//!
//! To prevent this, every batch and ordered command carries a **ticket**, which consists of a run and a number
//! within that run. The log accepts a proposal only if its number directly follows that of the last accepted
//! proposal, or if it is the first of a newer run. Otherwise, the log appends a blank entry in its place, and
//! the proposer gets [`Response::PredecessorRejected`]. A run ends when the proposer learns that one of its
//! proposals has failed. The next run starts at number 0.
//!
//! Invariant: each ticket was issued by this order, and the log accepts it at most once.
//!
//! [`Response::PredecessorRejected`]: crate::openraft_adapter::type_config::Response::PredecessorRejected

use parking_lot::Mutex;

/// Position of a proposal in the group's proposal order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ticket {
    run: u64,
    number: u64,
}

/// Order of one group's proposals.
#[derive(Default)]
pub(crate) struct ProposalOrder {
    /// Ticket of the next proposal.
    proposed: Mutex<Next>,
    /// Ticket that the log accepts next.
    logged: Mutex<Next>,
}

#[derive(Debug, Default)]
struct Next {
    run: u64,
    number: u64,
}

impl Next {
    fn is_after(&self, ticket: Ticket) -> bool {
        (self.run, self.number) > (ticket.run, ticket.number)
    }
}

impl ProposalOrder {
    /// Returns the ticket for the next proposal.
    pub(crate) fn next_ticket(&self) -> Ticket {
        let mut next = self.proposed.lock();
        let ticket = Ticket { run: next.run, number: next.number };
        next.number += 1;
        ticket
    }

    /// Called when the proposer learns that a proposal has failed. If the proposal belongs to the current run,
    /// the next proposal starts a new run.
    pub(crate) fn failed(&self, ticket: Ticket) {
        let mut next = self.proposed.lock();
        assert!(next.is_after(ticket), "{ticket:?} fails before it was issued: {next:?}");
        if next.run == ticket.run {
            *next = Next { run: ticket.run + 1, number: 0 };
        }
    }

    /// Returns whether the log accepts the proposal with this ticket. If so, it then expects the following
    /// ticket.
    pub(crate) fn admit(&self, ticket: Ticket) -> bool {
        debug_assert!(self.proposed.lock().is_after(ticket), "{ticket:?} is logged before it was issued");
        let mut next = self.logged.lock();
        assert!(ticket.run != next.run || ticket.number >= next.number, "{ticket:?} is logged twice: {next:?}");
        let begins = ticket.run > next.run && ticket.number == 0;
        let continues = ticket.run == next.run && ticket.number == next.number;
        if begins || continues {
            *next = Next { run: ticket.run, number: ticket.number + 1 };
        }
        begins || continues
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_after_a_lost_one_are_refused_until_the_proposer_knows() {
        let order = ProposalOrder::default();
        let tickets: Vec<Ticket> = (0..5).map(|_| order.next_ticket()).collect();
        assert!(order.admit(tickets[0]));
        // The core rejected the second proposal.
        assert!(!order.admit(tickets[2]));
        assert!(!order.admit(tickets[3]));
        order.failed(tickets[1]);
        let next = order.next_ticket();
        // The last proposal of the old run arrives late and is rejected.
        assert!(!order.admit(tickets[4]));
        assert!(order.admit(next));
        // Further failures in the old run have no effect.
        order.failed(tickets[2]);
        assert!(order.admit(order.next_ticket()));
    }
}
