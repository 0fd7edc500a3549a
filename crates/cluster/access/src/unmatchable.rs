//! Recognizes names in rules that were meant as something else. A deny rule with such a name protects nothing.

use crate::requester::{GROUP, plain_user};
use crate::subject_mapping::attributes;
use crate::{ADMIN, AccessRule, Pattern, Permission, QuotaEntity, QuotaKind, ResourceKind, RuleUser};

impl QuotaEntity {
    /// Like [`AccessRule::why_unmatchable`], for a quota.
    pub fn why_unmatchable(&self) -> Option<String> {
        let name = self.name.as_deref()?;
        match self.kind {
            QuotaKind::User if name.starts_with(GROUP) => {
                Some(format!("{name:?} would match nobody: a quota is for one user, or for each with *"))
            }
            QuotaKind::User => why_user_is_unmatchable(name),
            QuotaKind::ClientId => {
                let reason = flaw(name, "only * alone stands for all client ids").or_else(|| list(name))?;
                Some(format!("the client id {name:?} would match nobody: {reason}"))
            }
        }
    }
}

impl AccessRule {
    /// Returns why the rule matches none of the names that its author had in mind, and what to write instead.
    pub fn why_unmatchable(&self) -> Option<String> {
        let of_user = match &self.user {
            RuleUser::Named(user) if self.permission == Permission::Deny => why_user_is_undeniable(user),
            RuleUser::Named(user) => why_user_is_unmatchable(user),
            RuleUser::Everyone => None,
        };
        of_user.or_else(|| match &self.pattern {
            Pattern::Literal(name) | Pattern::Prefix(name)
                if (self.kind, self.permission) == (ResourceKind::Topic, Permission::Allow) =>
            {
                why_topic_is_unmatchable(name)
            }
            Pattern::Literal(name) | Pattern::Prefix(name) => why_name_is_unmatchable(name),
            Pattern::Any => None,
        })
    }
}

/// Like [`AccessRule::why_unmatchable`], for the name or the prefix of a resource.
pub fn why_name_is_unmatchable(name: &str) -> Option<String> {
    let reason = flaw(name, "a * counts only at the end of a name").or_else(|| list(name))?;
    Some(format!("the name {name:?} would match nothing: {reason}"))
}

/// Like [`why_name_is_unmatchable`], for a rule that allows something on topics. Only a deny rule can name a queue instead.
pub fn why_topic_is_unmatchable(name: &str) -> Option<String> {
    let is_possible = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
    why_name_is_unmatchable(name).or_else(|| {
        (!is_possible).then(|| format!("the name {name:?} would match nothing: for a queue with such a name, give the topic that `highwater queue describe` shows"))
    })
}

/// Like [`why_user_is_unmatchable`], for a user with a password.
pub fn why_login_is_unmatchable(user: &str) -> Option<String> {
    if plain_user(user) == "*" || user.starts_with(GROUP) {
        return Some(format!(
            "nobody can log in as {user:?}, because in rules it stands for several users: use `highwater acl add`"
        ));
    }
    why_user_is_unmatchable(user)
}

/// Like [`AccessRule::why_unmatchable`], for the name of a user, a group or a subject.
pub fn why_user_is_unmatchable(user: &str) -> Option<String> {
    let name = plain_user(user);
    let reason = match name {
        "*" => None,
        "Group:" => Some("add the name of the group"),
        _ if name.starts_with('/') && name.contains('=') => Some("write /O=Shop/CN=bob as CN=bob,O=Shop"),
        // A subject has commas, and that of a server can have a wildcard.
        _ if name.contains('=') => attributes(name)
            .any(|part| part.starts_with(' '))
            .then_some("leave out the spaces after its commas"),
        _ => flaw(name, "only * alone stands for all users").or_else(|| list(name)),
    };
    reason.map(|reason| format!("the user {user:?} would match nobody: {reason}"))
}

/// Like [`why_user_is_unmatchable`], for a deny rule.
pub fn why_user_is_undeniable(user: &str) -> Option<String> {
    if plain_user(user) == ADMIN {
        return Some(format!(
            "no rule can deny the user {ADMIN} anything: give its programs a user of their own"
        ));
    }
    why_user_is_unmatchable(user)
}

fn flaw(name: &str, of_wildcard: &'static str) -> Option<&'static str> {
    if name.contains('*') {
        return Some(of_wildcard);
    }
    if name.starts_with('^') || name.contains('?') {
        return Some("? and regular expressions are not supported");
    }
    if name.contains(['\u{200b}', '\u{2060}', '\u{feff}']) {
        return Some("it has an invisible character, so type it anew");
    }
    if ['"', '\''].into_iter().any(|quote| name.starts_with(quote) && name.ends_with(quote)) {
        return Some("remove the quotes around it");
    }
    (name.trim() != name).then_some("remove the spaces around it")
}

fn list(name: &str) -> Option<&'static str> {
    name.contains(',').then_some("a comma does not separate names, so give each one by itself")
}
