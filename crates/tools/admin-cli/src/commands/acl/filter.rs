//! The filters of `highwater acl list`. They show the rules that apply to a name, also through a prefix or `*`.

use clap::Args;
use highwater_access::plain_user;
use highwater_cli::examples;
use highwater_client::v1::{AccessOperation, AccessRule, ResourceKind};

use super::Operation;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater acl list --user billing",
    "highwater acl list --topic orders --operation write      # who may write to it?",
))]
pub struct Filter {
    /// List only the rules for this user, certificate subject or login group, and those for everyone
    #[arg(long)]
    user: Option<String>,
    /// List only the rules that name this operation, or all operations
    #[arg(long, value_enum, hide_possible_values = true)]
    operation: Option<Operation>,
    /// List only the rules that apply to this topic
    #[arg(long, group = "resource")]
    topic: Option<String>,
    /// List only the rules that apply to this consumer group
    #[arg(long, group = "resource")]
    group: Option<String>,
    /// List only the rules that apply to this transactional id
    #[arg(long, group = "resource", value_name = "ID")]
    transactional_id: Option<String>,
    /// List only the rules that apply to this subject of the schema registry
    #[arg(long, group = "resource")]
    subject: Option<String>,
    /// List only the rules for the cluster itself
    #[arg(long, group = "resource")]
    cluster: bool,
    /// List only deny rules
    #[arg(long)]
    deny: bool,
}

impl Filter {
    pub(super) fn matches(&self, rule: &AccessRule) -> bool {
        let user = plain_user(&rule.user);
        let has_user = self.user.as_deref().is_none_or(|wanted| user == "*" || user == plain_user(wanted));
        let has_operation = self
            .operation
            .is_none_or(|wanted| [wanted.into(), AccessOperation::All].contains(&rule.operation()));
        let resources = [
            (ResourceKind::Topic, self.topic.as_deref()),
            (ResourceKind::Group, self.group.as_deref()),
            (ResourceKind::TransactionalId, self.transactional_id.as_deref()),
            (ResourceKind::Subject, self.subject.as_deref()),
            (ResourceKind::Cluster, self.cluster.then_some("*")),
        ];
        let has_resource = resources
            .into_iter()
            .all(|(kind, name)| name.is_none_or(|name| rule.resource() == kind && covers(rule, name)));
        has_user && has_operation && has_resource && (rule.deny || !self.deny)
    }
}

fn covers(rule: &AccessRule, name: &str) -> bool {
    match rule.prefix {
        true => name.starts_with(&rule.name),
        false => rule.name == name || rule.name == "*" || rule.resource() == ResourceKind::Cluster,
    }
}
