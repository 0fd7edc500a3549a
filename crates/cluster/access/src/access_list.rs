//! The access rules of a cluster. Decides whether a user is allowed to perform an operation.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crate::requester::{GROUP, Requester, is_principal};
use crate::rule::{AccessRule, Operation, Pattern, Permission, Resource, ResourceKind, RuleUser};
use crate::{ADMIN, ANONYMOUS, SharedMap};

/// Access rules, indexed by user. An access check reads only the rules for that user, for its aliases and for
/// everyone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AccessList {
    rules: SharedMap<RuleUser, Arc<BTreeSet<AccessRule>>>,
    len: usize,
}

impl AccessList {
    /// Adds a rule. Returns false if it already exists.
    pub fn add(&mut self, rule: AccessRule) -> bool {
        let user = rule.user.clone();
        self.change_rules_of(user, |rules| rules.insert(rule))
    }

    /// Removes a rule. Returns false if it does not exist.
    pub fn remove(&mut self, rule: &AccessRule) -> bool {
        self.change_rules_of(rule.user.clone(), |rules| rules.remove(rule))
    }

    fn change_rules_of(
        &mut self,
        user: RuleUser,
        change: impl FnOnce(&mut BTreeSet<AccessRule>) -> bool,
    ) -> bool {
        // Taken out, so that only the first of many changes copies the user's rules.
        let mut rules = self.rules.remove(&user).unwrap_or_default();
        let others = self.len - rules.len();
        let is_changed = change(Arc::make_mut(&mut rules));
        self.len = others + rules.len();
        if !rules.is_empty() {
            self.rules.insert(user, rules);
        }
        is_changed
    }

    /// Returns the number of rules.
    pub fn count(&self) -> usize {
        self.len
    }

    /// Returns all rules, ordered by user.
    pub fn iter(&self) -> impl Iterator<Item = &AccessRule> {
        self.rules.values().flat_map(|rules| rules.iter())
    }

