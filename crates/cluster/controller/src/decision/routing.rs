//! Commands that change virtual hosts and their contents. If a queue needs a new topic, a single command creates
//! both. A single command also deletes both later. A crash therefore cannot leave one without the other.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_routing::{
    Binding, Destination, HostChange, HostName, QUORUM_DELIVERY_LIMIT, Queue, QueueOptions, RoutingChange,
    RoutingError, VirtualHosts,
};
use highwater_types::limits::POLICIES_MAX_IN_UPGRADE;
use highwater_types::{NodeId, TimestampMs, TopicId};

use super::create_topic::{self, NewTopic};
use super::queue_topic::{self, QueueTopic};
use super::{Decision, Effect, alter_topic, delete_topic};
use crate::access::AccessRecords;
use crate::cluster::FeatureLevel;
use crate::command::{ConfigChange, HostStep, MetadataCommand};
use crate::deleted_topic::DeletedQueue;
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;

pub(super) fn change(
    image: &MetadataImage,
    steps: &[HostStep],
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    let mut draft = Draft::new(image, at);
    for step in steps {
        draft.apply(step)?;
    }
    draft.update_retention(image)?;
    let Draft { mut hosts, altered, mut effects, mut changes, .. } = draft;
    if image.has_level(FeatureLevel::RABBITMQ_PARITY) {
        altered.iter().for_each(|host| hosts.keep_expiries(image.hosts(), host, at));
    }
    if hosts != **image.hosts() {
        effects.push(Effect::Hosts(Arc::new(hosts)));
        changes.insert(MetadataChange::RoutingChanged);
    }
    Ok(Decision::done(effects, changes.into_iter().collect()))
}

impl MetadataImage {
    /// Returns the command for some changes, in the older form if the cluster needs it and it is possible.
    pub fn command_for(&self, mut steps: Vec<HostStep>, at: TimestampMs) -> MetadataCommand {
        for HostStep { change, .. } in steps.iter_mut().filter(|_| !self.has_level(FeatureLevel::HOST_UPDATES))
        {
            if let HostChange::Update { name, after, .. } = change {
                *change = HostChange::Set { name: name.clone(), settings: after.clone() };
            }
        }
        match &steps[..] {
            [HostStep { change: HostChange::Routing { host, change }, replicas }]
                if host.is_default() && !self.has_level(FeatureLevel::VIRTUAL_HOSTS) =>
            {
                MetadataCommand::ChangeRouting { change: change.clone(), replicas: replicas.clone(), at }
            }
            _ => MetadataCommand::ChangeHosts { steps, at },
        }
    }

    /// Tries any number of changes in order, and returns the positions of the rejected ones with the reasons.
    pub fn rejected_steps(&self, steps: &[HostStep]) -> Vec<(usize, MetadataError)> {
        let mut draft = Draft::new(self, TimestampMs(0));
        steps.iter().enumerate().filter_map(|(at, step)| Some((at, draft.apply(step).err()?))).collect()
    }
}

/// The metadata after some steps of a command.
struct Draft {
    /// Its own hosts can be outdated. If it shared the current ones, each binding would copy the index of its exchange.
    image: MetadataImage,
    hosts: VirtualHosts,
    /// Hosts in which the settings of a queue may have changed.
    altered: BTreeSet<HostName>,
    effects: Vec<Effect>,
    changes: BTreeSet<MetadataChange>,
    at: TimestampMs,
}

impl Draft {
    fn new(image: &MetadataImage, at: TimestampMs) -> Self {
        Self {
            image: image.clone(),
            hosts: VirtualHosts::clone(image.hosts()),
            altered: BTreeSet::new(),
            effects: Vec::new(),
            changes: BTreeSet::new(),
            at,
        }
    }

    fn put(&mut self, effect: Effect, change: MetadataChange) {
        self.image.put(effect.clone());
        self.effects.push(effect);
        self.changes.insert(change);
    }

