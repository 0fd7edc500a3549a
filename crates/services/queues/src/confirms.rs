//! Publisher confirms: tells the client which of its messages are durable.

use std::collections::BTreeMap;

/// What a client is told about its messages.
#[derive(Debug, PartialEq, Eq)]
pub enum Confirm {
    /// The message is durable in all its queues. With `includes_earlier`, so are all earlier ones that are not confirmed.
    Stored {
        /// Number of the message.
        tag: u64,
        /// Whether all earlier messages without a confirm are stored too.
        includes_earlier: bool,
    },
    /// At least one queue may not have the message.
    Failed {
        /// Number of the message.
        tag: u64,
    },
}

/// Messages published since the client enabled publisher confirms. Tags start at 1.
#[derive(Debug, Default)]
pub struct Confirms {
    last_tag: u64,
    /// The messages for which some queues have not reported a result yet, by tag.
    open: BTreeMap<u64, OpenConfirm>,
    /// Messages that are stored in all their queues but not confirmed yet.
    stored: Vec<u64>,
    failed: Vec<u64>,
}

#[derive(Debug)]
struct OpenConfirm {
    /// Number of queues that have not reported a result yet.
    queues: usize,
    has_failed: bool,
}

impl Confirms {
    /// Returns the number of messages that wait for one of their queues.
    pub fn unconfirmed(&self) -> usize {
        self.open.len()
    }

    /// Adds a message that is routed to `queues` queues. Returns its tag.
    pub(crate) fn add(&mut self, queues: usize) -> u64 {
        self.last_tag += 1;
        match queues {
            0 => self.stored.push(self.last_tag),
            queues => drop(self.open.insert(self.last_tag, OpenConfirm { queues, has_failed: false })),
        }
        self.last_tag
    }

    /// Records the result from one queue.
    pub(crate) fn settle(&mut self, tag: u64, is_stored: bool) {
        let Some(confirm) = self.open.get_mut(&tag) else { return };
        confirm.queues -= 1;
        confirm.has_failed |= !is_stored;
        if confirm.queues == 0 {
            let list = if confirm.has_failed { &mut self.failed } else { &mut self.stored };
            list.push(tag);
            self.open.remove(&tag);
        }
    }

    /// Returns whether a message has failed since the last call of [`Confirms::take`].
    pub fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Returns the confirms for all messages with a known outcome. A single confirm covers all stored messages up to
    /// the first message that has failed or is still in progress.
    pub fn take(&mut self) -> Vec<Confirm> {
        let failed = std::mem::take(&mut self.failed);
        let mut stored = std::mem::take(&mut self.stored);
        stored.sort_unstable();
        let first_open = self.open.first_key_value().map_or(u64::MAX, |(tag, _)| *tag);
        let first_failed = failed.iter().min().copied().unwrap_or(u64::MAX);
        let joined = stored.partition_point(|tag| *tag < first_open.min(first_failed));
        let mut confirms = Vec::new();
        if let Some(last) = joined.checked_sub(1).and_then(|last| stored.get(last)) {
            confirms.push(Confirm::Stored { tag: *last, includes_earlier: joined > 1 });
        }
        let single = |tag: &u64| Confirm::Stored { tag: *tag, includes_earlier: false };
        confirms.extend(stored[joined..].iter().map(single));
        confirms.extend(failed.into_iter().map(|tag| Confirm::Failed { tag }));
        confirms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_confirmed_together_up_to_the_first_open_one() {
        let mut confirms = Confirms::default();
        for queues in [1, 2, 1, 0, 1] {
            confirms.add(queues);
        }
        confirms.settle(1, true);
        confirms.settle(3, true);
        confirms.settle(2, true);
        let ack = |tag, includes_earlier| Confirm::Stored { tag, includes_earlier };
        assert_eq!(confirms.take(), [ack(1, false), ack(3, false), ack(4, false)]);
        confirms.settle(2, false);
        confirms.settle(5, true);

        assert_eq!(confirms.take(), [ack(5, false), Confirm::Failed { tag: 2 }]);
        confirms.add(0);
        confirms.add(0);
        assert_eq!(confirms.take(), [ack(7, true)]);
        assert_eq!(confirms.take(), []);
    }
}
