//! The commands for single virtual hosts, users, permissions and policies. The node checks their JSON, as in an import.

use std::path::PathBuf;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, escaped, print_json, print_text};
use highwater_client::{Client, v1};
use highwater_definitions::{Key, Kind};
use highwater_types::text_file::text_of;
use serde_json::{Value, json};

use super::files::read;
use crate::confirm::confirm;

#[derive(Debug, Subcommand)]
pub enum HostCommand {
    /// List the virtual hosts
    List,
    /// Create a virtual host, or change the given settings of an existing one
    #[command(visible_alias = "create")]
    #[command(after_help = examples!("highwater rabbitmq vhost set shop --max-queues 500"))]
    Set {
        /// Name of the virtual host
        name: String,
        /// What the host is for
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Type of the queues that are declared without x-queue-type
        #[arg(long, value_name = "TYPE", value_parser = ["classic", "quorum", "stream"])]
        default_queue_type: Option<String>,
        /// Maximum number of queues; -1 removes the limit
        #[arg(long, value_name = "N", allow_negative_numbers = true)]
        max_queues: Option<i64>,
        /// Maximum number of connections to each node; -1 removes the limit
        #[arg(long, value_name = "N", allow_negative_numbers = true)]
        max_connections: Option<i64>,
        /// Whether to refuse the deletion of the host
        #[arg(long, value_name = "BOOL")]
        protected: Option<bool>,
    },
    /// Delete a virtual host with all its queues and messages, and close its connections
    #[command(after_help = examples!("highwater rabbitmq vhost delete shop"))]
    Delete {
        /// Name of the virtual host
        name: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users
    List,
    /// Create a user, or change the given settings of an existing one
    #[command(visible_alias = "create")]
    #[command(after_help = examples!(
        "highwater rabbitmq user set ada --password-file ada.password --tags management",
    ))]
    Set {
        /// Name of the user
        name: String,
        /// File that contains the password, or - for stdin. A user without one needs a certificate or a token
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// Tags with commas between them, such as management, policymaker, monitoring or administrator
        #[arg(long)]
        tags: Option<String>,
        /// Maximum number of connections to each node; -1 removes the limit
        #[arg(long, value_name = "N", allow_negative_numbers = true)]
        max_connections: Option<i64>,
        /// Maximum number of channels on each node; -1 removes the limit
        #[arg(long, value_name = "N", allow_negative_numbers = true)]
        max_channels: Option<i64>,
    },
    /// Delete a user with its permissions
    #[command(after_help = examples!("highwater rabbitmq user delete ada"))]
    Delete {
        /// Name of the user
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum PermissionCommand {
    /// List permissions
    #[command(after_help = examples!("highwater rabbitmq permission list --vhost shop"))]
    List {
        /// Only those in this virtual host
        #[arg(long, value_name = "HOST")]
        vhost: Option<String>,
        /// List the permissions for routing keys instead
        #[arg(long)]
        topic: bool,
    },
    /// Replace a user's permissions in a virtual host. A pattern matches any part of a name; an empty one allows nothing
    #[command(after_help = examples!(
        "highwater rabbitmq permission set billing --vhost shop --configure '^billing' --write '.*' --read '.*'",
    ))]
    Set {
        /// Name of the user
        user: String,
        /// The virtual host
        #[arg(long, value_name = "HOST", default_value = "/")]
        vhost: String,
        /// Queues and exchanges that the user may declare and delete
        #[arg(long, value_name = "PATTERN", required_unless_present = "exchange")]
        configure: Option<String>,
        /// Exchanges that the user may publish to, and queues that it may bind
        #[arg(long, value_name = "PATTERN")]
        write: String,
        /// Queues that the user may consume, and exchanges that it may bind to
        #[arg(long, value_name = "PATTERN")]
        read: String,
        /// Set a topic permission instead: --write and --read then match the routing keys of this exchange
        #[arg(long, conflicts_with = "configure")]
        exchange: Option<String>,
    },
    /// Take a user's access to a virtual host away
    #[command(after_help = examples!("highwater rabbitmq permission delete ada --vhost shop"))]
    Delete {
        /// Name of the user
        user: String,
        /// The virtual host
        #[arg(long, value_name = "HOST", default_value = "/")]
        vhost: String,
        /// Delete the topic permission for this exchange instead, which allows all routing keys again
        #[arg(long)]
        exchange: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// List policies
    #[command(after_help = examples!("highwater rabbitmq policy list --vhost shop"))]
    List {
        /// Only those of this virtual host
        #[arg(long, value_name = "HOST")]
        vhost: Option<String>,
        /// List the operator policies instead
        #[arg(long)]
        operator: bool,
    },
    /// Create or replace a policy
    #[command(after_help = examples!("highwater rabbitmq policy set short '^mail' '{\"max-length\": 1000}' --vhost shop",))]
    Set {
        /// Name of the policy
        name: String,
        /// Regular expression for the names of queues and exchanges
        pattern: String,
        /// The settings, as a JSON object
        #[arg(value_parser = |text: &str| text.parse::<Value>())]
        definition: Value,
        /// The virtual host
        #[arg(long, value_name = "HOST", default_value = "/")]
        vhost: String,
        /// One of all, queues, classic_queues, quorum_queues, streams and exchanges [default: all]
        #[arg(long, value_name = "KIND")]
        apply_to: Option<String>,
        /// Of several matching policies, the one with the highest priority applies
        #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
        priority: i32,
        /// Set an operator policy, whose limits apply in addition to a queue's policy
        #[arg(long)]
        operator: bool,
    },
    /// Delete a policy
    #[command(after_help = examples!("highwater rabbitmq policy delete short-lived --vhost shop"))]
    Delete {
        /// Name of the policy
        name: String,
        /// The virtual host
        #[arg(long, value_name = "HOST", default_value = "/")]
        vhost: String,
        /// Delete an operator policy
        #[arg(long)]
        operator: bool,
    },
}

