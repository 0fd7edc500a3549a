//! All virtual hosts, and what they share: the cluster's limits and RabbitMQ's global parameters.
//!
//! Invariants:
//! - The host `/` always exists.
//! - Each queue is indexed by its topic, except for read-only streams, of which a topic can have many.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_types::limits::{
    GLOBAL_PARAMETER_BYTES_MAX, GLOBAL_PARAMETERS_MAX, STORED_ARGUMENTS_BYTES_MAX, VIRTUAL_HOSTS_MAX,
};
use highwater_types::{TimestampMs, TopicId};

use crate::change::{HostChange, RoutingChange};
use crate::error::RoutingError;
use crate::host::{HostId, HostName, HostSettings, VirtualHost};
use crate::queue::{NodeProcess, Queue};
use crate::routing::{Counts, SharedMap, check_bytes, check_count, check_name};

/// All virtual hosts. Clones are cheap, because they share all unchanged data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VirtualHosts {
    counts: Counts,
    newest_id: HostId,
    hosts: Arc<SharedMap<HostName, Arc<VirtualHost>>>,
    queues_by_topic: Arc<SharedMap<TopicId, (HostName, Arc<str>)>>,
    global_parameters: Arc<BTreeMap<String, String>>,
}

impl Default for VirtualHosts {
    fn default() -> Self {
        let mut hosts = SharedMap::new();
        hosts.insert_cow(HostName::default(), Arc::default());
        Self {
            counts: Counts::default(),
            newest_id: HostId::default(),
            hosts: Arc::new(hosts),
            queues_by_topic: Arc::default(),
            global_parameters: Arc::default(),
        }
    }
}

impl VirtualHosts {
    /// Returns the host with a name.
    pub fn get(&self, name: &HostName) -> Option<&Arc<VirtualHost>> {
        self.hosts.get(name)
    }

    /// Returns the host with a name.
    ///
    /// # Errors
    /// Returns an error if it does not exist.
    pub fn find(&self, name: &HostName) -> Result<&Arc<VirtualHost>, RoutingError> {
        self.get(name).ok_or_else(|| RoutingError::UnknownHost { name: name.clone() })
    }

    /// Returns `None` if the host was deleted, even if there is a new one with its name.
    pub fn by_id(&self, id: HostId) -> Option<&Arc<VirtualHost>> {
        self.iter().find(|host| host.id == id)
    }

