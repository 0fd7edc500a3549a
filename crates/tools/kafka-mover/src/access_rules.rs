//! Translates Kafka's access rules, and never widens a right (M3).
//!
//! An allow rule that cannot move is left out with a warning. A deny rule that cannot move stops all rules.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use highwater_access::{
    ADMIN, AddressRange, RuleUser, why_name_is_unmatchable, why_topic_is_unmatchable, why_user_is_unmatchable,
};
use highwater_client::Admin;
use highwater_client::v1::{AccessOperation as Operation, AccessRule, ResourceKind};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::acl_codes::{ALLOW, ANY, PREFIXED, resource_types};
use highwater_kafka_wire::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use highwater_kafka_wire::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use highwater_types::dynamic_settings::SUBJECT_MAPPING;
use highwater_types::limits::ACCESS_NAME_BYTES_MAX;
use highwater_types::wording::name_list;

use crate::error::check;
use crate::handover::Handover;
use crate::kafka::Kafka;
use crate::mover::NAMED_MAX;
use crate::{MoveError, settings};

const ALL: &str = "*";
const OPEN_WITHOUT_RULE: &str = "allow.everyone.if.no.acl.found";
/// Kafka's error code if it has no authorizer.
const SECURITY_DISABLED: i16 = 54;
const KINDS: [(i8, ResourceKind); 4] = resource_types(
    ResourceKind::Topic,
    ResourceKind::Group,
    ResourceKind::Cluster,
    ResourceKind::TransactionalId,
);
const OPERATIONS: [(i8, Operation); 11] = [
    (2, Operation::All),
    (3, Operation::Read),
    (4, Operation::Write),
    (5, Operation::Create),
    (6, Operation::Delete),
    (7, Operation::Alter),
    (8, Operation::Describe),
    (9, Operation::ClusterAction),
    (10, Operation::DescribeConfigs),
    (11, Operation::AlterConfigs),
    (12, Operation::IdempotentWrite),
];
/// Keeps a command of the metadata small.
const RULES_PER_CALL: usize = 1000;

#[derive(Default)]
pub(crate) struct AccessRules {
    /// The deny rules come first.
    pub(crate) all: Vec<AccessRule>,
    pub(crate) warnings: Vec<String>,
    /// If there is any, no rule may be added.
    pub(crate) problems: Vec<String>,
    has_authorizer: bool,
}

