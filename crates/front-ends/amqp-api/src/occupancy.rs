//! Counts this node's connections and channels, for the limits of virtual hosts and users. A lowered limit closes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_amqp_wire::ReplyCode;
use highwater_gateway::access::Rights;
use highwater_queues::QueueSession;
use highwater_routing::HostId;
use parking_lot::Mutex;

use crate::exception::Exception;

/// The number of seats that are taken. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Occupancy(Arc<Mutex<BTreeMap<Limited, u64>>>);

/// Counts toward a limit until it is dropped.
pub(crate) struct Seat {
    occupancy: Occupancy,
    limited: Limited,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Limited {
    HostConnections(HostId),
    UserConnections(String),
    UserChannels(String),
}

impl Occupancy {
    pub(crate) fn admit_connection(&self, queues: &QueueSession) -> Result<Vec<Seat>, Exception> {
        let (host, rights) = (queues.host(), queues.rights());
        let user = rights.user().unwrap_or_default();
        let in_host = self.take(Limited::HostConnections(queues.host_id()), queues.host_connections_max());
        let in_host =
            in_host.map_err(|max| refusal(&format!("access to vhost '{host}' refused: connection"), max))?;
        let max = rights.account_limits().connections_max.map(u64::from);
        let of_user = self.take(Limited::UserConnections(user.to_owned()), max);
        let of_user = of_user
            .map_err(|max| refusal(&format!("connection refused for user '{user}': user connection"), max))?;
        Ok(vec![in_host, of_user])
    }

    pub(crate) fn admit_channel(&self, rights: &Rights) -> Result<Seat, Exception> {
        let user = rights.user().unwrap_or_default();
        let seat = self
            .take(Limited::UserChannels(user.to_owned()), rights.account_limits().channels_max.map(u64::from));
        seat.map_err(|max| refusal(&format!("channel refused for user '{user}': user channel"), max))
    }

    /// Also counts without a limit, because one may be set later. The error is the limit that is reached.
    fn take(&self, limited: Limited, max: Option<u64>) -> Result<Seat, u64> {
        let mut counts = self.0.lock();
        let taken = counts.get(&limited).copied().unwrap_or_default();
        if let Some(max) = max.filter(|max| taken >= *max) {
            return Err(max);
        }
        counts.insert(limited.clone(), taken + 1);
        Ok(Seat { occupancy: self.clone(), limited })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut counts = self.occupancy.0.lock();
        match counts.get_mut(&self.limited) {
            Some(taken) if *taken > 1 => *taken -= 1,
            _ => drop(counts.remove(&self.limited)),
        }
    }
}

fn refusal(subject: &str, max: u64) -> Exception {
    Exception::new(ReplyCode::NotAllowed, format!("{subject} limit ({max}) is reached"))
}
