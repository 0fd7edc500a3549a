//! `highwater acl`: lists, adds and removes access rules.

mod filter;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use highwater_access::{AddressRange, plain_user};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, escaped, print_json, print_text, say};
use highwater_client::Client;
use highwater_client::v1::{AccessOperation, AccessRule, ResourceKind};
use highwater_tls::Subject;
use serde_json::json;

pub(crate) const MISPRINTED_SUBJECT: &str = "this fits no certificate; write its subject as Kafka does, such as \
    CN=bob,O=Shop; if the cluster denies anything to that certificate, the error has the right spelling";

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List access rules
    List(filter::Filter),
    /// Allow a user to perform an operation, or deny it. Operations that no rule allows are denied
    #[command(after_help = examples!(
        "highwater acl add billing read --topic orders",
        "highwater acl add shop write --topic 'orders-*'          # all topics with this prefix",
        "highwater acl add shop write --subject 'com.example.*'   # may register these schemas",
        "highwater acl add Group:devs read --topic '*' --host 10.1.0.0/16",
        "highwater acl add '*' all --group tests --deny",
    ))]
    Add(RuleArgs),
    /// Remove an access rule. Takes the same arguments as `acl add`
    #[command(after_help = examples!("highwater acl remove billing read --topic orders"))]
    Remove(RuleArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("resource").required(true)))]
pub struct RuleArgs {
    /// A user, the subject of a certificate, `Group:NAME`, or * for everyone. In a cluster without logins, all clients
    /// are the user ANONYMOUS, and only deny rules for topics, groups and transactional ids apply, including those of a
    /// user who logs in anyway
    user: String,
    /// Operation to allow or deny
    operation: Operation,
    /// Name of a topic. A * at the end matches all names with that prefix
    #[arg(long, group = "resource")]
    topic: Option<String>,
    /// Name of a consumer group. A * at the end matches all names with that prefix
    #[arg(long, group = "resource")]
    group: Option<String>,
    /// A transactional id. A * at the end matches all ids with that prefix
    #[arg(long, group = "resource", value_name = "ID")]
    transactional_id: Option<String>,
    /// A subject of the schema registry. A * at the end matches all names with that prefix. The rules of a topic
    /// already cover TOPIC-key and TOPIC-value
    #[arg(long, group = "resource")]
    subject: Option<String>,
    /// Apply the rule to the cluster itself
    #[arg(long, group = "resource")]
    cluster: bool,
    /// Apply the rule only to connections from this IP address, or from a range such as 10.1.0.0/16
    #[arg(long, value_name = "ADDRESS")]
    host: Option<AddressRange>,
    /// Deny the operation instead of allowing it. Deny rules override allow rules
    #[arg(long)]
    deny: bool,
}

/// Operations, with the names and meanings that they have in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Operation {
    /// All operations
    All,
    /// Read records or schemas, or be a member of a group
    Read,
    /// Write records, register schemas, or use a transactional id
    Write,
    /// Create topics
    Create,
    /// Delete topics, records, groups or schemas
    Delete,
    /// Change partitions or the cluster
    Alter,
    /// See whether a topic, group or transaction exists, and view its state
    Describe,
    /// See the settings
    DescribeConfigs,
    /// Change the settings
    AlterConfigs,
}

impl From<Operation> for AccessOperation {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::All => Self::All,
            Operation::Read => Self::Read,
            Operation::Write => Self::Write,
            Operation::Create => Self::Create,
            Operation::Delete => Self::Delete,
            Operation::Alter => Self::Alter,
            Operation::Describe => Self::Describe,
            Operation::DescribeConfigs => Self::DescribeConfigs,
            Operation::AlterConfigs => Self::AlterConfigs,
        }
    }
}

pub async fn run(command: AclCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let admin = client.admin();
    let (rule, done) = match command {
        AclCommand::List(filter) => {
            let mut rules = admin.list_access_rules().await?;
            rules.retain(|rule| filter.matches(rule));
            return list(&rules, format);
        }
        AclCommand::Add(args) => {
            let rule = args.rule();
            admin.change_access_rules(vec![rule.clone()], Vec::new()).await?;
            if args.deny && args.cluster {
                say(
                    "warning: a deny rule for the cluster has no effect on nodes with `insecure` or without certificates",
                );
            }
            if let Some(reason) = misspelling(&args.user) {
                say(&format!("warning: {reason}"));
            }
            (rule, "added")
        }
        AclCommand::Remove(args) => {
            let rule = args.rule();
            let mut stored = admin.list_access_rules().await?;
            stored.retain(|stored| {
                plain_user(&stored.user) == plain_user(&rule.user)
                    && AccessRule { user: rule.user.clone(), ..stored.clone() } == rule
            });
            if stored.is_empty() {
                return Err(CliError::NoSuchRule);
            }
            admin.change_access_rules(Vec::new(), stored).await?;
            (rule, "removed")
        }
    };
    match format {
        OutputFormat::Json => print_json(&view(&rule)),
        OutputFormat::Table => print_text(&format!("{done}: {}\n", sentence(&rule))),
    }
}

