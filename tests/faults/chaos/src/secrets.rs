//! Certificates and logins used in a run with TLS, created with the same commands that an operator uses.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use highwater_crash::TestError;
use highwater_crash::binary::binary;
use highwater_crash::command::run;
use tokio::time::{Instant, sleep};

use crate::clients::Clients;
use crate::cluster::NODES;
use crate::group::GROUP;
use crate::kafka_clients;
use crate::network::Party;

/// Delay before a failed command is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Directory with the certificates of all nodes and the logins of all clients.
pub struct Secrets {
    folder: PathBuf,
}

/// A user that logs in with a password and has only the permissions that its clients need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum User {
    /// Writes to all topics.
    Producer,
    /// Used by the members of the consumer group.
    Member,
    /// Used by the Apache Kafka clients.
    Kafka,
}

impl User {
    const ALL: [Self; 3] = [Self::Producer, Self::Member, Self::Kafka];

    fn name(self) -> &'static str {
        match self {
            Self::Producer => "producer",
            Self::Member => "member",
            Self::Kafka => "kafka",
        }
    }

    /// Returns the arguments of `highwater user create` that give the user its permissions.
    fn rights(self) -> Vec<&'static str> {
        let kafka = kafka_clients::TOPIC.name;
        match self {
            Self::Producer => vec!["--write", "*"],
            Self::Member => vec!["--read", "*", "--group", GROUP],
            Self::Kafka => {
                let group = ["--group", kafka_clients::GROUP, "--format", "kafka"];
                [&["--read", kafka, "--write", kafka], &group[..]].concat()
            }
        }
    }
}

impl Secrets {
    /// Creates the certificates for the nodes and the administrator.
    ///
    /// # Errors
    /// Returns an error if `highwater cluster prepare` fails.
    pub fn prepare(directory: &Path) -> Result<Self, TestError> {
        let secrets = Self { folder: directory.join("secrets") };
        let hosts = NODES.map(|id| Party::Node(id).address());
        secrets.run_prepare(hosts.iter().map(OsStr::new))?;
        Ok(secrets)
    }

    /// Replaces the certificate files of all nodes. A running node reloads its file after SIGHUP or within ten seconds.
    ///
    /// # Errors
    /// Returns an error if `highwater cluster prepare` fails.
    pub fn renew(&self) -> Result<(), TestError> {
        self.run_prepare([OsStr::new("--renew")])
    }

    fn run_prepare<'a>(&self, arguments: impl IntoIterator<Item = &'a OsStr>) -> Result<(), TestError> {
        let mut command = Command::new(binary()?);
        run(command.args(["cluster", "prepare", "--out"]).arg(&self.folder).args(arguments)).map(drop)
    }

    /// Returns the configuration file of a node.
    pub fn node_file(&self, id: u8) -> PathBuf {
        self.folder.join(format!("node-{id}.toml"))
    }

    /// Returns the file with the cluster's CA certificate.
    pub fn authority(&self) -> PathBuf {
        self.folder.join("ca.pem")
    }

    /// Returns a factory for clients that log in with the administrator's certificate.
    ///
    /// # Errors
    /// Returns an error if the profile cannot be used.
    pub fn administrators(&self) -> Result<Clients, TestError> {
        Clients::with_profile(&self.folder.join("admin.toml"))
    }

    /// Returns the file with the login of a user.
    pub fn login(&self, user: User) -> PathBuf {
        self.folder.join(format!("{}.login", user.name()))
    }

    /// Creates all users. Retries for up to `timeout`, because the cluster might still be starting.
    ///
    /// # Errors
    /// Returns an error if a user cannot be created in time.
    pub async fn create_users(&self, timeout: Duration) -> Result<(), TestError> {
        let deadline = Instant::now() + timeout;
        for user in User::ALL {
            let login = self.login(user);
            loop {
                let mut command = Command::new(binary()?);
                command.args(["user", "create", user.name()]).args(user.rights()).arg("--out").arg(&login);
                command.arg("--profile").arg(self.folder.join("admin.toml"));
                match run(&mut command) {
                    Ok(_) => break,
                    Err(error) if Instant::now() >= deadline => return Err(error),
                    Err(_) => {
                        // The command writes the login file before it creates the user, and refuses to
                        // overwrite an existing file. Remove the file before the next attempt. Ignore the
                        // error, because the file may not exist.
                        let _ = std::fs::remove_file(&login);
                        sleep(RETRY_INTERVAL).await;
                    }
                }
            }
        }
        Ok(())
    }
}
