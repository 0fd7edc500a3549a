//! Creates, changes and deletes single objects, and knows the right that each change needs.

use std::sync::Arc;

use highwater_access::{AccountChange, AccountEdit, Authority, PasswordChange, Role};
use highwater_broker::{AccessRecords, BrokerError};
use highwater_definitions::{Change, HostLimits, Key, Kind, Object, Outcome, Plan, Problems};
use highwater_gateway::to;
use highwater_queues::QueueDeclaration;
use highwater_routing::{HostChange, HostName, PolicyKind, RoutingChange, VirtualHost, VirtualHosts};
use highwater_types::wording::escaped;

use crate::session::Answer;
use crate::{ManagementError, ManagementSession};

impl ManagementSession {
    /// Creates or changes an object, and returns whether it is new. A queue or an exchange that exists must have the
    /// same properties. A queue never adopts a topic.
    pub fn put(&self, object: Object) -> Answer<'_, bool> {
        Box::pin(async move {
            if !matches!(object, Object::Host(_) | Object::HostLimits(..)) {
                return self.store(object).await;
            }
            let session = self.clone();
            self.in_turn(Box::pin(async move { session.store(object).await })).await
        })
    }

    /// Sets or removes one limit of a user, or of the key's host.
    pub fn set_limit<'a>(&'a self, key: &'a Key, limit: &'a str, value: Option<i64>) -> Answer<'a, ()> {
        Box::pin(async move {
            self.rights().require_role(Role::Administrator)?;
            let owner = if key.kind == Kind::User { key.clone() } else { Key::new(Kind::Host, &key.host, "") };
            let (session, limit) = (self.clone(), limit.to_owned());
            self.in_turn(Box::pin(async move { session.store_limit(&owner, &limit, value).await })).await
        })
    }

    /// Sets whether a host is protected from deletion, and keeps its other settings.
    pub fn protect_host(&self, host: &HostName, is_protected: bool) -> Answer<'_, ()> {
        let (session, key) = (self.clone(), Key::new(Kind::Host, host, ""));
        Box::pin(self.in_turn(Box::pin(async move {
            let seen = session.current_hosts().await?;
            let mut json = session.get(&key).await?.to_json();
            json["protected_from_deletion"] = is_protected.into();
            session.store_over(seen, Object::read(Kind::Host, &json)?).await.map(drop)
        })))
    }

    async fn store_limit(&self, owner: &Key, limit: &str, value: Option<i64>) -> Result<(), ManagementError> {
        let seen = self.current_hosts().await?;
        let mut json = self.get(owner).await?.to_json();
        json["limits"][limit] = value.unwrap_or(-1).into();
        match Object::read(owner.kind, &json)? {
            Object::User(user) => {
                self.edit_account(user.name, AccountEdit::SetLimits(user.limits.unwrap_or_default())).await
            }
            host => self.store_over(seen, host).await.map(drop),
        }
    }

    /// Changes settings after all earlier changes. The turn lasts until the change has an outcome, even if its client goes
    /// away, because the next one would start from outdated settings.
    async fn in_turn<T: Send + 'static>(&self, change: Answer<'static, T>) -> Result<T, ManagementError> {
        let turn = Arc::clone(&self.turns.settings).lock_owned().await;
        let change = async move {
            let _turn = turn;
            change.await
        };
        self.engine.detached().run_to_end(0, Box::pin(change)).await
    }

    /// Deletes an object. Exchanges, queues and bindings are deleted by a `QueueSession`, which knows their conditions.
    pub fn delete<'a>(&'a self, key: &'a Key) -> Answer<'a, ()> {
        Box::pin(async move {
            self.check_kind(key)?;
            let found = self.find(key).await?;
            if found.is_empty() {
                return Err(ManagementError::missing(key));
            }
            for object in found {
                self.remove(key, object).await?;
            }
            Ok(())
        })
    }

    async fn remove(&self, key: &Key, object: Object) -> Result<(), ManagementError> {
        let change = match object {
            Object::User(user) => return self.edit_account(user.name, AccountEdit::Delete).await,
            Object::Permission { host, user, .. } => {
                return self.edit_account(user, AccountEdit::SetPermissions { host, permissions: None }).await;
            }
            Object::TopicPermission { host, user, exchange, .. } => {
                let edit = AccountEdit::SetTopicPermissions { host, exchange, permissions: None };
                return self.edit_account(user, edit).await;
            }
            Object::HostLimits(host, _) => {
                return self.put(Object::HostLimits(host, HostLimits::default())).await.map(drop);
            }
            Object::Exchange(..) | Object::Queue(_) | Object::Binding(..) => {
                return Err(Problems::of(&format!("delete {key} through AMQP or the management API")).into());
            }
            Object::Host(_) => {
                let host = self.host(&key.host).await?;
                self.queues.in_known_host(&host).check_host_deletion()?;
                HostChange::Delete { name: host.name.clone(), id: host.id }
            }
            Object::GlobalParameter { name, .. } => HostChange::SetGlobalParameter { name, value: None },
            Object::Policy(host, policy) => {
                self.check_prefix_policy(key)?;
                self.queues.in_known_host(&*self.host(&key.host).await?).check_policy_change()?;
                let change = match policy.kind() {
                    PolicyKind::Regular => RoutingChange::DeletePolicy { name: policy.name.clone() },
                    PolicyKind::Operator => RoutingChange::DeleteOperatorPolicy { name: policy.name.clone() },
                };
                HostChange::Routing { host, change }
            }
        };
        self.rights().log_change(&format_args!("delete {}", escaped(&key.to_string())));
        Ok(self.broker.queues().apply(vec![change]).await?)
    }

    async fn current_hosts(&self) -> Result<VirtualHosts, ManagementError> {
        self.broker.queues().catch_up().await?;
        Ok(VirtualHosts::clone(&self.broker.queues().hosts()))
    }

    async fn store(&self, object: Object) -> Result<bool, ManagementError> {
        self.store_over(self.current_hosts().await?, object).await
    }

    /// Stores an object. Of a host, changes only the settings that differ from those in `seen`.
    async fn store_over(&self, seen: VirtualHosts, mut object: Object) -> Result<bool, ManagementError> {
        let key = object.key();
        self.check_kind(&key)?;
        let mut access = (AccessRecords::default(), Authority::Administrator);
        if matches!(key.kind, Kind::User | Kind::Permission | Kind::TopicPermission) {
            self.prepare_user(&mut object).await?;
            // Only the cluster's own verdict tells a protected user from a bad request.
            access = (AccessRecords::clone(&self.broker.cluster().access()), Authority::Cluster);
        } else if key.kind.is_in_host_file()
            && let Some(is_new) = self.declare(&*self.host(&key.host).await?, &object).await?
        {
            return Ok(is_new);
        }
        let mut plan = Plan::new(seen, access.0, access.1);
        let step = plan.add(object)?;
        match step.change {
            Change::Account(changes) => self.session.change_accounts(changes).await?,
            Change::Host(change) => {
                self.check_change(&key, &change, plan.hosts())?;
                self.broker.queues().apply(vec![*change]).await?;
            }
        }
        Ok(step.outcome == Outcome::Created)
    }

    /// Passes to the queue session what it does exactly as for AMQP. Returns whether the object is new, or `None` if it
    /// still has to be stored.
    async fn declare(&self, host: &VirtualHost, object: &Object) -> Result<Option<bool>, ManagementError> {
        let queues = self.queues.in_known_host(host);
        Ok(match object {
            Object::Exchange(_, name, properties) => {
                queues.declare_exchange(name, properties.clone()).await?;
                Some(host.routing.exchange(name).is_none())
            }
            Object::Binding(_, binding) => {
                queues.bind(binding.clone()).await?;
                Some(!host.routing.has_binding(binding))
            }
            // A new queue could adopt a topic that way.
            Object::Queue(queue) if host.routing.queue(&queue.name).is_some() => {
                let declaration = QueueDeclaration {
                    is_durable: queue.is_durable,
                    is_auto_delete: queue.is_auto_delete,
                    is_exclusive: false,
                    arguments: queue.arguments.clone(),
                };
                Some(queues.declare_queue(&queue.name, declaration).await?.1)
            }
            _ => None,
        })
    }

    /// Hashes a plain password.
    pub(crate) async fn prepare_user(&self, object: &mut Object) -> Result<(), BrokerError> {
        let Object::User(user) = object else { return Ok(()) };
        if let Some((password, algorithm)) = user.plain_password.take() {
            user.password =
                PasswordChange::Set(self.session.account_password(&user.name, password, algorithm).await?);
        }
        Ok(())
    }

    async fn edit_account(&self, user: String, edit: AccountEdit) -> Result<(), ManagementError> {
        Ok(self.session.change_accounts(vec![AccountChange { user, edit }]).await?)
    }

    /// Checks the rights to create or change an object, and writes the audit log. `planned` contains its host.
    pub(crate) fn check_change(
        &self,
        key: &Key,
        change: &HostChange,
        planned: &VirtualHosts,
    ) -> Result<(), BrokerError> {
        self.check_kind(key)?;
        if let HostChange::Routing { host, change } = change {
            let queues =
                self.queues.in_known_host(planned.get(host).expect("the plan has accepted the change"));
            match change {
                RoutingChange::DeclareQueue(queue) => {
                    return queues.check_queue_declaration(&queue.name, &queue.properties);
                }
                RoutingChange::DeclareExchange { name, properties } => {
                    return queues.check_exchange_declaration(name, properties);
                }
                RoutingChange::Bind(binding) => return queues.check_binding(binding),
                RoutingChange::SetPolicy(policy) => {
                    queues.check_policy(policy)?;
                    self.check_prefix_policy(key)?;
                }
                _ => unreachable!("a plan deletes nothing, and alters no queue"),
            }
        }
        self.rights().log_change(&format_args!("set {}", escaped(&key.to_string())));
        Ok(())
    }

    /// Checks what does not depend on the object's values, before an error can show what exists.
    fn check_kind(&self, key: &Key) -> Result<(), BrokerError> {
        match key.kind {
            Kind::Exchange | Kind::Queue | Kind::Binding => self.rights().require_role(Role::Management),
            Kind::Policy => self.rights().require_policymaker(&key.host),
            _ => self.rights().require_role(Role::Administrator),
        }
    }

    /// A policy with a prefix also applies to adopted topics, so no tag is enough to replace or delete it.
    fn check_prefix_policy(&self, key: &Key) -> Result<(), BrokerError> {
        let hosts = self.broker.queues().hosts();
        match hosts.get(&key.host).and_then(|host| host.routing.policy(PolicyKind::Regular, &key.name)) {
            Some(known) if key.kind == Kind::Policy && known.rule.is_none() => {
                self.rights().require(to::AlterCluster, "DeletePolicy")
            }
            _ => Ok(()),
        }
    }
}