impl HostCommand {
    pub(super) async fn run(self, client: &Client, format: OutputFormat) -> Result<(), CliError> {
        let hosts = Objects { client, format, kind: Kind::Host };
        match self {
            Self::List => hosts.print(None, &["name", "default_queue_type", "limits", "description"]).await,
            Self::Set { name, description, default_queue_type, max_queues, max_connections, protected } => {
                let mut host = hosts.current(&name).await?;
                replace(&mut host["description"], json!(description));
                replace(&mut host["default_queue_type"], json!(default_queue_type));
                replace(&mut host["protected_from_deletion"], json!(protected));
                replace(&mut host["limits"]["max-queues"], json!(max_queues));
                replace(&mut host["limits"]["max-connections"], json!(max_connections));
                hosts.set(&name, "", &host).await
            }
            Self::Delete { name, yes } => {
                confirm(
                    &format!("This deletes the virtual host {name} with all its queues and messages."),
                    yes,
                )?;
                hosts.delete(name.clone(), name, None).await
            }
        }
    }
}

impl UserCommand {
    pub(super) async fn run(self, client: &Client, format: OutputFormat) -> Result<(), CliError> {
        let users = Objects { client, format, kind: Kind::User };
        match self {
            Self::List => users.print(None, &["name", "tags", "limits"]).await,
            Self::Set { name, password_file, tags, max_connections, max_channels } => {
                let mut user = users.current(&name).await?;
                if let Some(path) = password_file {
                    let text = text_of(Ok(read(&path)?));
                    let text =
                        text.map_err(|cause| CliError::Unreadable { name: path.display().to_string(), cause })?;
                    user["password"] = json!(text.trim_end_matches(['\r', '\n']));
                    (user["password_hash"], user["hashing_algorithm"]) = (Value::Null, Value::Null);
                }
                replace(&mut user["tags"], json!(tags));
                replace(&mut user["limits"]["max-connections"], json!(max_connections));
                replace(&mut user["limits"]["max-channels"], json!(max_channels));
                users.set("", &name, &user).await
            }
            Self::Delete { name } => users.delete(name, String::new(), None).await,
        }
    }
}

impl PermissionCommand {
    pub(super) async fn run(self, client: &Client, format: OutputFormat) -> Result<(), CliError> {
        let permissions = |is_topic| Objects {
            client,
            format,
            kind: if is_topic { Kind::TopicPermission } else { Kind::Permission },
        };
        match self {
            Self::List { vhost, topic } => {
                let fields = ["vhost", "user", if topic { "exchange" } else { "configure" }, "write", "read"];
                permissions(topic).print(vhost, &fields).await
            }
            Self::Set { user, vhost, configure, write, read, exchange } => {
                let permission = json!({
                    "user": user, "vhost": vhost, "exchange": exchange,
                    "configure": configure, "write": write, "read": read,
                });
                permissions(exchange.is_some()).set(&vhost, &user, &permission).await
            }
            Self::Delete { user, vhost, exchange } => {
                permissions(exchange.is_some()).delete(user, vhost, exchange).await
            }
        }
    }
}

