//! What the cluster has now. For a plan, only the kinds of objects in the files are read, so a user needs no other rights.

use std::collections::{BTreeMap, BTreeSet};

use highwater_access::plain_user;
use highwater_client::v1::quota::Entity;
use highwater_client::v1::{ConfigEntry, ConfigSource, CreateQueueRequest, TopicDescription};
use highwater_client::{Admin, Client, ClientError};
use highwater_types::topic_config::{DELETION_PROTECTION, Setting};
use highwater_types::{ConfigOverrides, ErrorCode};

use super::objects::{Limits, Objects, Rule, may_take_dead_letters};

/// A description has all settings and all partitions of its topic, so only few are kept at a time.
const DESCRIPTIONS_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Current {
    pub(super) topics: BTreeMap<String, CurrentTopic>,
    /// Whether a default replication factor is still going to grow. Only known for an export.
    pub(super) has_few_nodes: bool,
    /// Those of the virtual host `/`.
    pub(super) queues: BTreeMap<String, Queue>,
    /// The topics that were created for the queues of any host, each with the name of its queue.
    pub(super) queue_topics: BTreeMap<String, String>,
    /// Number of queues that a file cannot describe.
    pub(super) queues_left_out: usize,
    /// Everybody with a password, a rule or a quota.
    pub(super) users: BTreeMap<String, CurrentUser>,
    pub(super) client_ids: BTreeMap<String, Limits>,
}

pub(super) struct CurrentTopic {
    pub(super) id: String,
    pub(super) partitions: usize,
    pub(super) replicas: u32,
    pub(super) is_protected: bool,
    pub(super) own: ConfigOverrides,
    /// The cluster's defaults that are in effect for it.
    pub(super) inherited: ConfigOverrides,
}

pub(super) struct Queue {
    pub(super) own: CreateQueueRequest,
    /// Whether a file can describe all its settings.
    pub(super) is_complete: bool,
    pub(super) is_stream: bool,
}

#[derive(Default)]
pub(super) struct CurrentUser {
    pub(super) has_password: bool,
    /// Each with the spellings of the user under which it is stored: `carol`, `User:carol`, or both.
    pub(super) rules: BTreeMap<Rule, Vec<String>>,
    pub(super) quota: Limits,
}

impl Current {
    /// Reads what a plan for these objects needs.
    pub(super) async fn of(objects: &Objects, client: &Client) -> Result<Self, ClientError> {
        let (mut current, admin) = (Self::default(), client.admin());
        if !objects.queues.is_empty() || !objects.topics.is_empty() {
            current.read_queues(&admin).await?;
        }
        // A new queue takes over the topic with its name.
        let is_new = |name: &&str| !current.queues.contains_key(*name);
        let wanted =
            || objects.queues.iter().filter_map(|(name, listed)| Some((&**name, listed.wanted.as_ref()?)));
        let targets = wanted().map(|(_, queue)| queue.dead_letter_queue.as_str());
        let targets: BTreeSet<&str> = targets.filter(|name| !name.is_empty()).filter(is_new).collect();
        if !objects.topics.is_empty() || !targets.is_empty() || wanted().any(|(name, _)| is_new(&name)) {
            let is_named = |name: &str| {
                objects.topics.contains_key(name)
                    || targets.contains(name)
                    || (objects.queues.contains_key(name) && is_new(&name))
            };
            current.topics = read_topics(&admin, is_named).await?;
        }
        current.check_absent(objects, &admin).await?;
        if !objects.users.is_empty() || !objects.client_ids.is_empty() {
            current.read_access(&admin).await?;
        }
        Ok(current)
    }

    /// Reads all objects that a file can describe.
    pub(super) async fn of_all(client: &Client) -> Result<Self, ClientError> {
        let (mut current, admin) = (Self::default(), client.admin());
        current.read_queues(&admin).await?;
        current.keep_complete_queues();
        current.has_few_nodes = admin.describe_cluster().await?.nodes.len() < 3;
        current.topics = read_topics(&admin, |name| !current.queue_topics.contains_key(name)).await?;
        current.read_access(&admin).await?;
        Ok(current)
    }

    /// Returns the kind and name of each object that the files do not mention.
    pub(super) fn unlisted(&self, objects: &Objects) -> Vec<String> {
        let wanted = objects.queues.values().filter_map(|listed| listed.wanted.as_ref());
        let targets: BTreeSet<&String> = wanted.map(|queue| &queue.dead_letter_queue).collect();
        let topics = self.topics.keys().filter(|name| !objects.topics.contains_key(name.as_str()));
        let queues = self
            .queues
            .keys()
            .filter(|name| !objects.queues.contains_key(name.as_str()) && !targets.contains(name));
        let users = self.users.keys().filter(|name| !objects.users.contains_key(name.as_str()));
        let client_ids = self.client_ids.keys().filter(|name| !objects.client_ids.contains_key(name.as_str()));
        (topics.map(|name| format!("topic {name}")))
            .chain(queues.map(|name| format!("queue {name}")))
            .chain(users.map(|name| format!("user {name}")))
            .chain(client_ids.map(|name| format!("client id {name}")))
            .collect()
    }

