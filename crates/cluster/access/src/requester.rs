//! The names under which rules apply to a client.
//!
//! | a rule for | applies to |
//! | --- | --- |
//! | `bob` or `User:bob` | the user of that name |
//! | `CN=bob,O=Shop` or `User:CN=bob,O=Shop` | a login with a certificate that has this subject |
//! | `Group:devs` | a login with a token that lists this group |
//!
//! Releases have stored all these as names of users, so they stay that.

use std::sync::Arc;

use crate::rule::RuleUser;
use crate::subject_mapping::common_names_in;

const USER: &str = "User:";
pub(crate) const GROUP: &str = "Group:";
const EVERYONE: &str = "*";

/// The user whose rights are checked.
#[derive(Debug, Clone)]
pub struct Requester<'a> {
    /// Name of the user.
    pub name: &'a str,
    /// Whether it has logged in with the password of an [`Account`](crate::Account). Rules for everyone and for its
    /// aliases can then only deny, because an import must not open any topic.
    pub is_account: bool,
    /// Its other names in rules.
    pub aliases: Aliases,
}

/// What a login proves beside the user's name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Affiliation {
    /// The subject of its certificate.
    pub subject: Option<String>,
    /// The groups in its token.
    pub groups: Vec<String>,
}

/// All names of a client in rules, except the plain name of its user. Clones are cheap.
#[derive(Debug, Clone)]
pub struct Aliases {
    pub(crate) names: Arc<[RuleUser]>,
    /// The common names of a subject that is a user of its own. Only their deny rules apply, so that a certificate does
    /// not gain access by being foreign.
    pub(crate) denied_names: Arc<[RuleUser]>,
}

impl Aliases {
    /// Prepares the names once, because each request looks them up.
    pub fn new(user: &str, affiliation: &Affiliation) -> Self {
        let subject = affiliation.subject.as_deref().filter(|subject| *subject != user);
        let users = [user, EVERYONE].into_iter().chain(subject).map(|name| format!("{USER}{name}"));
        let groups = affiliation.groups.iter().map(|group| format!("{GROUP}{group}"));
        let common_names = affiliation
            .subject
            .iter()
            .filter(|subject| *subject == user)
            .flat_map(|subject| common_names_in(subject));
        Self {
            names: users.chain(subject.map(str::to_owned)).chain(groups).map(RuleUser::Named).collect(),
            denied_names: common_names
                .flat_map(|name| [format!("{USER}{name}"), name])
                .map(RuleUser::Named)
                .collect(),
        }
    }
}

impl Requester<'_> {
    /// Returns whether a list of administrators names it. An account never counts, because others can create one.
    pub fn is_among(&self, administrators: &str) -> bool {
        let is_own = |listed| {
            self.aliases.names.iter().any(|alias| matches!(alias, RuleUser::Named(own) if own == listed))
        };
        !self.is_account && administrators_in(administrators).any(is_own)
    }
}

impl<'a> From<&'a str> for Requester<'a> {
    fn from(name: &'a str) -> Self {
        Self { name, is_account: false, aliases: Aliases::new(name, &Affiliation::default()) }
    }
}

impl RuleUser {
    /// Reads a principal of Kafka. Returns `None` unless it is a user or a group.
    pub fn of_principal(principal: &str) -> Option<Self> {
        match principal.strip_prefix(USER) {
            Some(EVERYONE) => Some(Self::Everyone),
            Some(user) if !is_principal(user) => Some(Self::Named(user.to_owned())),
            _ => is_principal(principal).then(|| Self::Named(principal.to_owned())),
        }
    }

    /// The inverse of [`RuleUser::of_principal`].
    pub fn principal(&self) -> String {
        match self {
            Self::Everyone => format!("{USER}{EVERYONE}"),
            Self::Named(name) if is_principal(name) => name.clone(),
            Self::Named(user) => format!("{USER}{user}"),
        }
    }

    /// Returns whether this is a group.
    pub fn is_group(&self) -> bool {
        matches!(self, Self::Named(name) if name.starts_with(GROUP))
    }
}

/// Returns `carol` for `carol` and for `User:carol`, because both are one user. `User:Group:ops` is no group, so it stays.
pub fn plain_user(name: &str) -> &str {
    name.strip_prefix(USER).filter(|user| !user.is_empty() && !is_principal(user)).unwrap_or(name)
}

/// Returns the other spelling of a plain name, under which rules and quotas may be stored too.
pub fn prefixed_user(plain: &str) -> String {
    format!("{USER}{plain}")
}

/// Checks a list of administrators, as in Kafka's `super.users`.
///
/// # Errors
/// Says which entry is wrong.
pub fn check_administrators(list: &str) -> Result<(), String> {
    let is_valid = |entry: &str| {
        let hides_another = entry.split(',').skip(1).any(|rest| is_principal(rest.trim_start()));
        is_principal(entry) && !entry.ends_with(':') && !entry.ends_with(":*") && !hides_another
    };
    match administrators_in(list).find(|entry| !is_valid(entry)) {
        Some(entry) => Err(format!(
            "'{entry}' names no single user or group; write 'User:ada;User:CN=bob,O=Shop;Group:ops'"
        )),
        None => Ok(()),
    }
}

/// Subjects contain commas.
fn administrators_in(list: &str) -> impl Iterator<Item = &str> {
    list.split(';').map(str::trim).filter(|entry| !entry.is_empty())
}

/// A user who calls itself so must not get the rights of that principal.
pub(crate) fn is_principal(name: &str) -> bool {
    name.starts_with(USER) || name.starts_with(GROUP)
}