impl PolicyCommand {
    pub(super) async fn run(self, client: &Client, format: OutputFormat) -> Result<(), CliError> {
        let policies = |is_operator| Objects {
            client,
            format,
            kind: if is_operator { Kind::OperatorPolicy } else { Kind::Policy },
        };
        match self {
            Self::List { vhost, operator } => {
                let fields = ["vhost", "name", "pattern", "apply-to", "priority", "definition"];
                policies(operator).print(vhost, &fields).await
            }
            Self::Set { name, pattern, definition, vhost, apply_to, priority, operator } => {
                let policy = json!({
                    "name": name, "vhost": vhost, "pattern": pattern,
                    "definition": definition, "apply-to": apply_to, "priority": priority,
                });
                policies(operator).set(&vhost, &name, &policy).await
            }
            Self::Delete { name, vhost, operator } => policies(operator).delete(name, vhost, None).await,
        }
    }
}

/// The cluster's objects of one kind.
struct Objects<'a> {
    client: &'a Client,
    format: OutputFormat,
    kind: Kind,
}

impl Objects<'_> {
    async fn list(&self, host: Option<String>) -> Result<Vec<Value>, CliError> {
        let request = v1::ListDefinitionsRequest {
            kind: self.kind.plural().to_owned(),
            virtual_host: host.unwrap_or_default(),
        };
        let listed = self.client.admin().list_definitions(&request).await?;
        serde_json::from_str(&listed.definitions)
            .map_err(|_| CliError::IncompleteAnswer { what: "the definitions" })
    }

    /// Returns the host or the user with this name, or a new one.
    async fn current(&self, name: &str) -> Result<Value, CliError> {
        let listed_name = Key::new(self.kind, &"/".into(), name).name;
        let found = self.list(None).await?.into_iter().find(|object| object["name"] == listed_name);
        Ok(found.unwrap_or_else(|| json!({ "name": name, "tags": [] })))
    }

    /// Prints only the given fields, also in JSON, so that no hash of a password ends up in a log.
    async fn print(&self, host: Option<String>, fields: &[&str]) -> Result<(), CliError> {
        let objects = self.list(host).await?;
        if self.format == OutputFormat::Json {
            let shown =
                |object: &Value| fields.iter().map(|field| (*field, object[*field].clone())).collect::<Value>();
            return print_json(&objects.iter().map(shown).collect::<Value>());
        }
        let headings: Vec<String> =
            fields.iter().map(|field| field.replace(['_', '-'], " ").to_uppercase()).collect();
        let mut table = Table::new(&headings.iter().map(String::as_str).collect::<Vec<_>>());
        for object in &objects {
            table.row(fields.iter().map(|field| cell(&object[*field])).collect());
        }
        print_text(&table.render())
    }

    async fn set(&self, host: &str, name: &str, definition: &Value) -> Result<(), CliError> {
        let request = v1::SetDefinitionRequest {
            kind: self.kind.plural().to_owned(),
            definition: definition.to_string(),
        };
        let is_new = self.client.admin().set_definition(&request).await?.is_new;
        let key = Key::new(self.kind, &host.into(), name);
        self.report(if is_new { "created" } else { "changed" }, &key, &json!({ "created": is_new }))
    }

    async fn delete(
        &self,
        name: String,
        virtual_host: String,
        exchange: Option<String>,
    ) -> Result<(), CliError> {
        let key = Key { detail: exchange.clone(), ..Key::new(self.kind, &virtual_host.as_str().into(), &name) };
        let request =
            v1::DeleteDefinitionRequest { kind: self.kind.plural().to_owned(), virtual_host, name, exchange };
        match self.client.admin().delete_definition(&request).await?.existed {
            true => self.report("deleted", &key, &json!({ "deleted": true })),
            false => Err(CliError::NoSuchDefinition { object: key.to_string() }),
        }
    }

    fn report(&self, verb: &str, key: &Key, json: &Value) -> Result<(), CliError> {
        match self.format {
            OutputFormat::Json => print_json(json),
            OutputFormat::Table => print_text(&format!("{verb} {}\n", escaped(&key.to_string()))),
        }
    }
}

/// Replaces a field if its option was given.
fn replace(field: &mut Value, option: Value) {
    if !option.is_null() {
        *field = option;
    }
}

fn cell(value: &Value) -> String {
    let parts: Vec<String> = match value {
        Value::String(text) => return text.clone(),
        Value::Array(items) => items.iter().map(cell).collect(),
        Value::Object(fields) => fields.iter().map(|(name, value)| format!("{name}={}", cell(value))).collect(),
        other => return other.to_string(),
    };
    parts.join(", ")
}