/// Says why a rule would miss those for whom it is meant.
fn misspelling(user: &str) -> Option<&'static str> {
    match user.split_once(':') {
        Some(("Group", "*")) => Some("this fits only a group with the name *; write * alone for everyone"),
        Some(("Group", _)) => None,
        Some(("user" | "group", _)) => {
            Some("this names no user or group; write User: and Group: with a capital")
        }
        Some(("User", user)) => Subject::is_misprinted(user).then_some(MISPRINTED_SUBJECT),
        _ => Subject::is_misprinted(user).then_some(MISPRINTED_SUBJECT),
    }
}

fn list(rules: &[AccessRule], format: OutputFormat) -> Result<(), CliError> {
    if format == OutputFormat::Json {
        return print_json(&rules.iter().map(view).collect::<Vec<_>>());
    }
    let mut table = Table::new(&["USER", "RULE", "OPERATION", "RESOURCE", "HOST"]);
    for rule in rules {
        let host = if rule.host.is_empty() { "*" } else { &rule.host };
        let permission = if rule.deny { "deny" } else { "allow" };
        let cells =
            [&escaped(plain_user(&rule.user)), permission, &operation_name(rule), &resource(rule), host];
        table.row(cells.map(str::to_owned).to_vec());
    }
    print_text(&table.render())
}

fn view(rule: &AccessRule) -> serde_json::Value {
    json!({
        "user": rule.user,
        "deny": rule.deny,
        "operation": operation_name(rule),
        "resource": kind_name(rule),
        "name": rule.name,
        "prefix": rule.prefix,
        "host": Some(&rule.host).filter(|host| !host.is_empty()),
    })
}

pub(crate) fn sentence(rule: &AccessRule) -> String {
    let verb = if rule.deny { "may not" } else { "may" };
    let from = if rule.host.is_empty() { String::new() } else { format!(" from {}", rule.host) };
    format!("{} {verb} {} {}{from}", escaped(&rule.user), operation_name(rule), resource(rule))
}

pub(crate) fn operation_name(rule: &AccessRule) -> String {
    let name = rule.operation().as_str_name().trim_start_matches("ACCESS_OPERATION_");
    name.to_ascii_lowercase().replace('_', "-")
}

fn kind_name(rule: &AccessRule) -> String {
    rule.resource().as_str_name().trim_start_matches("RESOURCE_KIND_").to_ascii_lowercase().replace('_', "-")
}

fn resource(rule: &AccessRule) -> String {
    match rule.resource() {
        ResourceKind::Cluster => "the cluster".to_owned(),
        _ => format!("{} {}{}", kind_name(rule), escaped(&rule.name), if rule.prefix { "*" } else { "" }),
    }
}

impl RuleArgs {
    fn rule(&self) -> AccessRule {
        let (kind, name) = match (&self.topic, &self.group, &self.transactional_id, &self.subject) {
            (Some(topic), ..) => (ResourceKind::Topic, topic.as_str()),
            (_, Some(group), ..) => (ResourceKind::Group, group.as_str()),
            (.., Some(id), _) => (ResourceKind::TransactionalId, id.as_str()),
            (.., Some(subject)) => (ResourceKind::Subject, subject.as_str()),
            (None, None, None, None) => (ResourceKind::Cluster, "*"),
        };
        let operation = self.operation.into();
        AccessRule {
            host: self.host.map(|host| host.to_string()).unwrap_or_default(),
            deny: self.deny,
            ..access_rule(&self.user, operation, kind, name)
        }
    }
}

/// Returns a rule that allows an operation. A name with a trailing `*`, such as `orders-*`, matches all names
/// with that prefix.
pub(crate) fn access_rule(
    user: &str,
    operation: AccessOperation,
    kind: ResourceKind,
    name: &str,
) -> AccessRule {
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    AccessRule {
        user: user.to_owned(),
        operation: operation.into(),
        resource: kind.into(),
        name: prefix.unwrap_or(name).to_owned(),
        prefix: prefix.is_some(),
        ..AccessRule::default()
    }
}
