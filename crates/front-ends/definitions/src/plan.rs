//! Finds the changes that create an object, by trying them on a copy of the metadata with the cluster's own rules.

use std::fmt::Display;

use highwater_access::{AccountChange, AccountEdit, Authority, PasswordChange};
use highwater_controller::AccessRecords;
use highwater_routing::{
    Arguments, Binding, Destination, HostChange, HostName, HostSettings, Queue, QueueProperties, Routing,
    RoutingChange, RoutingError, VirtualHosts,
};

use crate::arguments::arguments_json;
use crate::key::Key;
use crate::object::{Host, HostLimits, Object, QueueDefinition, User};
use crate::problems::Problems;

/// The hosts and accounts as they will be after the steps so far.
pub struct Plan {
    hosts: VirtualHosts,
    access: AccessRecords,
    authority: Authority,
}

/// What to do for one object.
pub struct Step {
    /// The object.
    pub key: Key,
    /// Also present if it has no effect.
    pub change: Change,
    /// The effect.
    pub outcome: Outcome,
}

/// A change of the metadata. Repeating it does no harm.
pub enum Change {
    /// Of a host, its contents, or a global parameter.
    Host(Box<HostChange>),
    /// Of a user or its permissions.
    Account(Vec<AccountChange>),
}

/// The effect of a step.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The object is new.
    Created,
    /// The object gets other values.
    Changed,
    /// The object exists with these values.
    Unchanged,
    /// The queue or exchange exists with this difference, which a declaration tolerates.
    Equivalent(String),
    /// The queue or exchange exists with this difference, for which a declaration fails.
    Conflicting(String),
}

type Planned = Result<(Change, Outcome), Problems>;

impl Plan {
    /// Starts from the current metadata. `authority` decides which accounts may be changed.
    pub fn new(hosts: VirtualHosts, access: AccessRecords, authority: Authority) -> Self {
        Self { hosts, access, authority }
    }

    /// Returns the hosts after the steps so far.
    pub fn hosts(&self) -> &VirtualHosts {
        &self.hosts
    }

    /// Returns the queues and exchanges that a binding names, and that its host does not have.
    pub(crate) fn missing_ends(&self, object: &Object) -> Vec<Destination> {
        let Object::Binding(host, binding) = object else { return Vec::new() };
        let Ok(routing) = self.routing(host) else { return Vec::new() };
        let mut ends = vec![Destination::Exchange(binding.exchange.clone()), binding.destination.clone()];
        ends.retain(|end| match end {
            Destination::Queue(name) => routing.queue(name).is_none(),
            Destination::Exchange(name) => routing.exchange(name).is_none(),
        });
        ends
    }

    pub(crate) fn has_user(&self, name: &str) -> bool {
        self.access.accounts.contains_key(name)
    }

    /// Plans to create or change an object.
    ///
    /// # Errors
    /// Returns the reasons why the cluster would refuse it.
    pub fn add(&mut self, object: Object) -> Result<Step, Problems> {
        let key = object.key();
        let account = self.access.accounts.get(&key.name);
        let (change, outcome) = match object {
            Object::Host(host) => self.host(host),
            Object::HostLimits(name, limits) => {
                let known = self.hosts.find(&name).map_err(|error| refused(&error))?;
                let outcome = Outcome::of(
                    Some(HostLimits::of(known))
                        .filter(|known| *known != HostLimits::default() || *known == limits)
                        .map(|known| known == limits),
                );
                let (before, after) = (known.settings.clone(), limited(known.settings.clone(), limits));
                self.change_hosts(HostChange::Update { name, before, after }, outcome)
            }
            Object::GlobalParameter { name, value } => {
                let value = value.to_string();
                let outcome =
                    Outcome::of(self.hosts.global_parameters().get(&name).map(|known| *known == value));
                self.change_hosts(HostChange::SetGlobalParameter { name, value: Some(value) }, outcome)
            }
            Object::User(user) => self.user(user),
            Object::TopicPermission { host, user, exchange, permissions } => {
                let exists =
                    account.and_then(|account| account.topic_permissions.get(&host)?.get(&exchange)).is_some();
                let edit = AccountEdit::SetTopicPermissions { host, exchange, permissions: Some(permissions) };
                self.change_account(&user, vec![edit], exists)
            }
            Object::Permission { host, user, permissions } => {
                let exists = account.is_some_and(|account| account.permissions.contains_key(&host));
                self.change_account(
                    &user,
                    vec![AccountEdit::SetPermissions { host, permissions: Some(permissions) }],
                    exists,
                )
            }
            Object::Policy(host, policy) => {
                // A policy with a prefix stays one if its own export is imported.
                let json = |policy| Object::Policy(host.clone(), policy).to_json();
                let known = self.routing(&host)?.policy(policy.kind(), &policy.name);
                let outcome = Outcome::of(known.map(|known| json(known.clone()) == json(policy.clone())));
                self.change_routing(host, RoutingChange::SetPolicy((*policy).clone()), outcome)
            }
            Object::Exchange(host, name, properties) => {
                let known =
                    self.routing(&host)?.exchange(&name).map(|known| known.properties.shown_arguments());
                let outcome = Outcome::of_declaration(known, &properties.shown_arguments());
                self.change_routing(host, RoutingChange::DeclareExchange { name, properties }, outcome)
            }
            Object::Queue(queue) => self.queue(queue),
            Object::Binding(host, binding) => self.binding(host, binding),
        }?;
        Ok(Step { key, change, outcome })
    }

