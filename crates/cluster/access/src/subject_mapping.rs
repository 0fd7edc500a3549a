//! Maps the subject of a certificate to a user, with the rules of Kafka's `ssl.principal.mapping.rules` and two more.
//!
//! A company's authority signs the same common name for many departments. A common name therefore names a user only if
//! the rest of its subject, its **unit**, is empty or that of the node's own certificate:
//!
//! | with the node `CN=node1,OU=Ops,O=Shop` | is the user |
//! | --- | --- |
//! | `CN=billing` or `CN=billing,OU=Ops,O=Shop` | `billing` |
//! | `CN=billing,OU=Wiki,O=Shop` | `CN=billing,OU=Wiki,O=Shop` |
//!
//! Invariant: only the subject `CN=admin` is the user [`ADMIN`]. Under the rule of earlier releases, so is that common name
//! in the node's unit.

use std::str::FromStr;

use fancy_regex::{Captures, Regex};

use crate::ADMIN;

/// What `highwater cluster prepare` issues. No mapping can lock it out.
pub const ADMIN_SUBJECT: &str = "CN=admin";

/// Rules, of which the first that fits counts.
#[derive(Debug, Default)]
pub struct SubjectMapping(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// `DEFAULT`
    WholeSubject,
    /// `COMMON_NAME`: the most specific one.
    CommonName,
    /// `LEGACY`: the least specific one.
    Legacy,
    /// `RULE:pattern/replacement/`, and then `L`, `U` or nothing.
    Pattern { pattern: Regex, replacement: String, with_case: fn(&str) -> String },
}

/// The user of a certificate.
#[derive(Debug, PartialEq, Eq)]
pub struct MappedUser {
    /// Its name.
    pub name: String,
    /// Whether it is merely a common name, which others may have too. With a pattern, that is the operator's choice.
    pub is_common_name: bool,
}

impl SubjectMapping {
    /// `common_names` are in the certificate's order. Returns `None` if no rule fits.
    pub fn user_of(&self, subject: &str, common_names: &[String], node_subject: &str) -> Option<MappedUser> {
        if subject == ADMIN_SUBJECT {
            return Some(MappedUser { name: ADMIN.to_owned(), is_common_name: false });
        }
        let (rule, name) = self.0.iter().find_map(|rule| Some((rule, rule.apply(subject, common_names)?)))?;
        // Whoever requests a certificate may choose a common name that reads like the subject of another.
        let is_reserved = name == ADMIN || (matches!(rule, Rule::CommonName) && name.contains('='));
        let is_common_name = matches!(rule, Rule::CommonName | Rule::Legacy);
        let is_foreign =
            is_common_name && unit(subject).next().is_some() && !unit(subject).eq(unit(node_subject));
        let keeps_subject = is_foreign || (is_reserved && !matches!(rule, Rule::Legacy));
        let name = if keeps_subject { subject.to_owned() } else { name };
        (!name.is_empty()).then_some(MappedUser { name, is_common_name })
    }
}

impl FromStr for SubjectMapping {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text);
        loop {
            let (rule, after) = Rule::parse(rest.trim_start())?;
            rules.push(rule);
            match after.trim_start().strip_prefix(',').map(str::trim_start) {
                Some(next) if !next.is_empty() => rest = next,
                None if !after.trim().is_empty() => return Err(format!("a comma is missing before '{after}'")),
                _ => return Ok(Self(rules)),
            }
        }
    }
}

impl Rule {
    /// Also returns the text after the rule.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let words =
            [("DEFAULT", Self::WholeSubject), ("COMMON_NAME", Self::CommonName), ("LEGACY", Self::Legacy)];
        if let Some(found) = words.into_iter().find_map(|(word, rule)| Some((rule, text.strip_prefix(word)?))) {
            return Ok(found);
        }
        let unknown =
            || format!("'{text}' is none of COMMON_NAME, DEFAULT, LEGACY and RULE:pattern/replacement/");
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or_else(unknown)?;
        let (replacement, rest) = split_at_slash(rest).ok_or_else(unknown)?;
        let pattern = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
        let pattern = pattern.map_err(|error| format!("the pattern of '{text}' is invalid: {error}"))?;
        let mut named = replacement.split("${").skip(1).map(|rest| rest.split_once('}').map(|(name, _)| name));
        if named.any(|name| name.is_none() || !pattern.capture_names().any(|known| known == name)) {
            return Err(format!("the replacement of '{text}' names a group that its pattern lacks"));
        }
        let (with_case, rest): (fn(&str) -> String, _) = match rest.split_at_checked(1) {
            Some(("L", rest)) => (str::to_lowercase, rest),
            Some(("U", rest)) => (str::to_uppercase, rest),
            _ => (str::to_owned, rest),
        };
        Ok((Self::Pattern { pattern, replacement: replacement.to_owned(), with_case }, rest))
    }

    fn apply(&self, subject: &str, common_names: &[String]) -> Option<String> {
        match self {
            Self::WholeSubject => Some(subject.to_owned()),
            Self::CommonName => common_names.last().cloned(),
            Self::Legacy => common_names.first().cloned(),
            Self::Pattern { pattern, replacement, with_case } => match pattern.captures(subject) {
                Ok(found) => found.map(|groups| with_case(&expanded(replacement, &groups))),
                // The pattern has given up. A later rule might make it another user, so it is nobody.
                Err(_) => Some(String::new()),
            },
        }
    }
}

