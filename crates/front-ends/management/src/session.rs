//! Lists and exports the objects that a client may see.
//!
//! A change returns only when all reachable nodes have it, and a node that was out of touch catches up before it reads.
//! A read therefore sees the changes made through any node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::lock::Mutex;
use highwater_access::{PasswordChange, Role};
use highwater_broker::{Broker, BrokerError};
use highwater_definitions::{Export, HostLimits, Key, Kind, Object, User};
use highwater_gateway::Session;
use highwater_gateway::access::Rights;
use highwater_queues::{QueueEngine, QueueSession};
use highwater_routing::{Binding, Destination, HostName, Policy, VirtualHost};
use highwater_types::ErrorCode;
use highwater_types::limits::ELECTION_PATIENCE;
use tokio::time::timeout;

use crate::ManagementError;

pub(crate) type Answer<'a, T> = BoxFuture<'a, Result<T, ManagementError>>;

/// Opens sessions. Clones share the state.
#[derive(Clone)]
pub struct Management {
    broker: Arc<Broker>,
    engine: QueueEngine,
    turns: Arc<Turns>,
}

/// Acts with the rights of one client, for one request.
#[derive(Clone)]
pub struct ManagementSession {
    pub(crate) broker: Arc<Broker>,
    pub(crate) engine: QueueEngine,
    pub(crate) session: Session,
    pub(crate) queues: QueueSession,
    pub(crate) turns: Arc<Turns>,
}

/// What a node does one at a time.
#[derive(Default)]
pub(crate) struct Turns {
    /// The settings of a host or a user are replaced as a whole, so one change could undo another.
    pub(crate) settings: Arc<Mutex<()>>,
    /// A parsed file takes much more memory than its request.
    pub(crate) import: Mutex<()>,
}

impl Management {
    /// Starts no task.
    pub fn new(broker: Arc<Broker>, engine: QueueEngine) -> Self {
        Self { broker, engine, turns: Arc::default() }
    }

    /// Cheap enough for each request.
    pub fn session(&self, session: Session) -> ManagementSession {
        let queues = self.engine.session(session.clone());
        let Self { broker, engine, turns } = self.clone();
        ManagementSession { broker, engine, session, queues, turns }
    }
}

impl ManagementSession {
    /// Returns the visible hosts as this node knows them, also during an outage. Their contents are not filtered.
    pub fn known_hosts(&self) -> Vec<Arc<VirtualHost>> {
        self.broker
            .queues()
            .hosts()
            .iter()
            .filter(|host| self.rights().lists_host(&host.name))
            .cloned()
            .collect()
    }

    /// Returns the global parameter `cluster_name`, which every client may know.
    pub fn cluster_name(&self) -> Option<String> {
        let hosts = self.broker.queues().hosts();
        let name =
            highwater_definitions::parse(hosts.global_parameters().get("cluster_name")?.as_bytes()).ok()?;
        name.as_str().map(str::to_owned)
    }