    /// The lists hide what the user may not see. Asking by name fails then, so that no such object counts as deleted.
    async fn check_absent(&self, objects: &Objects, admin: &Admin) -> Result<(), ClientError> {
        let topics = objects
            .topics
            .iter()
            .filter(|(name, listed)| listed.wanted.is_none() && !self.topics.contains_key(&***name));
        admin.describe_topics(&topics.map(|(name, _)| name.to_string()).collect::<Vec<_>>()).await?;
        for (name, listed) in &objects.queues {
            if listed.wanted.is_none()
                && !self.queues.contains_key(&**name)
                && let Err(error) = admin.describe_queue(name).await
                && error.code() != Some(ErrorCode::UnknownQueue)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Also leaves out the queues whose dead letters go to one that is missing or left out, because `apply` would create it.
    fn keep_complete_queues(&mut self) {
        self.queues.retain(|_, queue| queue.is_complete);
        loop {
            let is_dangling = |queue: &&Queue| {
                let target = &queue.own.dead_letter_queue;
                !target.is_empty() && !self.queues.contains_key(target)
            };
            let dangling: Vec<String> =
                self.queues.values().filter(is_dangling).map(|queue| queue.own.name.clone()).collect();
            if dangling.is_empty() {
                return;
            }
            self.queues_left_out += dangling.len();
            dangling.iter().for_each(|name| _ = self.queues.remove(name));
        }
    }

    async fn read_queues(&mut self, admin: &Admin) -> Result<(), ClientError> {
        for queue in admin.list_queue_settings().await? {
            let (own, is_stream) = (queue.own.unwrap_or_default(), queue.is_stream);
            let target = &own.dead_letter_queue;
            let is_complete =
                queue.is_complete && (target.is_empty() || may_take_dead_letters(target, &own.name));
            self.queue_topics.insert(queue.owned_topic, own.name.clone());
            self.queues_left_out += usize::from(!is_complete || !own.virtual_host.is_empty());
            if own.virtual_host.is_empty() {
                self.queues.insert(own.name.clone(), Queue { own, is_complete, is_stream });
            }
        }
        Ok(())
    }

    async fn read_access(&mut self, admin: &Admin) -> Result<(), ClientError> {
        for name in admin.list_users().await? {
            self.users.entry(name).or_default().has_password = true;
        }
        for rule in admin.list_access_rules().await? {
            let user = self.users.entry(plain_user(&rule.user).to_owned()).or_default();
            user.rules.entry(Rule::of(&rule)).or_default().push(rule.user);
        }
        for quota in admin.list_quotas().await? {
            let limits =
                Limits { produce: quota.produce_bytes_per_second(), consume: quota.consume_bytes_per_second() };
            match quota.entity {
                Some(Entity::User(name)) => {
                    let quota = &mut self.users.entry(plain_user(&name).to_owned()).or_default().quota;
                    // As on the nodes, a limit under the plain name takes precedence.
                    let (first, second) =
                        if plain_user(&name) == name { (limits, *quota) } else { (*quota, limits) };
                    let merged = |first, second| if first > 0 { first } else { second };
                    *quota = Limits {
                        produce: merged(first.produce, second.produce),
                        consume: merged(first.consume, second.consume),
                    };
                }
                Some(Entity::ClientId(name)) => _ = self.client_ids.insert(name, limits),
                None => {}
            }
        }
        Ok(())
    }
}

async fn read_topics(
    admin: &Admin,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, CurrentTopic>, ClientError> {
    let all = admin.list_topics("", false).await?.into_iter().map(|topic| topic.name);
    let names: Vec<String> = all.filter(|name| is_wanted(name)).collect();
    let mut topics = BTreeMap::new();
    for names in names.chunks(DESCRIPTIONS_MAX) {
        let described = admin.describe_topics(names).await?;
        topics.extend(described.into_iter().map(|topic| (topic.name.clone(), CurrentTopic::of(topic))));
    }
    Ok(topics)
}

impl CurrentTopic {
    fn of(topic: TopicDescription) -> Self {
        let protects = |entry: &ConfigEntry| entry.name == DELETION_PROTECTION && entry.value == "true";
        Self {
            id: topic.topic_id,
            partitions: topic.partitions.len(),
            replicas: topic.replication_factor,
            is_protected: topic.configs.iter().any(protects),
            own: overrides(&topic.configs, ConfigSource::Topic),
            inherited: overrides(&topic.configs, ConfigSource::Cluster),
        }
    }
}

/// Returns the settings for topics that come from one source.
pub(super) fn overrides(entries: &[ConfigEntry], source: ConfigSource) -> ConfigOverrides {
    let set = entries.iter().filter(|entry| entry.source() == source && Setting::named(&entry.name).is_some());
    set.map(|entry| (entry.name.clone(), entry.value.clone())).collect()
}