    /// Returns `/`, and then the other hosts by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<VirtualHost>> {
        self.hosts.into_iter().map(|(_, host)| host)
    }

    /// Returns all queues, ordered by host and name.
    pub fn queues(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.iter().flat_map(|host| host.routing.queues())
    }

    /// Returns the queue with a name in a host.
    pub fn queue(&self, host: &HostName, name: &str) -> Option<&Arc<Queue>> {
        self.get(host)?.routing.queue(name)
    }

    /// Returns the queue that stores its messages in a topic. This is never a read-only stream.
    pub fn queue_of_topic(&self, topic: TopicId) -> Option<&Arc<Queue>> {
        self.queues_by_topic.get(&topic).and_then(|(host, name)| self.queue(host, name))
    }

    /// Returns the streams that were declared with `x-topic`.
    pub fn read_only_streams(&self) -> impl Iterator<Item = &Arc<Queue>> {
        self.queues().filter(|queue| queue.is_read_only()).take(self.counts.queues - self.queues_by_topic.len())
    }

    /// Returns the changes that delete the exclusive queues of a connection, or of all connections of a process.
    pub fn exclusive_deletions(&self, process: NodeProcess, connection: Option<u64>) -> Vec<HostChange> {
        let change = RoutingChange::DeleteExclusiveQueues { process, connection };
        let hosts =
            self.iter().filter(|host| host.routing.exclusive_queues(process, connection).next().is_some());
        hosts.map(|host| HostChange::Routing { host: host.name.clone(), change: change.clone() }).collect()
    }

    /// Returns the values of the global parameters in JSON, by name.
    pub fn global_parameters(&self) -> &BTreeMap<String, String> {
        &self.global_parameters
    }

    /// Returns whether both have the same hosts, with the same settings and queues. Can miss that separately built sets
    /// of queues are equal.
    pub fn shares_queues_with(&self, other: &Self) -> bool {
        let is_same = |(a, b): (&Arc<VirtualHost>, &Arc<VirtualHost>)| {
            a.id == b.id && a.settings == b.settings && a.routing.shares_queues_with(&b.routing)
        };
        Arc::ptr_eq(&self.hosts, &other.hosts)
            || (self.hosts.len() == other.hosts.len() && self.iter().zip(other.iter()).all(is_same))
    }

    /// Returns the highest id that a host has ever had. The next host gets the following one.
    pub fn newest_id(&self) -> HostId {
        self.newest_id
    }

    /// Marks all ids up to and including `id` as used.
    pub fn skip_ids(&mut self, id: HostId) {
        self.newest_id = self.newest_id.max(id);
    }

    /// Applies a change. Returns the queues that it deleted.
    ///
    /// # Errors
    /// Returns an error if the change is rejected. A rejected change has no effect.
    pub fn change(&mut self, change: &HostChange) -> Result<Vec<Arc<Queue>>, RoutingError> {
        let deleted = match change {
            HostChange::Set { name, settings } => self.set(name, settings).map(|()| Vec::new()),
            HostChange::Update { name, before, after } => {
                let current = self.get(name).map_or(before, |host| &host.settings).clone();
                self.set(name, &current.updated(before, after)).map(|()| Vec::new())
            }
            HostChange::Delete { name, id } => self.delete(name, *id),
            HostChange::Routing { host, change } => self.change_routing(host, change),
            HostChange::SetGlobalParameter { name, value } => {
                self.set_global_parameter(name, value.as_deref()).map(|()| Vec::new())
            }
        }?;
        for queue in deleted.iter().filter(|queue| !queue.is_read_only()) {
            Arc::make_mut(&mut self.queues_by_topic).remove_cow(&queue.topic);
        }
        assert!(self.get(&HostName::default()).is_some(), "the host / was deleted");
        Ok(deleted)
    }

    /// Lets the messages that have arrived in a host up to `at` keep the times to live of the policies in `before`.
    pub fn keep_expiries(&mut self, before: &Self, name: &HostName, at: TimestampMs) {
        if let Some(before) = before.get(name)
            && let Some(host) = Arc::make_mut(&mut self.hosts).get_mut_cow(name)
            && !host.routing.shares_queues_with(&before.routing)
        {
            Arc::make_mut(host).routing.keep_expiries(&before.routing, at);
        }
    }

    fn set(&mut self, name: &HostName, settings: &HostSettings) -> Result<(), RoutingError> {
        check_name("name of the virtual host", name.as_str())?;
        let tags: usize = settings.tags.iter().map(|tag| tag.len() + 1).sum();
        check_bytes(
            "description with the tags",
            settings.description.len() + tags,
            STORED_ARGUMENTS_BYTES_MAX,
        )?;
        let mut host = match self.get(name) {
            Some(known) => VirtualHost::clone(known),
            None => {
                check_count("virtual hosts", self.hosts.len(), VIRTUAL_HOSTS_MAX)?;
                self.newest_id = HostId(self.newest_id.0.saturating_add(1));
                VirtualHost { name: name.clone(), id: self.newest_id, ..VirtualHost::default() }
            }
        };
        host.settings = settings.clone();
        Arc::make_mut(&mut self.hosts).insert_cow(name.clone(), Arc::new(host));
        Ok(())
    }

    fn delete(&mut self, name: &HostName, id: HostId) -> Result<Vec<Arc<Queue>>, RoutingError> {
        let Some(host) = self.get(name).filter(|host| host.id == id).cloned() else { return Ok(Vec::new()) };
        if name.is_default() || host.settings.is_protected {
            return Err(RoutingError::ProtectedHost { name: name.clone() });
        }
        Arc::make_mut(&mut self.hosts).remove_cow(name);
        self.counts = self.counts.without(&host.routing);
        Ok(host.routing.queues().cloned().collect())
    }

    fn change_routing(
        &mut self,
        name: &HostName,
        change: &RoutingChange,
    ) -> Result<Vec<Arc<Queue>>, RoutingError> {
        let host = Arc::make_mut(&mut self.hosts).get_mut_cow(name);
        let host = Arc::make_mut(host.ok_or_else(|| RoutingError::UnknownHost { name: name.clone() })?);
        let elsewhere = self.counts.without(&host.routing);
        let deleted = match change {
            RoutingChange::DeclareQueue(queue) if host.routing.queue(&queue.name).is_none() => {
                if let Some(max) =
                    host.settings.queues_max.filter(|max| host.routing.queue_count() as u64 >= *max)
                {
                    return Err(RoutingError::QueueLimit { host: name.clone(), max });
                }
                host.routing.declare_queue(&Queue { host: name.clone(), ..queue.clone() }, elsewhere)?;
                if !queue.is_read_only() {
                    Arc::make_mut(&mut self.queues_by_topic)
                        .insert_cow(queue.topic, (name.clone(), queue.name.clone()));
                }
                Vec::new()
            }
            _ => host.routing.change_beside(change, elsewhere)?,
        };
        self.counts = elsewhere.with(&host.routing);
        Ok(deleted)
    }

    fn set_global_parameter(&mut self, name: &str, value: Option<&str>) -> Result<(), RoutingError> {
        let parameters = Arc::make_mut(&mut self.global_parameters);
        let Some(value) = value else {
            parameters.remove(name);
            return Ok(());
        };
        check_name("name of the parameter", name)?;
        check_bytes("value of the parameter", value.len(), GLOBAL_PARAMETER_BYTES_MAX)?;
        if !parameters.contains_key(name) {
            check_count("global parameters", parameters.len(), GLOBAL_PARAMETERS_MAX)?;
        }
        parameters.insert(name.to_owned(), value.to_owned());
        Ok(())
    }
}
