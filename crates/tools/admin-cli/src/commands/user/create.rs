//! `highwater user create`: creates a user, and prints or saves the login for the user's programs.

use std::convert::Infallible;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use highwater_access::{plain_user, why_login_is_unmatchable, why_user_is_unmatchable};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::v1::{AccessOperation, ResourceKind};
use highwater_client::{Client, ClientConfig, ClientError, Profile, SystemRandom};
use highwater_types::Random as _;
use highwater_types::text_file::text_of;
use serde_json::json;

use crate::commands::acl::access_rule;

/// Characters used in generated passwords. No two of them look alike.
const PASSWORD_CHARACTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
const PASSWORD_LENGTH: usize = 26;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater user create billing --read orders --group billing --out billing.toml",
    "highwater user create shop --write 'orders*' --format kafka --out client.properties",
))]
pub struct CreateArgs {
    /// Name of the user
    #[arg(value_parser = |name: &str| Ok::<_, Infallible>(plain_user(name).to_owned()))]
    name: String,
    /// Allow reading a topic, or all topics with a prefix (for example, orders-*); may be repeated
    #[arg(long, value_name = "TOPIC")]
    read: Vec<String>,
    /// Allow writing to a topic; may be repeated
    #[arg(long, value_name = "TOPIC")]
    write: Vec<String>,
    /// Allow being a member of a consumer group; may be repeated
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// File that contains the password [default: a new random password]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Write the login to this file instead of printing it
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Form of the login
    #[arg(long, value_enum, default_value_t = LoginFormat::Profile, value_name = "FORMAT")]
    format: LoginFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum LoginFormat {
    /// For `--profile` and the Rust client
    Profile,
    /// Properties for Kafka's Java clients and tools
    Kafka,
    /// Arguments for kafka-python
    Python,
}

/// Everything that a program needs to log in.
struct Login {
    user: String,
    password: String,
    servers: Vec<String>,
    kafka_servers: Vec<String>,
    /// Certificates of the cluster's certificate authority, in PEM format. Empty for a cluster without TLS.
    ca: String,
}

pub(super) async fn run(
    args: CreateArgs,
    client: &Client,
    config: &ClientConfig,
    profile: Option<Profile>,
    format: OutputFormat,
) -> Result<(), CliError> {
    // The cluster would refuse the password only after it has stored the rules, which for * apply to everybody.
    if let Some(reason) =
        why_login_is_unmatchable(&args.name).filter(|_| why_user_is_unmatchable(&args.name).is_none())
    {
        return Err(CliError::UnusableName { reason });
    }
    let password = match &args.password_file {
        Some(path) => {
            let text = text_of(fs::read(path));
            let text = text.map_err(|cause| CliError::Secrets { path: path.clone(), cause })?;
            text.trim_end_matches(['\r', '\n']).to_owned()
        }
        None => random_password(),
    };
    let rules = [
        (&args.read, ResourceKind::Topic, AccessOperation::Read),
        (&args.write, ResourceKind::Topic, AccessOperation::Write),
        (&args.group, ResourceKind::Group, AccessOperation::Read),
    ];
    let rules = rules.into_iter().flat_map(|(names, kind, operation)| {
        let user = &args.name;
        names.iter().map(move |name| access_rule(user, operation, kind, name))
    });
    let admin = client.admin();
    let nodes = admin.cluster_status().await?.nodes;
    let is_known = admin.list_users().await?.contains(&args.name);
    // The program may run on another machine. If this command is connected through a Unix socket, write the
    // nodes' network addresses to the login file instead.
    let servers = match config.servers.iter().any(|server| server.starts_with("unix:")) {
        true => nodes.iter().map(|node| node.address.clone()).collect(),
        false => config.servers.clone(),
    };
    // A login without them would send its password without TLS, also if this command needs none itself.
    let ca = match profile.map(|profile| profile.ca).filter(|ca| !ca.is_empty()) {
        Some(ca) => ca,
        None => admin.authorities().await?,
    };
    let has_tls =
        nodes.iter().flat_map(|node| &node.report).any(|report| report.certificate_valid_for_ms.is_some());
    if has_tls && ca.is_empty() {
        return Err(CliError::Options {
            reason: "this node does not tell its authority; use a profile with `ca`, or another node",
        });
    }
    let login = Login {
        user: args.name.clone(),
        password,
        servers,
        kafka_servers: nodes.into_iter().map(|node| node.kafka_address).filter(|at| !at.is_empty()).collect(),
        ca,
    };
    let text = login.render(args.format);
    // Save the login before setting the password. Otherwise, if saving failed, nobody would know the new
    // password.
    let mut file = args.out.as_deref().map(|path| LoginFile::create(path, &text)).transpose()?;
    admin.change_access_rules(rules.collect(), Vec::new()).await?;
    let set = admin.set_user(&login.user, &login.password).await;
    if let Some(file) = &mut file {
        // Delete the file only if the node rejected the request. After any other error, such as a timeout, the
        // password may have been set.
        file.is_needed = !matches!(set, Err(ClientError::Api(_)));
    }
    set?;
    let Some(file) = &file else {
        return match format {
            OutputFormat::Json => print_json(&json!({ "user": login.user, "login": text })),
            OutputFormat::Table => print_text(&text),
        };
    };
    let (user, path) = (escaped(&login.user), file.path.display());
    match (format, is_known) {
        (OutputFormat::Json, _) => print_json(&json!({ "user": login.user, "file": file.path })),
        (OutputFormat::Table, false) => print_text(&format!("created user {user}; the login is in {path}\n")),
        (OutputFormat::Table, true) => print_text(&format!(
            "user {user} has the password in {path}, and programs with another one can no longer log in\n"
        )),
    }
}

fn random_password() -> String {
    let mut bytes = [0; PASSWORD_LENGTH];
    SystemRandom.fill(&mut bytes);
    let character = |byte: &u8| char::from(PASSWORD_CHARACTERS[usize::from(*byte) % PASSWORD_CHARACTERS.len()]);
    bytes.iter().map(character).collect()
}

impl Login {
    fn render(&self, format: LoginFormat) -> String {
        let Self { user, password, ca, .. } = self;
        let kafka = self.kafka_servers.join(",");
        match format {
            LoginFormat::Profile => {
                // A JSON string is also a valid TOML string.
                let (user, password) = (json!(user), json!(password));
                let servers: Vec<String> =
                    self.servers.iter().map(|server| json!(server).to_string()).collect();
                let ca = if ca.is_empty() { String::new() } else { format!("ca = '''\n{ca}'''\n") };
                format!("servers = [{}]\nuser = {user}\npassword = {password}\n{ca}", servers.join(", "))
            }
            LoginFormat::Kafka => {
                // In a properties file, a backslash at the end of a line continues the value on the next
                // line.
                let ca = ca.trim_end().replace('\n', "\\n\\\n  ");
                let protocol = if ca.is_empty() { "SASL_PLAINTEXT" } else { "SASL_SSL" };
                let trust = match ca.is_empty() {
                    true => String::new(),
                    false => format!("ssl.truststore.type=PEM\nssl.truststore.certificates={ca}\n"),
                };
                // Quote the value for the login module, then escape the backslashes for the properties file.
                let quoted = |text: &str| json!(text).to_string().replace('\\', "\\\\");
                let (user, password) = (quoted(user), quoted(password));
                let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
                format!(
                    "bootstrap.servers={kafka}\nsecurity.protocol={protocol}\nsasl.mechanism=SCRAM-SHA-256\n\
                     sasl.jaas.config={module} required username={user} password={password};\n{trust}"
                )
            }
            LoginFormat::Python => {
                let context = match ca.is_empty() {
                    true => String::new(),
                    false => format!("import ssl\n\nCA = \"\"\"\n{ca}\"\"\"\n\n"),
                };
                let (user, password) = (json!(user), json!(password));
                let (protocol, context_argument) = match ca.is_empty() {
                    true => ("SASL_PLAINTEXT", ""),
                    false => ("SASL_SSL", "    \"ssl_context\": ssl.create_default_context(cadata=CA),\n"),
                };
                format!(
                    "{context}LOGIN = {{\n    \"bootstrap_servers\": {kafka:?},\n    \"security_protocol\": \"{protocol}\",\n{context_argument}    \
                     \"sasl_mechanism\": \"SCRAM-SHA-256\",\n    \"sasl_plain_username\": {user},\n    \
                     \"sasl_plain_password\": {password},\n}}\n\n# KafkaConsumer(\"orders\", **LOGIN)\n"
                )
            }
        }
    }
}

/// A new login file that only its owner can read. Dropping this value deletes the file unless `is_needed` is
/// set.
struct LoginFile {
    path: PathBuf,
    is_needed: bool,
}

impl LoginFile {
    fn create(path: &Path, login: &str) -> Result<Self, CliError> {
        let failed = |cause| CliError::LoginFile { path: path.to_owned(), cause };
        let opened = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let mut file = opened.map_err(failed)?;
        let created = Self { path: path.to_owned(), is_needed: false };
        file.write_all(login.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
        Ok(created)
    }
}

impl Drop for LoginFile {
    fn drop(&mut self) {
        if !self.is_needed {
            // Ignore errors, because the login in the file is not valid anyway.
            let _ = fs::remove_file(&self.path);
        }
    }
}
