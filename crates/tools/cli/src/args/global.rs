//! The options that all commands have.

use std::convert::Infallible;
use std::path::PathBuf;

use clap::ValueEnum;
use clap::parser::ValueSource;
use highwater_client::{ClientConfig, ClientError, Profile};
use highwater_server::GRPC_PORT;

use super::{Context, Contexts};
use crate::error::CliError;

/// Display order of the global options. It is high enough to list them after a command's own options.
const AFTER_COMMAND_OPTIONS: usize = 500;

/// Adds the default gRPC port to an address that has no port. Blank text (for example, after a trailing comma)
/// stays blank.
fn add_default_port(server: &str) -> Result<String, Infallible> {
    let server = server.trim();
    let has_none = !server.contains(':') || server.ends_with(']');
    Ok(if has_none && !server.is_empty() { format!("{server}:{GRPC_PORT}") } else { server.to_owned() })
}

/// Options that every command accepts.
#[derive(Debug, Clone, clap::Args)]
pub struct GlobalArgs {
    /// Address of any node, or several comma-separated addresses in case a node is down. These addresses replace a
    /// profile's
    #[arg(
        long,
        global = true,
        env = "HIGHWATER_SERVER",
        default_value = "127.0.0.1:7400",
        value_delimiter = ',',
        value_parser = add_default_port,
        value_name = "HOST:PORT",
        display_order = AFTER_COMMAND_OPTIONS
    )]
    pub server: Vec<String>,
    /// File with the addresses and certificates of a cluster, as written by `highwater cluster prepare`
    #[arg(
        long,
        global = true,
        env = "HIGHWATER_PROFILE",
        value_name = "FILE",
        display_order = AFTER_COMMAND_OPTIONS
    )]
    pub profile: Option<PathBuf>,
    /// Name of a cluster that `highwater context add` has saved [default: that of `highwater context use`, unless
    /// another option names a cluster]
    #[arg(long, global = true, env = "HIGHWATER_CONTEXT", value_name = "NAME", display_order = AFTER_COMMAND_OPTIONS)]
    pub context: Option<String>,
    /// Whether the user specified `server`. If not, it contains the default address.
    #[arg(skip)]
    is_server_given: bool,
    /// Those of the three options above that come from the command line, and so override the variables of the others.
    #[arg(skip)]
    typed: Vec<&'static str>,
    /// Output format
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        default_value_t = OutputFormat::Table,
        value_name = "FORMAT",
        display_order = AFTER_COMMAND_OPTIONS
    )]
    pub output: OutputFormat,
}

impl GlobalArgs {
    /// Adds what clap's derived parser does not keep: whether the user has named the servers.
    pub fn complete(&mut self, matches: &clap::ArgMatches) {
        self.server.retain(|server| !server.is_empty());
        self.is_server_given = matches.value_source("server") != Some(ValueSource::DefaultValue);
        self.profile.take_if(|path| path.as_os_str().is_empty());
        self.context.take_if(|name| name.is_empty());
        self.typed = vec!["server", "profile", "context"];
        self.typed.retain(|option| matches.value_source(option) == Some(ValueSource::CommandLine));
    }

    /// Takes the profile and the servers from a context. The default context applies only if nothing else names a cluster,
    /// so that a script with `--server` never sends the login of another one.
    ///
    /// # Errors
    /// Returns an error if the context does not exist, or if a profile is named with the same weight.
    pub fn apply_context(&mut self) -> Result<(), CliError> {
        let [server_typed, profile_typed, context_typed] =
            ["server", "profile", "context"].map(|option| self.typed.contains(&option));
        match (&self.context, &self.profile) {
            (Some(_), Some(_)) if context_typed == profile_typed => {
                return Err(CliError::Options {
                    reason: "both a context and a profile are given, by options or by HIGHWATER_CONTEXT and \
                             HIGHWATER_PROFILE; remove one of them",
                });
            }
            (_, Some(_)) if !context_typed => return Ok(()),
            (None, _) if self.is_server_given => return Ok(()),
            _ => {}
        }
        let contexts = Contexts::read()?;
        let Some(name) = self.context.as_ref().or(contexts.default.as_ref()) else { return Ok(()) };
        let Context { profile, servers } = contexts.get(name)?.clone();
        self.profile = profile.map(PathBuf::from);
        if !self.is_server_given || (context_typed && !server_typed) {
            (self.is_server_given, self.server) = (!servers.is_empty(), servers);
        }
        Ok(())
    }

    /// Returns the context that has the effect of `--profile` and `--server`. Variables count only if neither is typed.
    pub(crate) fn as_context(&self) -> Result<Context, CliError> {
        let counts = |option| self.typed.contains(&option) || self.typed.is_empty();
        let mut context = Context::default();
        if self.is_server_given && counts("server") {
            context.servers.clone_from(&self.server);
        }
        if let Some(path) = self.profile.as_ref().filter(|_| counts("profile")) {
            Profile::read(path)?;
            let absolute =
                std::path::absolute(path).ok().and_then(|path| path.into_os_string().into_string().ok());
            context.profile =
                Some(absolute.ok_or(CliError::Options { reason: "the profile's path is not UTF-8" })?);
        }
        match context == Context::default() {
            true => {
                Err(CliError::Options { reason: "a context needs --profile FILE, --server HOST:PORT, or both" })
            }
            false => Ok(context),
        }
    }

    /// Returns the settings for connections to the cluster.
    ///
    /// # Errors
    /// Returns an error if the profile cannot be used.
    pub fn client_config(&self) -> Result<ClientConfig, ClientError> {
        Ok(match self.read_profile()? {
            Some(profile) => ClientConfig::from_profile(&profile),
            None => ClientConfig::new(&self.server),
        })
    }

    /// Reads the profile, if one is given.
    ///
    /// # Errors
    /// Returns an error if the profile cannot be used.
    pub fn read_profile(&self) -> Result<Option<Profile>, ClientError> {
        let Some(path) = &self.profile else { return Ok(None) };
        let mut profile = Profile::read(path)?;
        if self.is_server_given {
            profile.servers.clone_from(&self.server);
        }
        Ok(Some(profile))
    }
}

/// The value of `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable table
    Table,
    /// JSON for scripts
    Json,
}