impl AccessRules {
    /// `foreign` are Highwater's topics that Kafka does not have.
    pub(crate) async fn read(kafka: &Kafka, admin: &Admin, foreign: &[&String]) -> Result<Self, MoveError> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            resource_name_filter: None,
            principal_filter: None,
            host_filter: None,
        };
        let (answer, mut rules): (DescribeAclsResponse, _) =
            (kafka.call_any(Api::DescribeAcls, &request).await?, Self::default());
        rules.has_authorizer = answer.error_code != SECURITY_DISABLED;
        if rules.has_authorizer {
            check(answer.error_code, || "list the access rules, which --skip-rules leaves out".to_owned())?;
        }
        for resource in &answer.resources {
            resource.acls.iter().for_each(|acl| rules.add(resource, acl, foreign));
        }
        rules.all.sort_by_key(|rule| !rule.deny);
        // The rules for several operations give the same text.
        rules.warnings.sort_unstable();
        rules.warnings.dedup();
        if !rules.all.is_empty() {
            rules.compare_logins(kafka, admin).await?;
        }
        Ok(rules)
    }

    /// Warns if Kafka may let in clients that no rule names, because Highwater would refuse them.
    pub(crate) async fn warn_of_open_topics(
        &mut self,
        kafka: &Kafka,
        admin: &Admin,
        topics: &[&String],
    ) -> Result<(), MoveError> {
        let status = admin.cluster_status().await?;
        if status
            .nodes
            .iter()
            .filter_map(|node| node.report.as_ref())
            .all(|report| report.certificate_valid_for_ms.is_none())
        {
            return Ok(());
        }
        let advice = "Highwater denies what no rule allows, so add rules with `highwater acl add`";
        if !self.has_authorizer {
            self.warnings
                .push(format!("Kafka has no authorizer, and lets every client do everything. {advice}"));
            return Ok(());
        }
        // Kafka lists this setting only if it is set, and hides its value.
        if settings::of_a_broker(kafka)
            .await?
            .get(OPEN_WITHOUT_RULE)
            .is_some_and(|value| value.as_deref() != Some("false"))
        {
            let of_topics = || self.all.iter().filter(|rule| rule.resource() == ResourceKind::Topic);
            let has_no_rule =
                |topic: &&&String| !of_topics().any(|rule| covers(&rule.name, rule.prefix, topic));
            let open: Vec<_> = topics.iter().filter(has_no_rule).map(|topic| (*topic).clone()).collect();
            let examples = if open.is_empty() {
                String::new()
            } else {
                format!(", such as {}", name_list(&open, open.len(), NAMED_MAX))
            };
            self.warnings.push(format!(
                "Kafka sets {OPEN_WITHOUT_RULE}: if that is true, everybody may use the topics, groups and transactional ids \
                 without a rule{examples}. {advice}"
            ));
        }
        Ok(())
    }

    /// Finds the allow rules that an earlier run has added, that Kafka no longer has, and that would open one of `topics`.
    pub(crate) async fn find_revoked(
        &mut self,
        admin: &Admin,
        handover: &Handover,
        topics: &[&String],
    ) -> Result<(), MoveError> {
        let (current, mut present) =
            (self.all.iter().collect::<HashSet<_>>(), admin.list_access_rules().await?);
        present.retain(|rule| !rule.deny && rule.resource() == ResourceKind::Topic);
        for rule in present.iter().filter(|rule| handover.rules.contains(*rule) && !current.contains(rule)) {
            if let Some(topic) = topics.iter().find(|topic| covers(&rule.name, rule.prefix, topic)) {
                let AccessRule { user, name, .. } = rule;
                self.problems.push(format!(
                    "Kafka has lost an allow rule of {user} for {name} since it was moved, and it would open {topic}: remove it \
                     with `highwater acl remove`"
                ));
            }
        }
        Ok(())
    }

    /// Leaves out the rules that have moved already, and all rules that name a moved topic (M8).
    pub(crate) fn omit(&mut self, handover: &Handover) {
        self.all.retain(|rule| {
            let is_for_one_topic = rule.resource() == ResourceKind::Topic && !rule.prefix;
            !(handover.rules.contains(rule) || (is_for_one_topic && handover.topics.contains(&rule.name)))
        });
    }

    /// A run that is killed in between has added no allow rule without all deny rules.
    pub(crate) async fn apply(&self, admin: &Admin) -> Result<(), MoveError> {
        assert!(self.problems.is_empty(), "the allow rules would be wider than in Kafka");
        for rules in self.all.chunks(RULES_PER_CALL) {
            admin.change_access_rules(rules.to_vec(), Vec::new()).await?;
        }
        Ok(())
    }

    fn add(&mut self, resource: &DescribeAclsResource, acl: &AclDescription, foreign: &[&String]) {
        let (deny, name, principal) = (acl.permission_type != ALLOW, &resource.resource_name, &acl.principal);
        let kind = KINDS.iter().find(|(number, _)| *number == resource.resource_type);
        let operation = OPERATIONS.iter().find(|(number, _)| *number == acl.operation);
        // Nobody can do that in Highwater, so even a deny rule is needless.
        let Some((&(_, kind), &(_, operation))) = kind.zip(operation) else {
            return self
                .warnings
                .push(format!("a rule of {principal} for {name} stays: Highwater has no such operation"));
        };
        let user = match RuleUser::of_principal(principal) {
            Some(RuleUser::Everyone) => ALL.to_owned(),
            Some(RuleUser::Named(user)) => user,
            None => String::new(),
        };
        let (prefix, host) = (resource.pattern_type == PREFIXED, acl.host.parse::<AddressRange>());
        let is_name =
            |name: &str| (1..=ACCESS_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
        let why_unmatchable = if !deny && kind == ResourceKind::Topic {
            why_topic_is_unmatchable
        } else {
            why_name_is_unmatchable
        };
        let reason = match foreign
            .iter()
            .find(|topic| covers(name, prefix, topic))
            .filter(|_| !deny && kind == ResourceKind::Topic)
        {
            _ if user.is_empty() => "only User: and Group: exist".to_owned(),
            _ if user == ADMIN => {
                format!("no rule applies to Highwater's {ADMIN}, so give that user another name")
            }
            _ if !is_name(&user) || !is_name(name) => {
                format!("a name has up to {ACCESS_NAME_BYTES_MAX} printable bytes")
            }
            // In Kafka, a group or a transactional id can have such a name, so a deny rule must not be left out.
            _ if let Some(reason) =
                why_user_is_unmatchable(&user).or_else(|| why_unmatchable(name).filter(|_| name != ALL)) =>
            {
                reason
            }
            _ if acl.host != ALL && host.is_err() => format!("{} is no address or range", acl.host),
            _ if kind == ResourceKind::Cluster && prefix => "the cluster has no prefixes".to_owned(),
            Some(topic) => format!(
                "it would also open {topic}, which only Highwater has; delete that, or add the rule yourself"
            ),
            None => {
                let name = if kind == ResourceKind::Cluster { ALL.to_owned() } else { name.clone() };
                let (host, operation, resource) =
                    (host.map(|it| it.to_string()).unwrap_or_default(), operation.into(), kind.into());
                return self.all.push(AccessRule { user, host, operation, deny, resource, name, prefix });
            }
        };
        let (list, verb) = if deny { (&mut self.problems, "deny") } else { (&mut self.warnings, "allow") };
        list.push(format!("the {verb} rule of {principal} for {name} cannot move: {reason}"));
    }

    /// A rule only means the same if its name stands for the same clients.
    async fn compare_logins(&mut self, kafka: &Kafka, admin: &Admin) -> Result<(), MoveError> {
        let (status, settings) = (admin.cluster_status().await?, admin.cluster_settings().await?);
        let own = settings.into_iter().find(|setting| setting.name == SUBJECT_MAPPING).unwrap_or_default();
        self.problems.extend(other_mapping(&settings::of_a_broker(kafka).await?, &own.value));
        if self.all.iter().any(|rule| RuleUser::Named(rule.user.clone()).is_group()) {
            self.warnings
                .push("rules for Group: apply only to logins with a token that lists the group".to_owned());
        }
        if status
            .nodes
            .iter()
            .filter_map(|node| node.report.as_ref())
            .any(|report| report.certificate_valid_for_ms.is_none())
        {
            self.warnings
                .push("Highwater has no logins, so everybody can do what no deny rule forbids".to_owned());
        }
        self.warnings
            .push("Kafka does not show its super.users: set them with `highwater cluster set`".to_owned());
        Ok(())
    }
}

