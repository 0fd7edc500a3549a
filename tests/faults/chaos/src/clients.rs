//! Creates the clients used in a run. In a run with TLS, the clients log in.

use std::path::Path;

use highwater_client::{Client, ClientConfig, Profile};
use highwater_crash::TestError;

use crate::cluster::{NODES, grpc};

/// Creates clients that all log in as the same user.
#[derive(Clone)]
pub struct Clients {
    /// Certificates and login. `None` in a run without TLS.
    profile: Option<Profile>,
}

impl Clients {
    /// Returns a factory for clients that connect without TLS.
    pub fn without_tls() -> Self {
        Self { profile: None }
    }

    /// Returns a factory for clients that use the certificates and the login in a profile.
    ///
    /// # Errors
    /// Returns an error if the profile cannot be used.
    pub fn with_profile(path: &Path) -> Result<Self, TestError> {
        Ok(Self { profile: Some(Profile::read(path)?) })
    }

    /// Returns a client configured with the addresses of all nodes.
    ///
    /// # Errors
    /// Returns an error if an address is invalid. The addresses are fixed, so this never happens.
    pub fn of_all(&self) -> Result<Client, TestError> {
        self.of(&NODES)
    }

    /// Returns a client configured with the address of a single node.
    ///
    /// # Errors
    /// Returns an error if the address is invalid. The addresses are fixed, so this never happens.
    pub fn of_node(&self, id: u8) -> Result<Client, TestError> {
        self.of(&[id])
    }

    /// Returns a client whose list of all addresses begins with node `first`.
    pub(crate) fn of_all_from(&self, first: u8) -> Result<Client, TestError> {
        let mut nodes = NODES;
        nodes.rotate_left(usize::from(first - 1));
        self.of(&nodes)
    }

    fn of(&self, nodes: &[u8]) -> Result<Client, TestError> {
        let servers = nodes.iter().map(|id| grpc(*id)).collect();
        let config = match &self.profile {
            Some(profile) => ClientConfig::from_profile(&Profile { servers, ..profile.clone() }),
            None => ClientConfig::new(servers),
        };
        Ok(Client::with_config(config)?)
    }
}
