//! The file with the named contexts. It has no secrets, only addresses and the paths of profiles.
//!
//! ```toml
//! default = "prod"
//!
//! [contexts."prod"]
//! profile = "/home/ada/highwater-secrets/admin.toml"
//!
//! [contexts."test"]
//! servers = ["10.0.0.7:7400"]
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs};

use highwater_system::replace_file;
use highwater_types::text_file::text_of;
use serde_json::json;
use toml::de::{DeTable, DeValue};

use crate::error::CliError;

/// All contexts of this user.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Contexts {
    /// The context of commands that name no cluster.
    pub default: Option<String>,
    /// By name.
    pub all: BTreeMap<String, Context>,
}

/// How to reach one cluster.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Context {
    /// An absolute path.
    pub profile: Option<String>,
    /// Empty for the addresses in the profile.
    pub servers: Vec<String>,
}

impl Contexts {
    /// Reads the file. There are no contexts if it is missing, or if this user may not enter its home, as under `sudo -u`.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable or malformed.
    pub fn read() -> Result<Self, CliError> {
        let Some(path) = path().filter(|path| path.exists()) else { return Ok(Self::default()) };
        let text = text_of(fs::read(&path));
        let parsed = text.map_err(|error| error.to_string()).and_then(|text| Self::parse(&text));
        parsed.map_err(|reason| CliError::ContextFile {
            path,
            reason: format!("{reason}; mend it, or delete it"),
        })
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn write(&self) -> Result<(), CliError> {
        let path =
            path().ok_or(CliError::Options { reason: "contexts need the variable HOME or XDG_CONFIG_HOME" })?;
        let written = fs::create_dir_all(path.parent().expect("the file is in a folder"))
            .and_then(|()| replace_file(&path, self.text().as_bytes()));
        written.map_err(|error| CliError::ContextFile { path, reason: error.to_string() })
    }

    /// Returns a context.
    ///
    /// # Errors
    /// Returns an error if there is none with this name.
    pub fn get(&self, name: &str) -> Result<&Context, CliError> {
        self.all.get(name).ok_or_else(|| CliError::NoSuchContext { name: name.to_owned() })
    }

    fn parse(text: &str) -> Result<Self, String> {
        let table = DeTable::parse(text).map_err(|error| error.message().to_owned())?.into_inner();
        let mut contexts = Self::default();
        for (key, value) in &table {
            match (&**key.get_ref(), value.get_ref()) {
                ("default", DeValue::String(name)) => contexts.default = Some(name.to_string()),
                ("contexts", DeValue::Table(all)) => {
                    for (name, context) in all {
                        let (name, context) = (name.get_ref().to_string(), Context::parse(context.get_ref()));
                        let context = context.ok_or_else(|| {
                            format!("context {name} needs a profile or servers, and nothing else")
                        })?;
                        contexts.all.insert(name, context);
                    }
                }
                (key, _) => return Err(format!("{key} is unknown, or has the wrong type")),
            }
        }
        Ok(contexts)
    }

    /// TOML reads the strings and lists of JSON.
    fn text(&self) -> String {
        let mut text = "# `highwater context` writes this file.\n".to_owned();
        text.extend(self.default.iter().map(|name| format!("default = {}\n", json!(name))));
        for (name, Context { profile, servers }) in &self.all {
            text += &format!("\n[contexts.{}]\n", json!(name));
            text.extend(profile.iter().map(|profile| format!("profile = {}\n", json!(profile))));
            text.extend((!servers.is_empty()).then(|| format!("servers = {}\n", json!(servers))));
        }
        text
    }
}

impl Context {
    fn parse(value: &DeValue<'_>) -> Option<Self> {
        let mut context = Self::default();
        for (key, value) in value.as_table()? {
            match &**key.get_ref() {
                "profile" => context.profile = Some(value.get_ref().as_str()?.to_owned()),
                "servers" => {
                    let servers = value.get_ref().as_array()?.iter();
                    context.servers = servers
                        .map(|server| server.get_ref().as_str().map(str::to_owned))
                        .collect::<Option<_>>()?;
                }
                _ => return None,
            }
        }
        (context != Self::default()).then_some(context)
    }
}

fn path() -> Option<PathBuf> {
    let variable = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let folder = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?;
    Some(folder.join("highwater/contexts.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_path_survives_the_file() {
        let context =
            Context { profile: Some("/a \"b\"\\é\n.toml".to_owned()), servers: vec!["[::1]:1".to_owned()] };
        let contexts = Contexts { default: Some("a.b".to_owned()), all: [("a.b".to_owned(), context)].into() };
        assert_eq!(Contexts::parse(&contexts.text()), Ok(contexts));
        assert!(
            Contexts::parse("[contexts.a]\nserver = 'a:1'").is_err_and(|error| error.contains("context a"))
        );
    }
}