fn covers(name: &str, is_prefix: bool, topic: &str) -> bool {
    if is_prefix { topic.starts_with(name) } else { name == ALL || name == topic }
}

/// Says what to do if Kafka accepts certificates, and makes other users of them than Highwater's rules do.
fn other_mapping(broker: &BTreeMap<String, Option<String>>, own: &str) -> Option<String> {
    // A listener can have its own value, whose name has a prefix.
    let values = |end: &'static str| broker.iter().filter(move |(name, _)| name.ends_with(end));
    values("ssl.client.auth").find(|(_, value)| value.as_deref() != Some("none"))?;
    let of_listener = values(SUBJECT_MAPPING).find(|(name, _)| *name != SUBJECT_MAPPING);
    let theirs = of_listener.or_else(|| values(SUBJECT_MAPPING).next())?.1.as_deref()?.trim();
    (theirs != own).then(|| {
        format!("the rules would apply to other certificates: first run `highwater cluster set '{SUBJECT_MAPPING}={theirs}'`")
    })
}

/// Returns a warning if Kafka has users with a password that Highwater lacks. Kafka shows no hash.
pub(crate) async fn users_without_password(kafka: &Kafka, admin: &Admin) -> Result<Option<String>, MoveError> {
    // Null also means all users, but Kafka then never answers a user who lacks the right.
    let request = DescribeUserScramCredentialsRequest { users: Some(Vec::new()) };
    let answer: DescribeUserScramCredentialsResponse =
        match kafka.call_any(Api::DescribeUserScramCredentials, &request).await {
            Err(MoveError::TooOld { .. }) => {
                return Ok(Some(
                    "passwords cannot move, and Kafka before 2.7 does not name the users who have one"
                        .to_owned(),
                ));
            }
            answer => answer?,
        };
    if let Err(error) = check(answer.error_code, || "list their users".to_owned()) {
        // Without the same right, Kafka lists fewer groups, and reports no error.
        return Ok(Some(format!(
            "passwords cannot move, nor can the groups that Kafka's user may not describe. {error}"
        )));
    }
    let known: BTreeSet<_> = admin.list_users().await?.into_iter().collect();
    let mut users: Vec<_> =
        answer.results.into_iter().map(|it| it.user).filter(|user| !known.contains(user)).collect();
    users.sort_unstable();
    let caution =
        if users.iter().any(|user| user == ADMIN) { "; the user admin has full access there" } else { "" };
    Ok((!users.is_empty()).then(|| {
        format!("passwords cannot move: set those of {} with `highwater user create NAME --password-file FILE`{caution}", users.join(", "))
    }))
}
