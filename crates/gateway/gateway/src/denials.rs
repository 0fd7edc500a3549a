//! Requests for several topics, in which a forbidden topic fails without the others.

use highwater_broker::{BrokerError, TopicRef};

use crate::{Action, Session};

/// The entries that were removed from a request.
pub(crate) struct Denials {
    /// Errors by position in the original request, in ascending order.
    errors: Vec<(usize, BrokerError)>,
    entries: usize,
}

impl Session {
    /// Removes the entries for whose topic an action is not allowed. Consecutive entries of a topic are checked and logged
    /// once.
    pub(crate) fn remove_denied<T>(
        &self,
        action: impl Action,
        entries: &mut Vec<T>,
        topic: fn(&T) -> &TopicRef,
    ) -> Denials {
        let (mut errors, mut position) = (Vec::new(), 0);
        for run in entries.chunk_by(|a, b| topic(a).name == topic(b).name) {
            if let Err(error) = self.rights.require(action, &topic(&run[0]).name) {
                errors.extend((position..).zip(vec![error; run.len()]));
            }
            position += run.len();
        }
        Denials::remove(entries, errors)
    }
}

impl Denials {
    /// Removes the entries that have an error. `errors` contains their positions, in ascending order.
    pub(crate) fn remove<T>(entries: &mut Vec<T>, errors: Vec<(usize, BrokerError)>) -> Self {
        let before = entries.len();
        let (mut positions, mut denied) = (0.., errors.iter().map(|(position, _)| *position).peekable());
        entries.retain(|_| positions.next().and_then(|position| denied.next_if_eq(&position)).is_none());
        assert_eq!(entries.len() + errors.len(), before, "each error belongs to one entry");
        Self { errors, entries: before }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// Returns whether the request had entries, and none is left.
    pub(crate) fn is_all(&self) -> bool {
        !self.is_empty() && self.errors.len() == self.entries
    }

    /// Puts the errors between the results of the remaining entries.
    pub(crate) fn merge<R>(self, results: Vec<Result<R, BrokerError>>) -> Vec<Result<R, BrokerError>> {
        if self.is_empty() {
            return results;
        }
        let (mut errors, mut results) = (self.errors.into_iter().peekable(), results.into_iter());
        let next = |position| match errors.next_if(|(denied, _)| *denied == position) {
            Some((_, error)) => Some(Err(error)),
            None => results.next(),
        };
        (0..self.entries).map_while(next).collect()
    }
}