/// Returns the common names in a subject.
pub(crate) fn common_names_in(subject: &str) -> impl Iterator<Item = String> {
    let unescaped =
        |name: &str| name.split(r"\\").map(|part| part.replace('\\', "")).collect::<Vec<_>>().join(r"\");
    attributes(subject).filter_map(|attribute| attribute.strip_prefix("CN=")).map(unescaped)
}

fn unit(subject: &str) -> impl Iterator<Item = &str> {
    attributes(subject).filter(|attribute| !attribute.is_empty() && !attribute.starts_with("CN="))
}

pub(crate) fn attributes(subject: &str) -> impl Iterator<Item = &str> {
    subject.split(unescaped_among(&[',', '+']))
}

fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    text.split_once(unescaped_among(&['/']))
}

/// Matches each of the `separators` that has no backslash before it.
fn unescaped_among(separators: &'static [char]) -> impl FnMut(char) -> bool {
    let mut is_escaped = false;
    move |character| {
        let is_separator = separators.contains(&character) && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_separator
    }
}

/// Replaces `$1` to `$9`, and `${name}`. As in Java, a letter after the digit is text.
fn expanded(replacement: &str, groups: &Captures<'_, str>) -> String {
    let (mut name, mut characters) = (String::new(), replacement.chars().peekable());
    while let Some(character) = characters.next() {
        let number = characters.peek().and_then(|next| next.to_digit(10)).map(|digit| digit as usize);
        match (character, number) {
            ('\\', _) => name.extend(characters.next()),
            ('$', Some(number)) if number < groups.len() => {
                characters.next();
                name += groups.get(number).map_or("", |group| group.as_str());
            }
            ('$', None) if characters.next_if_eq(&'{').is_some() => {
                let group: String = characters.by_ref().take_while(|next| *next != '}').collect();
                name += groups.name(&group).map_or("", |group| group.as_str());
            }
            _ => name.push(character),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str, subject: &str) -> Option<String> {
        let names: Vec<_> =
            subject.rsplit(',').filter_map(|part| part.strip_prefix("CN=")).map(str::to_owned).collect();
        rules
            .parse::<SubjectMapping>()
            .unwrap()
            .user_of(subject, &names, "CN=node,DC=shop")
            .map(|user| user.name)
    }

    #[test]
    fn the_first_rule_that_fits_names_the_user() {
        let patterns = r"RULE:^CN=(.*?),OU=Services.*$/$1/, RULE:CN=(.*),O=(a\/b|c,d)/$1at$2$3/U,";
        for (rules, subject, expected) in [
            ("COMMON_NAME", "CN=bob,CN=Users,DC=shop", Some("bob")),
            ("LEGACY", "CN=bob,CN=Users,DC=shop", Some("Users")),
            ("COMMON_NAME", "CN=bob", Some("bob")),
            ("COMMON_NAME", "CN=bob,DC=other", Some("CN=bob,DC=other")),
            ("COMMON_NAME", "CN=bob,OU=Wiki,DC=shop", Some("CN=bob,OU=Wiki,DC=shop")),
            ("LEGACY", "CN=bob,DC=other", Some("CN=bob,DC=other")),
            ("COMMON_NAME", "O=Shop", None),
            ("COMMON_NAME,DEFAULT", "O=Shop", Some("O=Shop")),
            (patterns, "CN=Billing,OU=Services,O=Shop", Some("Billing")),
            (patterns, "CN=x,O=a/b", Some("XATA/B$3")),
            (patterns, "CN=x,O=a/b,C=DE", None),
            (r"RULE:^CN=(?<cn>\w+),.*$/${cn}\/x/", "CN=intern,O=Shop", Some("intern/x")),
        ] {
            assert_eq!(user(rules, subject).as_deref(), expected, "{rules} for {subject}");
        }
    }

    #[test]
    fn only_the_clusters_own_administrator_is_admin() {
        for rules in ["COMMON_NAME", "DEFAULT", "LEGACY", "RULE:CN=(.*),OU=.*/$1/L"] {
            assert_eq!(user(rules, "CN=admin").unwrap(), ADMIN);
            assert_eq!(user(rules, "CN=admin,OU=Wiki").unwrap(), "CN=admin,OU=Wiki");
        }
        assert_eq!(user("LEGACY", "CN=admin,DC=shop").unwrap(), ADMIN);
    }

    #[test]
    fn rules_that_cannot_be_read_are_refused() {
        for rules in [
            "",
            "default",
            "DEFAULT LEGACY",
            "RULE:a/b",
            "RULE:(/b/",
            "RULE:a)|(b/c/",
            "RULE:a/b/X",
            "RULE:(a)/${b}/",
        ] {
            assert!(rules.parse::<SubjectMapping>().is_err(), "{rules}");
        }
    }
}
