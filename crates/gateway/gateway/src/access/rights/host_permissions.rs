//! A client's permissions in one virtual host. They cover no topic: the caller decides which queues they apply to.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_access::{
    Account, HostRight, Operation, Permission, Requester, Resource, Role, TopicPermissions,
};
use highwater_broker::AccessRecords;
use highwater_routing::HostName;

use super::{Limited, Rights};

/// A connection rarely uses more names. One that keeps inventing them starts again with an empty cache.
const VERDICTS_MAX: usize = 128;
/// AMQP has no longer names, but a call of another protocol can ask about one.
const CACHED_NAME_BYTES_MAX: usize = 255;

/// The permissions that a client has now. Use them for one request only, because they can change.
pub struct HostPermissions<'a> {
    limited: &'a Limited,
    user: Requester<'a>,
    host: &'a HostName,
    records: Arc<AccessRecords>,
    account: Arc<Account>,
    /// As for [`Rights`], nothing restricts a listed administrator.
    is_administrator: bool,
}

/// What the patterns have said about names, so that no pattern runs for each message.
#[derive(Default)]
pub(super) struct Verdicts {
    /// Every change to an account replaces its `Arc`.
    of: Option<(Arc<Account>, HostName)>,
    /// Indexed by [`HostRight`].
    names: [BTreeMap<Box<str>, bool>; 3],
}

impl Rights {
    /// Returns `None` if the client has no permissions in the host, or no valid login.
    pub fn permissions_in<'a>(&'a self, host: &'a HostName) -> Option<HostPermissions<'a>> {
        let (limited, user) = (self.0.as_deref()?, self.requester()?);
        let records = limited.records();
        let account = Arc::clone(records.accounts.get(user.name).filter(|_| limited.is_valid(&records))?);
        // The list never names an account, whose messages would otherwise each read it.
        let is_administrator = !limited.is_account && limited.is_administrator();
        let found = HostPermissions { limited, user, host, records, account, is_administrator };
        (found.is_importing() || found.account.permissions.contains_key(host)).then_some(found)
    }

    /// Returns whether a rule denies the client an operation on a topic. No permission or tag overrides that.
    pub fn is_denied(&self, operation: Operation, topic: &str) -> bool {
        let Some((limited, user)) = self.0.as_ref().zip(self.requester()) else { return false };
        limited.records().rules.denies(user, limited.host, operation, Resource::topic(topic))
            && !limited.is_administrator()
    }

    /// Like [`Rights::is_denied`], for any topic that a queue of this host could have.
    pub fn is_denied_in(&self, operation: Operation, host: &HostName) -> bool {
        let Some((limited, user)) = self.0.as_ref().zip(self.requester()) else { return false };
        let prefix = if host.is_default() { String::new() } else { host.topic_prefix() };
        let records = limited.records();
        let mut rules = records.rules.below(user, limited.host, &prefix);
        rules.any(|rule| rule.permission == Permission::Deny && rule.names(operation))
            && !limited.is_administrator()
    }
}

impl HostPermissions<'_> {
    /// Returns whether a right covers the name of a queue or an exchange.
    pub fn allows(&self, right: HostRight, name: &str) -> bool {
        if self.has_all() {
            return true;
        }
        let mut verdicts = self.limited.verdicts.lock();
        if !verdicts
            .of
            .as_ref()
            .is_some_and(|(account, host)| Arc::ptr_eq(account, &self.account) && host == self.host)
        {
            *verdicts =
                Verdicts { of: Some((Arc::clone(&self.account), self.host.clone())), ..Verdicts::default() };
        }
        let names = &mut verdicts.names[right as usize];
        if let Some(verdict) = names.get(name) {
            return *verdict;
        }
        let verdict =
            self.account.permissions.get(self.host).is_some_and(|granted| granted.allows(right, name));
        if names.len() >= VERDICTS_MAX {
            names.clear();
        }
        if name.len() <= CACHED_NAME_BYTES_MAX {
            names.insert(name.into(), verdict);
        }
        verdict
    }

    /// Returns what restricts the client's routing keys, if the exchange is a topic exchange.
    pub fn for_routing_keys(&self, exchange: &str) -> Option<&TopicPermissions> {
        self.account.topic_permissions.get(self.host)?.get(exchange).filter(|_| !self.has_all())
    }

    /// Like [`Rights::is_denied`], without another look at the metadata.
    pub fn is_denied(&self, operation: Operation, topic: &str) -> bool {
        !self.is_administrator
            && self.records.rules.denies(
                self.user.clone(),
                self.limited.host,
                operation,
                Resource::topic(topic),
            )
    }

    /// Returns whether a rule denies the client anything on any topic.
    pub fn has_denials(&self) -> bool {
        let mut rules = self.records.rules.below(self.user.clone(), self.limited.host, "");
        !self.is_administrator && rules.any(|rule| rule.permission == Permission::Deny)
    }

    fn has_all(&self) -> bool {
        self.is_administrator || self.is_importing()
    }

    fn is_importing(&self) -> bool {
        self.limited.is_importing && self.account.has_role(Role::Administrator)
    }
}
