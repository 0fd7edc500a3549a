//! Remembers when each host last aborted a transaction on this node.
//!
//! A member's first transaction can fail before the group hears of it. The abort is then the only sign that the
//! member's records are not processed, and that it must not commit them when it leaves. If another program on the host
//! has aborted, the records come once more than necessary.

use std::collections::BTreeMap;
use std::net::IpAddr;

use highwater_types::TimestampMs;

use crate::Session;

/// A member leaves within seconds of its abort, and far fewer hosts abort in that time.
const HOSTS_MAX: usize = 1024;

/// Clients without an address count as one host.
#[derive(Default)]
pub(crate) struct RecentAborts(BTreeMap<Option<IpAddr>, TimestampMs>);

impl Session {
    pub(crate) fn note_abort(&self) {
        let hosts = &mut self.aborts.lock().0;
        hosts.insert(self.rights.host(), self.broker.clock().now());
        if hosts.len() > HOSTS_MAX
            && let Some((&oldest, _)) = hosts.iter().min_by_key(|(_, time)| **time)
        {
            hosts.remove(&oldest);
        }
    }

    /// `time` is inclusive.
    pub(super) fn has_aborted_since(&self, time: TimestampMs) -> bool {
        self.aborts.lock().0.get(&self.rights.host()).is_some_and(|aborted| *aborted >= time)
    }
}