    /// See [`highwater_broker::AccessRecords::shown_name`].
    pub fn shown_name<'a>(&self, user: &'a str) -> &'a str {
        self.broker.cluster().access().shown_name(user)
    }

    /// Like [`Self::known_hosts`], but fails instead of returning an old state.
    pub fn hosts(&self) -> Answer<'_, Vec<Arc<VirtualHost>>> {
        Box::pin(async move {
            self.catch_up_for_read().await?;
            Ok(self.known_hosts())
        })
    }

    /// Returns one of [`Self::hosts`]. A client without access does not learn whether it exists.
    pub fn host<'a>(&'a self, name: &'a HostName) -> Answer<'a, Arc<VirtualHost>> {
        Box::pin(async move {
            self.catch_up_for_read().await?;
            if !self.rights().lists_host(name) {
                self.rights().require_host(name)?;
            }
            let found = self.broker.queues().hosts().get(name).cloned();
            found.ok_or_else(|| ManagementError::missing(&Key::new(Kind::Host, name, "")))
        })
    }

    async fn catch_up_for_read(&self) -> Result<bool, BrokerError> {
        timeout(ELECTION_PATIENCE, self.broker.queues().catch_up()).await.unwrap_or_else(|_| {
            let message =
                "this node cannot bring its metadata up to date; check that a majority of the nodes runs";
            Err(BrokerError::new(ErrorCode::Unavailable, message))
        })
    }

    /// Lists the visible objects of a kind, in one host or in all. The default exchange has no bindings here.
    pub fn list<'a>(&'a self, kind: Kind, host: Option<&'a HostName>) -> Answer<'a, Vec<Object>> {
        Box::pin(async move { Ok(self.objects(kind, &self.chosen_hosts(host).await?)?) })
    }

    /// Returns the first object that has this key.
    pub fn get<'a>(&'a self, key: &'a Key) -> Answer<'a, Object> {
        Box::pin(async move {
            self.find(key).await?.into_iter().next().ok_or_else(|| ManagementError::missing(key))
        })
    }

    /// Writes the definitions of one host, or of all hosts with their users. Only for administrators.
    pub fn export<'a>(&'a self, host: Option<&'a HostName>) -> Answer<'a, Export> {
        Box::pin(async move {
            self.rights().require_administrator(&"export definitions")?;
            let hosts = self.chosen_hosts(host).await?;
            let mut objects = Vec::new();
            for kind in Kind::ALL.into_iter().filter(|kind| host.is_none() || kind.is_in_host_file()) {
                objects.extend(self.objects(kind, &hosts)?);
            }
            let mut export =
                Export::new(&objects, &self.broker.queues().hosts(), &self.broker.cluster().access(), host);
            if host.is_none() {
                let (records, authority) = self.session.accounts()?;
                export.note_missing_passwords(&records, authority);
            }
            Ok(export)
        })
    }

    pub(crate) fn acting_as(&self, session: Session) -> Self {
        Self { queues: self.engine.session(session.clone()), session, ..self.clone() }
    }

    pub(crate) fn rights(&self) -> &Rights {
        self.session.rights()
    }

    /// A key without a detail stands for all details.
    pub(crate) async fn find(&self, key: &Key) -> Result<Vec<Object>, ManagementError> {
        let mut found = self.list(key.kind, (key.kind != Kind::GlobalParameter).then_some(&key.host)).await?;
        found.retain(|object| {
            let Key { name, detail, .. } = object.key();
            name == key.name && (key.detail.is_none() || detail == key.detail)
        });
        Ok(found)
    }

    async fn chosen_hosts(&self, host: Option<&HostName>) -> Result<Vec<Arc<VirtualHost>>, ManagementError> {
        match host {
            Some(name) => Ok(vec![self.host(name).await?]),
            None => self.hosts().await,
        }
    }

    fn objects(&self, kind: Kind, hosts: &[Arc<VirtualHost>]) -> Result<Vec<Object>, BrokerError> {
        let rights = self.rights();
        if matches!(kind, Kind::User | Kind::Permission | Kind::TopicPermission) {
            return self.accounts(kind, hosts);
        }
        // As in RabbitMQ, the tag `management` shows the policies. A user without an account needs an access rule.
        let is_policy = matches!(kind, Kind::Policy | Kind::OperatorPolicy);
        if kind != Kind::GlobalParameter && (!is_policy || rights.account().is_some()) {
            rights.require_role(Role::Management)?;
        } else if !rights.has_role(Role::Monitoring) {
            rights.require_role(Role::Policymaker)?;
        }
        if kind == Kind::GlobalParameter {
            let parameter = |(name, value): (&String, &String)| Object::GlobalParameter {
                name: name.clone(),
                value: value.parse().unwrap_or_default(),
            };
            return Ok(self.broker.queues().hosts().global_parameters().iter().map(parameter).collect());
        }
        Ok(hosts.iter().flat_map(|host| self.contents(kind, host)).collect())
    }

    fn contents(&self, kind: Kind, host: &VirtualHost) -> Vec<Object> {
        let (VirtualHost { name, routing, .. }, queues) = (host, self.queues.in_known_host(host));
        let policy = |policy: &Arc<Policy>| Object::Policy(name.clone(), Arc::clone(policy));
        let lists_binding = |binding: &&Arc<Binding>| {
            queues.lists_exchange(&binding.exchange)
                && match &binding.destination {
                    Destination::Queue(name) => queues.lists_queue(name),
                    Destination::Exchange(name) => queues.lists_exchange(name),
                }
        };
        match kind {
            Kind::Host => vec![Object::of_host(host)],
            Kind::HostLimits if HostLimits::of(host) != HostLimits::default() => {
                vec![Object::HostLimits(name.clone(), HostLimits::of(host))]
            }
            Kind::Policy => routing.policies().map(policy).collect(),
            Kind::OperatorPolicy => routing.operator_policies().map(policy).collect(),
            Kind::Exchange => {
                let visible = routing.exchanges().filter(|exchange| queues.lists_exchange(&exchange.name));
                visible
                    .map(|found| Object::Exchange(name.clone(), found.name.clone(), found.properties.clone()))
                    .collect()
            }
            Kind::Queue => {
                let visible = routing.queues().filter(|queue| queues.lists_queue(&queue.name));
                visible.map(|queue| Object::of_queue(queue)).collect()
            }
            Kind::Binding => {
                let visible = routing.bindings().filter(lists_binding);
                visible.map(|binding| Object::Binding(name.clone(), Binding::clone(binding))).collect()
            }
            Kind::HostLimits
            | Kind::GlobalParameter
            | Kind::User
            | Kind::Permission
            | Kind::TopicPermission => Vec::new(),
        }
    }

    /// `hosts` is ordered by name.
    fn accounts(&self, kind: Kind, hosts: &[Arc<VirtualHost>]) -> Result<Vec<Object>, BrokerError> {
        let (records, authority) = self.session.accounts()?;
        let is_chosen = |name: &HostName| hosts.binary_search_by(|host| host.name.cmp(name)).is_ok();
        let mut objects = Vec::new();
        for (user, account) in records.accounts.iter() {
            if kind == Kind::User {
                let hash = records.shown_password(user, authority).cloned();
                objects.push(Object::User(User {
                    name: user.clone(),
                    is_named_admin: None,
                    password: hash.map_or(PasswordChange::Keep, |hash| PasswordChange::Set(hash.into())),
                    plain_password: None,
                    tags: account.tags.clone(),
                    limits: Some(account.limits),
                }));
            } else if kind == Kind::Permission {
                let chosen = account.permissions.clone().into_iter().filter(|(host, _)| is_chosen(host));
                objects.extend(chosen.map(|(host, permissions)| Object::Permission {
                    host,
                    user: user.clone(),
                    permissions,
                }));
            } else {
                for (host, exchanges) in account.topic_permissions.iter().filter(|(host, _)| is_chosen(host)) {
                    for (exchange, permissions) in exchanges.clone() {
                        let (host, user) = (host.clone(), user.clone());
                        objects.push(Object::TopicPermission { host, user, exchange, permissions });
                    }
                }
            }
        }
        Ok(objects)
    }
}