    /// Returns whether a user is allowed to perform an operation. `host` is the client's address.
    pub fn allows<'a>(
        &self,
        user: impl Into<Requester<'a>>,
        host: Option<IpAddr>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let user = user.into();
        if user.name == ADMIN {
            return true;
        }
        let reads_copies = operation == Operation::Read && resource.has_copies_of_queues();
        let mut is_allowed = false;
        for rule in self.rules_for(user, host) {
            if !rule.covers(resource) {
                continue;
            }
            let is_meant = rule.names(operation);
            match rule.permission {
                Permission::Deny if is_meant => return false,
                Permission::Allow if reads_copies && !matches!(rule.pattern, Pattern::Literal(_)) => {}
                Permission::Allow if is_meant || rule.operation.implies(operation) => is_allowed = true,
                _ => {}
            }
        }
        is_allowed
    }

    /// Returns whether an allow rule lets the user perform the operation on at least one resource of the same
    /// kind as `of`. Ignores deny rules.
    pub fn allows_any<'a>(
        &self,
        user: impl Into<Requester<'a>>,
        host: Option<IpAddr>,
        operation: Operation,
        of: Resource<'_>,
    ) -> bool {
        let user = user.into();
        user.name == ADMIN
            || self.rules_about(user, host, operation, of).any(|rule| rule.permission == Permission::Allow)
    }

    /// Returns whether a user is allowed to perform an operation on all resources of the same kind as `of`: a rule
    /// allows it for all names, and none denies it for some.
    pub fn allows_all<'a>(
        &self,
        user: impl Into<Requester<'a>>,
        host: Option<IpAddr>,
        operation: Operation,
        of: Resource<'_>,
    ) -> bool {
        let user = user.into();
        let has = |permission, is_about: fn(&Pattern) -> bool| {
            let mut rules = self.rules_about(user.clone(), host, operation, of);
            rules.any(|rule| rule.permission == permission && is_about(&rule.pattern))
        };
        user.name == ADMIN
            || (has(Permission::Allow, |pattern| *pattern == Pattern::Any) && !has(Permission::Deny, |_| true))
    }

    /// Returns the rules that name a user.
    pub fn naming(&self, user: &str) -> impl Iterator<Item = &AccessRule> {
        // Every message of an account comes here, and a cluster of accounts often has no rules to allocate a key for.
        let key = (!self.rules.is_empty()).then(|| RuleUser::Named(user.to_owned()));
        key.and_then(|key| self.rules.get(&key)).map(Arc::as_ref).into_iter().flatten()
    }

    /// Returns whether any rule names a group.
    pub fn names_group(&self, group: &str) -> bool {
        self.naming(&format!("{GROUP}{group}")).next().is_some()
    }

    /// Returns whether a deny rule names a user or one of its aliases.
    pub fn has_denial_for(&self, user: Requester<'_>) -> bool {
        self.rules_anywhere(user)
            .any(|rule| rule.permission == Permission::Deny && rule.user != RuleUser::Everyone)
    }

    /// Returns whether a rule denies a user an operation. If its address is unknown, the rules for all addresses count.
    pub fn denies(
        &self,
        user: Requester<'_>,
        host: Option<IpAddr>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.rules_anywhere(user).any(|rule| {
            rule.permission == Permission::Deny
                && rule.host.zip(host).is_none_or(|(denied, own)| denied.contains(own))
                && rule.names(operation)
                && rule.covers(resource)
        })
    }

    /// Returns a user's rules that apply to at least one topic name with a prefix.
    pub fn below(
        &self,
        user: Requester<'_>,
        host: Option<IpAddr>,
        prefix: &str,
    ) -> impl Iterator<Item = &AccessRule> {
        self.rules_for(user, host).filter(move |rule| {
            let is_longer = matches!(&rule.pattern, Pattern::Literal(name) | Pattern::Prefix(name) if name.starts_with(prefix));
            rule.kind == ResourceKind::Topic && (is_longer || rule.pattern.matches(prefix))
        })
    }

    /// Returns whether a client of a node without logins is allowed to perform an operation. `claimed` is the user that
    /// the client says it is.
    pub fn allows_anonymous(
        &self,
        claimed: Option<&str>,
        host: Option<IpAddr>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let mut denials = self.anonymous_denials(claimed, host);
        let reads_copies = operation == Operation::Read && resource.has_copies_of_queues();
        !denials.any(|rule| {
            rule.names(operation) && (rule.covers(resource) || (reads_copies && rule.kind == resource.kind))
        })
    }

    /// Like [`Self::allows_all`], for a client of a node without logins.
    pub fn allows_anonymous_all(
        &self,
        claimed: Option<&str>,
        host: Option<IpAddr>,
        operation: Operation,
        of: Resource<'_>,
    ) -> bool {
        !self.anonymous_denials(claimed, host).any(|rule| rule.is_about(operation, of))
    }

    /// Returns whether any rule applies to a client of a node without logins.
    pub fn restricts_anonymous(&self, claimed: Option<&str>, host: Option<IpAddr>) -> bool {
        self.anonymous_denials(claimed, host).next().is_some()
    }

    /// Returns the rules that apply to a client of a node without logins: those that deny [`ANONYMOUS`], everyone or
    /// the claimed user an operation on topics or groups. A claim only takes rights away, so it needs no proof.
    ///
    /// Allow rules do not apply, so that clients keep working while an administrator prepares their logins. Rules for
    /// the cluster itself do not apply, because they could lock out the administrator, who is anonymous too.
    fn anonymous_denials(
        &self,
        claimed: Option<&str>,
        host: Option<IpAddr>,
    ) -> impl Iterator<Item = &AccessRule> {
        let users = claimed.filter(|user| *user != ADMIN).into_iter().chain([ANONYMOUS]);
        users
            .flat_map(move |user| self.rules_for(user.into(), host))
            .filter(|rule| rule.permission == Permission::Deny && rule.kind != ResourceKind::Cluster)
    }

    /// Returns the rules for an operation on any resource of the same kind as `of`.
    fn rules_about(
        &self,
        user: Requester<'_>,
        host: Option<IpAddr>,
        operation: Operation,
        of: Resource<'_>,
    ) -> impl Iterator<Item = &AccessRule> {
        self.rules_for(user, host).filter(move |rule| rule.is_about(operation, of))
    }

    /// Returns the rules for a user who connects from `host`.
    fn rules_for(&self, user: Requester<'_>, host: Option<IpAddr>) -> impl Iterator<Item = &AccessRule> {
        self.rules_anywhere(user)
            .filter(move |rule| rule.host.is_none_or(|range| host.is_some_and(|host| range.contains(host))))
    }

    fn rules_anywhere(&self, user: Requester<'_>) -> impl Iterator<Item = &AccessRule> {
        let Requester { name, is_account, aliases } = user;
        let of_each = move |names: Arc<[RuleUser]>| {
            (0..names.len()).filter_map(move |index| self.rules.get(&names[index]))
        };
        let of_aliases = of_each(aliases.names);
        let denials = of_each(aliases.denied_names)
            .flat_map(|rules| rules.iter())
            .filter(|rule| rule.permission == Permission::Deny);
        let shared =
            self.rules.get(&RuleUser::Everyone).into_iter().chain(of_aliases).flat_map(|rules| rules.iter());
        let own =
            self.naming(name).filter(move |rule| rule.permission == Permission::Deny || !is_principal(name));
        own.chain(denials).chain(shared.filter(move |rule| !is_account || rule.permission == Permission::Deny))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Affiliation, Aliases};

    fn rule(user: &str, operation: Operation, permission: Permission, pattern: Pattern) -> AccessRule {
        let user = if user == "*" { RuleUser::Everyone } else { RuleUser::Named(user.to_owned()) };
        AccessRule { user, host: None, operation, permission, kind: ResourceKind::Topic, pattern }
    }

    fn list(rules: impl IntoIterator<Item = AccessRule>) -> AccessList {
        let mut list = AccessList::default();
        rules.into_iter().for_each(|rule| assert!(list.add(rule), "it is new"));
        list
    }

    #[test]
    fn nothing_is_allowed_without_a_rule_except_to_the_administrator() {
        let none = AccessList::default();
        for operation in Operation::ALL {
            assert!(!none.allows("ada", None, operation, Resource::topic("orders")), "{operation}");
            assert!(none.allows(ADMIN, None, operation, Resource::topic("orders")), "{operation}");
        }
    }

    #[test]
    fn a_denial_wins_over_every_permission() {
        let list = list([
            rule("ada", Operation::All, Permission::Allow, Pattern::Any),
            rule("*", Operation::Write, Permission::Deny, Pattern::Literal("orders".into())),
        ]);
        assert!(list.allows("ada", None, Operation::Read, Resource::topic("orders")));
        assert!(!list.allows("ada", None, Operation::Write, Resource::topic("orders")));
        assert!(list.allows("ada", None, Operation::Write, Resource::topic("clicks")));
        assert!(!list.allows("bob", None, Operation::Read, Resource::topic("orders")));
        assert!(!list.allows("ada", None, Operation::Read, Resource::group("orders")), "another kind");
    }

    #[test]
    fn a_denial_for_one_name_is_an_exception_from_all() {
        let all = |list: &AccessList, operation| list.allows_all("ada", None, operation, Resource::topic(""));
        let mut list = list([
            rule("ada", Operation::All, Permission::Allow, Pattern::Any),
            rule("*", Operation::Read, Permission::Deny, Pattern::Literal("orders".into())),
        ]);
        assert!(all(&list, Operation::Write));
        assert!(!all(&list, Operation::Read));
        list.remove(&rule("ada", Operation::All, Permission::Allow, Pattern::Any));
        list.add(rule("ada", Operation::All, Permission::Allow, Pattern::Prefix("o".into())));
        assert!(!all(&list, Operation::Write), "only some names");
        assert!(list.allows_all(ADMIN, None, Operation::Read, Resource::topic("")));
    }

    #[test]
    fn whoever_reads_or_writes_may_also_describe() {
        let prefix = Pattern::Prefix("shop-".into());
        for operation in [Operation::Read, Operation::Write, Operation::Delete, Operation::Alter] {
            let list = list([rule("ada", operation, Permission::Allow, prefix.clone())]);
            assert!(list.allows("ada", None, Operation::Describe, Resource::topic("shop-orders")));
            assert!(!list.allows("ada", None, Operation::Describe, Resource::topic("shop")));
            assert!(!list.allows("ada", None, Operation::Create, Resource::topic("shop-orders")));
        }
    }

    #[test]
    fn a_rule_for_an_address_applies_to_no_other() {
        let address: IpAddr = [10, 0, 0, 1].into();
        let allow = rule("ada", Operation::Read, Permission::Allow, Pattern::Any);
        let list = list([AccessRule { host: Some(address.into()), ..allow }]);
        assert!(list.allows("ada", Some(address), Operation::Read, Resource::topic("t")));
        assert!(!list.allows("ada", Some([10, 0, 0, 2].into()), Operation::Read, Resource::topic("t")));
        assert!(!list.allows("ada", None, Operation::Read, Resource::topic("t")));
    }

    #[test]
    fn without_logins_only_denials_for_topics_and_groups_apply() {
        let orders = || Pattern::Literal("orders".into());
        let mut list = list([
            rule("ada", Operation::Read, Permission::Allow, orders()),
            rule("ada", Operation::Write, Permission::Deny, orders()),
            AccessRule {
                kind: ResourceKind::Cluster,
                ..rule("*", Operation::All, Permission::Deny, Pattern::Any)
            },
        ]);
        assert!(!list.restricts_anonymous(None, None));
        assert!(list.restricts_anonymous(Some("ada"), None));
        assert!(list.allows_anonymous(None, None, Operation::Alter, Resource::CLUSTER));

        let address = Some(IpAddr::from([10, 0, 0, 1]));
        list.add(rule("*", Operation::Delete, Permission::Deny, orders()));
        list.add(AccessRule {
            host: address.map(Into::into),
            ..rule(ANONYMOUS, Operation::Read, Permission::Deny, orders())
        });
        let allows =
            |host, operation, name| list.allows_anonymous(None, host, operation, Resource::topic(name));
        assert!(!allows(None, Operation::Delete, "orders") && allows(None, Operation::Delete, "clicks"));
        assert!(!allows(address, Operation::Read, "orders") && allows(None, Operation::Read, "orders"));
        let allows_all = |operation| list.allows_anonymous_all(None, None, operation, Resource::topic(""));
        assert!(allows_all(Operation::Write) && !allows_all(Operation::Delete));
    }

    #[test]
    fn rules_for_a_subject_or_a_group_apply_only_to_a_login_that_proves_it() {
        let affiliation = Affiliation { subject: Some("CN=bob,O=Shop".into()), groups: vec!["devs".into()] };
        let bob = Requester { aliases: Aliases::new("bob", &affiliation), ..Requester::from("bob") };
        let writes = |list: &AccessList, user: &Requester<'_>| {
            list.allows(user.clone(), None, Operation::Write, Resource::topic("t"))
        };
        for name in ["User:bob", "CN=bob,O=Shop", "User:CN=bob,O=Shop", "Group:devs"] {
            let allowing = list([rule(name, Operation::Write, Permission::Allow, Pattern::Any)]);
            assert!(writes(&allowing, &bob), "{name}");
            for other in ["ada", "devs", "Group:devs", "User:bob", "User:CN=bob,O=Shop"] {
                assert!(!writes(&allowing, &other.into()), "{other} passes for {name}");
            }
            assert!(!writes(&allowing, &Requester { is_account: true, ..bob.clone() }), "{name}");
            let denying = list([
                rule("*", Operation::Write, Permission::Allow, Pattern::Any),
                rule(name, Operation::Write, Permission::Deny, Pattern::Any),
            ]);
            assert!(!writes(&denying, &bob) && writes(&denying, &"ada".into()), "{name}");
        }
    }

    #[test]
    fn a_removed_rule_no_longer_applies() {
        let allow = rule("ada", Operation::Read, Permission::Allow, Pattern::Any);
        let mut list = list([allow.clone()]);
        assert!(list.remove(&allow) && !list.remove(&allow));
        assert_eq!(list, AccessList::default());
    }
}