    /// A rejected step has no effect.
    fn apply(&mut self, step: &HostStep) -> Result<(), MetadataError> {
        if let HostChange::Routing { host, change } = &step.change {
            let routing = &self.hosts.find(host)?.routing;
            match change {
                RoutingChange::DeclareQueue(queue) if routing.queue(&queue.name).is_none() => {
                    return self.create_queue(Queue { host: host.clone(), ..queue.clone() }, &step.replicas);
                }
                RoutingChange::SetPolicy(policy) if !self.image.has_level(FeatureLevel::VIRTUAL_HOSTS) => {
                    let max = POLICIES_MAX_IN_UPGRADE;
                    if routing.policies().filter(|other| other.name != policy.name).count() >= max {
                        return Err(RoutingError::TooMany { what: "policies", max }.into());
                    }
                }
                RoutingChange::SetPolicy(_)
                | RoutingChange::DeletePolicy { .. }
                | RoutingChange::DeleteOperatorPolicy { .. }
                | RoutingChange::AlterQueue { .. } => _ = self.altered.insert(host.clone()),
                _ => {}
            }
        }
        let deleted = self.hosts.change(&step.change)?;
        for queue in deleted.iter().filter(|queue| queue.owns_topic) {
            if let Some(topic) = self.image.topic(queue.topic).filter(|topic| !topic.is_protected()) {
                let effect = Effect::Deleted(delete_topic::deleted(topic, self.at));
                self.put(effect, MetadataChange::TopicDeleted(queue.topic));
            }
        }
        if !deleted.is_empty() {
            let orphans =
                self.hosts.read_only_streams().filter(|stream| self.image.topic(stream.topic).is_none());
            let deletions: Vec<HostChange> = orphans.map(|stream| deletion(stream)).collect();
            for deletion in deletions {
                self.hosts.change(&deletion)?;
            }
        }
        if let HostChange::Delete { name, .. } = &step.change
            && self.hosts.get(name).is_none()
        {
            self.delete_permissions(name);
        }
        Ok(())
    }

    fn delete_permissions(&mut self, host: &HostName) {
        let mut access = AccessRecords::clone(self.image.access());
        access.remove_host(host);
        if access != **self.image.access() {
            self.put(Effect::Access(Arc::new(access)), MetadataChange::AccessChanged);
        }
    }

    /// Creates a queue, and its topic unless it uses an existing one.
    fn create_queue(&mut self, mut queue: Queue, replicas: &[NodeId]) -> Result<(), MetadataError> {
        self.image.put(Effect::Hosts(Arc::new(self.hosts.clone())));
        let topic = queue_topic::choose(&self.image, &queue)?;
        (queue.topic, queue.owns_topic) = match topic {
            QueueTopic::Existing(id) => (id, false),
            QueueTopic::New(_) => (queue.topic, true),
        };
        let mut hosts = self.hosts.clone();
        let queue = declare(&mut hosts, queue)?;
        if let QueueTopic::New(name) = topic {
            let new = NewTopic {
                id: queue.topic,
                name: name.as_str(),
                placement: &[replicas.to_vec()],
                overrides: &queue_topic::settings(&queue),
                internal: false,
                is_default_factor: None,
                at: self.at,
            };
            // The topics of queues have other defaults, so the new topic must already belong to its queue.
            self.image.put(Effect::Hosts(Arc::new(hosts.clone())));
            for effect in create_topic::create(&self.image, new)?.effects {
                self.put(effect, MetadataChange::TopicCreated(queue.topic));
            }
        }
        self.hosts = hosts;
        Ok(())
    }

    /// Passes the changed settings of streams on to their topics. What an operator has set on a topic stays otherwise.
    fn update_retention(&mut self, before: &MetadataImage) -> Result<(), MetadataError> {
        let queues =
            self.altered.iter().filter_map(|host| self.hosts.get(host)).flat_map(|host| host.routing.queues());
        let streams: Vec<Arc<Queue>> =
            queues.filter(|queue| queue.is_stream() && queue.owns_topic).cloned().collect();
        for stream in streams {
            let (old, change) = match before.hosts().queue_of_topic(stream.topic) {
                Some(old) if *old == stream => continue,
                Some(old) => (queue_topic::settings(old), MetadataChange::TopicConfigChanged(stream.topic)),
                None => (Default::default(), MetadataChange::TopicCreated(stream.topic)),
            };
            let changed =
                queue_topic::settings(&stream).into_iter().filter(|(name, value)| old.get(name) != Some(value));
            let changed: Vec<_> = changed.map(|(name, value)| ConfigChange::Set { name, value }).collect();
            for effect in alter_topic::alter_configs(&self.image, stream.topic, &changed)?.effects {
                self.put(effect, change.clone());
            }
        }
        Ok(())
    }
}

