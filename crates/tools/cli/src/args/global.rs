//! The options that all commands have.

use std::convert::Infallible;
use std::path::PathBuf;

use clap::ValueEnum;
use clap::parser::ValueSource;
use highwater_client::{ClientConfig, ClientError, Profile};
use highwater_server::GRPC_PORT;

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
    /// Address of any node, or several comma-separated addresses in case a node is down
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
    /// File with the addresses and certificates of a cluster, as written by `highwater cluster prepare`.
    /// `--server` overrides its addresses
    #[arg(
        long,
        global = true,
        env = "HIGHWATER_PROFILE",
        value_name = "FILE",
        display_order = AFTER_COMMAND_OPTIONS
    )]
    pub profile: Option<PathBuf>,
    /// Whether the user specified `server`. If not, it contains the default address.
    #[arg(skip)]
    is_server_given: bool,
    /// Output format
    #[arg(
        long,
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
        let Some(path) = self.profile.as_deref().filter(|path| !path.as_os_str().is_empty()) else {
            return Ok(None);
        };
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