    fn host(&mut self, host: Host) -> Planned {
        let Host { name, description, tags, default_queue_type, is_protected, limits } = host;
        let known = self.hosts.get(&name).map(|known| &known.settings);
        let mut settings =
            HostSettings { description, tags, default_queue_type, ..known.cloned().unwrap_or_default() };
        settings.is_protected = is_protected.unwrap_or(settings.is_protected);
        if let Some(limits) = limits {
            settings = limited(settings, limits);
        }
        let outcome = Outcome::of(known.map(|known| *known == settings));
        let before = known.cloned().unwrap_or_default();
        self.change_hosts(HostChange::Update { name, before, after: settings }, outcome)
    }

    fn user(&mut self, User { name, is_named_admin, password, tags, limits, .. }: User) -> Planned {
        // An export has only the hash. Importing it must not take the credentials for SCRAM away.
        let known = self.access.account_password(&name).map(|known| &known.hash);
        let password = match password {
            PasswordChange::Set(new) if new.scram.is_empty() && known == Some(&new.hash) => {
                PasswordChange::Keep
            }
            other => other,
        };
        let account = self.access.accounts.get(&name);
        let is_named_admin =
            is_named_admin.unwrap_or_else(|| account.is_some_and(|known| known.is_named_admin));
        let mut edits = vec![AccountEdit::Put { password, tags, is_named_admin }];
        edits.extend(limits.map(AccountEdit::SetLimits));
        self.change_account(&name, edits, self.access.accounts.contains_key(&name))
    }

    fn queue(&mut self, queue: QueueDefinition) -> Planned {
        let QueueDefinition { host, name, is_durable, is_auto_delete, mut arguments } = queue;
        let found = self.hosts.find(&host).map_err(|error| refused(&error))?;
        let flags = QueueProperties { is_durable, is_auto_delete, never_adopts: true, ..Default::default() };
        let mut problems = Problems::default();
        // The parser stops at the first bad argument. Without that one, it finds the next.
        let properties = loop {
            match flags.clone().with_arguments(arguments.clone(), found.settings.default_queue_type) {
                Ok(properties) if problems.is_empty() => break properties,
                Ok(_) => return Err(problems),
                Err(error) => {
                    problems.add(&error.to_string());
                    if !matches!(&error, RoutingError::InvalidArgument { name, .. } if arguments.remove(name).is_some())
                    {
                        return Err(problems);
                    }
                }
            }
        };
        let queue = Queue::new(host.clone(), &name, properties);
        let outcome = match found.routing.queue(&name) {
            Some(known) if !known.owns_topic && !known.is_read_only() => Outcome::Equivalent(
                "it has adopted a topic, so permissions and policies do not cover it".to_owned(),
            ),
            known => Outcome::of_declaration(known.map(|known| known.arguments()), &queue.arguments()),
        };
        self.change_routing(host, RoutingChange::DeclareQueue(queue), outcome)
    }

    fn binding(&mut self, host: HostName, binding: Binding) -> Planned {
        let routing = self.routing(&host)?;
        let outcome = Outcome::of(routing.has_binding(&binding).then_some(true));
        self.change_routing(host, RoutingChange::Bind(binding), outcome)
    }

    fn routing(&self, host: &HostName) -> Result<&Routing, Problems> {
        Ok(&self.hosts.find(host).map_err(|error| refused(&error))?.routing)
    }

    fn change_routing(&mut self, host: HostName, change: RoutingChange, outcome: Outcome) -> Planned {
        self.change_hosts(HostChange::Routing { host, change }, outcome)
    }

    fn change_hosts(&mut self, change: HostChange, outcome: Outcome) -> Planned {
        let outcome = match self.hosts.change(&change) {
            Ok(_) => outcome,
            Err(RoutingError::Different { property, current, requested, .. }) => {
                Outcome::Conflicting(format!("it has {property}={current}, not {requested}"))
            }
            Err(error) => return Err(refused(&error)),
        };
        Ok((Change::Host(Box::new(change)), outcome))
    }

    fn change_account(&mut self, user: &str, edits: Vec<AccountEdit>, exists: bool) -> Planned {
        let before = self.access.accounts.get(user).cloned();
        let changes: Vec<_> =
            edits.into_iter().map(|edit| AccountChange { user: user.to_owned(), edit }).collect();
        for change in &changes {
            let has_host = |host: &HostName| self.hosts.get(host).is_some();
            self.access.change_account(change, self.authority, &has_host).map_err(|error| refused(&error))?;
        }
        Ok((
            Change::Account(changes),
            Outcome::of(exists.then(|| self.access.accounts.get(user) == before.as_ref())),
        ))
    }
}

impl Outcome {
    /// Returns whether the step has to be applied.
    pub fn is_change(&self) -> bool {
        matches!(self, Self::Created | Self::Changed)
    }

    /// `is_same` is `None` if there is no object to compare with.
    fn of(is_same: Option<bool>) -> Self {
        match is_same {
            None => Self::Created,
            Some(false) => Self::Changed,
            Some(true) => Self::Unchanged,
        }
    }

    fn of_declaration(known: Option<Arguments>, wanted: &Arguments) -> Self {
        match known {
            None => Self::Created,
            Some(known) if known == *wanted => Self::Unchanged,
            Some(known) => Self::Equivalent(format!(
                "it has the arguments {}, not {}",
                arguments_json(&known),
                arguments_json(wanted)
            )),
        }
    }
}

fn limited(settings: HostSettings, HostLimits { connections_max, queues_max }: HostLimits) -> HostSettings {
    HostSettings { connections_max, queues_max, ..settings }
}

fn refused(error: &dyn Display) -> Problems {
    Problems::of(&error.to_string())
}