/// Adds a queue, and returns it with the settings of its policies. A quorum queue with a dead-letter exchange of its own
/// gets RabbitMQ's default delivery limit. It is stored, so that an operator can remove it.
fn declare(hosts: &mut VirtualHosts, queue: Queue) -> Result<Arc<Queue>, RoutingError> {
    let (host, name) = (queue.host.clone(), queue.name.clone());
    hosts.change(&HostChange::Routing { host: host.clone(), change: RoutingChange::DeclareQueue(queue) })?;
    let queue = Arc::clone(hosts.queue(&host, &name).expect("it was just declared"));
    let options = &queue.properties.options;
    if queue.properties.expects_delivery_limit()
        && queue.own_options().dead_letter_exchange.is_some()
        && options.delivery_limit.is_none()
    {
        let limited =
            QueueOptions { delivery_limit: Some(QUORUM_DELIVERY_LIMIT), ..queue.own_options().clone() };
        let (before, after) = (Arc::new(queue.without_policy()), Arc::new(queue.altered(&limited)));
        hosts.change(&HostChange::Routing { host, change: RoutingChange::AlterQueue { before, after } })?;
    }
    Ok(queue)
}

/// If queues use a deleted topic, returns the change that deletes them.
pub(super) fn without_topic(
    image: &MetadataImage,
    topic: TopicId,
) -> Result<Option<(Effect, MetadataChange)>, MetadataError> {
    let mut hosts = VirtualHosts::clone(image.hosts());
    let readers = image.hosts().read_only_streams().filter(|stream| stream.topic == topic);
    for queue in readers.chain(image.hosts().queue_of_topic(topic)) {
        hosts.change(&deletion(queue))?;
    }
    Ok((hosts != **image.hosts()).then(|| (Effect::Hosts(Arc::new(hosts)), MetadataChange::RoutingChanged)))
}

/// Returns what brings back the queue of a topic that is being deleted. An exclusive queue would outlive its connection.
pub(super) fn saved_queue(image: &MetadataImage, topic: TopicId) -> Option<DeletedQueue> {
    let mut queue = image.hosts().queue_of_topic(topic)?.without_policy();
    queue.properties.cancel_deletion();
    let host = image.hosts().get(&queue.host).filter(|_| queue.properties.exclusive_to.is_none())?;
    let bindings = host.routing.bindings_to(Destination::Queue(queue.name.clone()));
    Some(DeletedQueue {
        host: host.id,
        bindings: bindings.map(|binding| Binding::clone(binding)).collect(),
        queue,
    })
}

/// Returns the hosts with a deleted queue, or `None` if its host is gone.
pub(super) fn with_queue(
    image: &MetadataImage,
    saved: &DeletedQueue,
) -> Result<Option<VirtualHosts>, MetadataError> {
    let Some(host) = image.hosts().by_id(saved.host) else { return Ok(None) };
    if host.routing.queue(&saved.queue.name).is_some() {
        let reason = "a new queue has taken it; delete that one, or bring the topic back under another name";
        return Err(RoutingError::invalid("name of the queue", reason).into());
    }
    let mut hosts = VirtualHosts::clone(image.hosts());
    let mut change = |change| hosts.change(&HostChange::Routing { host: host.name.clone(), change });
    change(RoutingChange::DeclareQueue(saved.queue.clone()))?;
    for binding in &saved.bindings {
        match change(RoutingChange::Bind(binding.clone())) {
            // The exchange has been deleted meanwhile, which would have removed the binding too.
            Ok(_) | Err(RoutingError::NotFound(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Some(hosts))
}

fn deletion(queue: &Queue) -> HostChange {
    let change = RoutingChange::DeleteQueue { name: queue.name.clone(), topic: queue.topic };
    HostChange::Routing { host: queue.host.clone(), change }
}
