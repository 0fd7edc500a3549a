//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`: list, add and remove access rules.

use std::collections::BTreeMap;

use highwater_access::{
    AccessRule, AddressRange, Operation, Pattern, Permission, Resource, ResourceKind, RuleUser,
};
use highwater_gateway::{AccessRecords, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::acl_codes::{ALLOW, ANY, DENY, LITERAL, MATCH, PREFIXED, resource_types};
use highwater_kafka_wire::messages::create_acls::{
    AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse,
};
use highwater_kafka_wire::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};
use highwater_kafka_wire::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};

use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, outcome};

const WILDCARD: &str = "*";
/// Kafka's code for the first operation in [`Operation::ALL`].
const FIRST_OPERATION: i8 = 2;
const KINDS: [(i8, ResourceKind); 4] = resource_types(
    ResourceKind::Topic,
    ResourceKind::Group,
    ResourceKind::Cluster,
    ResourceKind::TransactionalId,
);

/// A rule as represented in Kafka's protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
struct WireRule {
    kind: i8,
    name: String,
    pattern: i8,
    principal: String,
    host: String,
    operation: i8,
    permission: i8,
}

/// Selects rules. Fields that are `None` or [`ANY`] match everything.
struct Filter {
    kind: i8,
    name: Option<String>,
    pattern: i8,
    principal: Option<String>,
    host: Option<String>,
    operation: i8,
    permission: i8,
}

impl Handler {
    pub(crate) fn describe_acls(&self, call: &Call, request: DescribeAclsRequest) -> DescribeAclsResponse {
        let grant = match call.cluster(to::DescribeCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return DescribeAclsResponse {
                    error_code: denied.code.code(),
                    error_message: Some(denied.message),
                    ..Default::default()
                };
            }
        };
        let filter = Filter {
            kind: request.resource_type_filter,
            name: request.resource_name_filter,
            pattern: request.pattern_type_filter,
            principal: request.principal_filter,
            host: request.host_filter,
            operation: request.operation,
            permission: request.permission_type,
        };
        let mut resources: BTreeMap<(i8, String, i8), Vec<AclDescription>> = BTreeMap::new();
        for (_, rule) in filter.select(&grant.access()) {
            let WireRule { kind, name, pattern, principal, host, operation, permission } = rule;
            let description = AclDescription { principal, host, operation, permission_type: permission };
            resources.entry((kind, name, pattern)).or_default().push(description);
        }
        let resources = resources.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| {
            DescribeAclsResource { resource_type, resource_name, pattern_type, acls }
        });
        DescribeAclsResponse { resources: resources.collect(), ..Default::default() }
    }

    pub(crate) async fn create_acls(&self, call: &Call, request: CreateAclsRequest) -> CreateAclsResponse {
        let grant = match call.cluster(to::AlterCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                let (error_code, error_message) = outcome(Err(denied));
                let result = AclCreationResult { error_code, error_message };
                return CreateAclsResponse {
                    results: vec![result; request.creations.len()],
                    ..Default::default()
                };
            }
        };
        let read: Vec<_> = request.creations.into_iter().map(read_rule).collect();
        let valid = read.iter().filter_map(|rule| rule.as_ref().ok().cloned()).collect();
        let added = grant.change_access_rules(valid, Vec::new()).await;
        let added = added.map(drop).map_err(Rejection::from);
        let results = read.into_iter().map(|rule| {
            let (error_code, error_message) = outcome(rule.and(added.clone()));
            AclCreationResult { error_code, error_message }
        });
        CreateAclsResponse { results: results.collect(), ..Default::default() }
    }

    pub(crate) async fn delete_acls(&self, call: &Call, request: DeleteAclsRequest) -> DeleteAclsResponse {
        let grant = match call.cluster(to::AlterCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                let (error_code, error_message) = outcome(Err(denied));
                let result = DeleteAclsFilterResult { error_code, error_message, matching_acls: Vec::new() };
                return DeleteAclsResponse {
                    filter_results: vec![result; request.filters.len()],
                    ..Default::default()
                };
            }
        };
        let found = request.filters.into_iter().map(|filter| Filter::of(filter).select(&grant.access()));
        let found: Vec<Vec<(AccessRule, WireRule)>> = found.collect();
        let rules = found.iter().flatten().map(|(rule, _)| rule.clone()).collect();
        let removed = grant.change_access_rules(Vec::new(), rules).await;
        let (error_code, error_message) = outcome(removed.map(drop).map_err(Rejection::from));
        let filter_results = found.into_iter().map(|rules| {
            let matching = rules.into_iter().map(|(_, rule)| DeleteAclsMatchingAcl {
                error_code: Kafka::None.code(),
                error_message: None,
                resource_type: rule.kind,
                resource_name: rule.name,
                pattern_type: rule.pattern,
                principal: rule.principal,
                host: rule.host,
                operation: rule.operation,
                permission_type: rule.permission,
            });
            let matching_acls = matching.collect();
            DeleteAclsFilterResult { error_code, error_message: error_message.clone(), matching_acls }
        });
        DeleteAclsResponse { filter_results: filter_results.collect(), ..Default::default() }
    }
}

impl Filter {
    fn of(filter: DeleteAclsFilter) -> Self {
        Self {
            kind: filter.resource_type_filter,
            name: filter.resource_name_filter,
            pattern: filter.pattern_type_filter,
            principal: filter.principal_filter,
            host: filter.host_filter,
            operation: filter.operation,
            permission: filter.permission_type,
        }
    }

    fn select(&self, records: &AccessRecords) -> Vec<(AccessRule, WireRule)> {
        // Kafka's clients fail on a kind that they do not know.
        let rules = records.rules.iter().filter(|rule| rule.kind != ResourceKind::Subject);
        let rules = rules.map(|rule| (rule.clone(), write_rule(rule)));
        rules.filter(|(rule, wire)| self.matches(rule, wire)).collect()
    }

    fn matches(&self, rule: &AccessRule, wire: &WireRule) -> bool {
        let is = |filter: i8, value: i8| filter == ANY || filter == value;
        let has = |filter: &Option<String>, value: &str| filter.as_ref().is_none_or(|filter| filter == value);
        // An address has several spellings. Java writes `::1` as `0:0:0:0:0:0:0:1`.
        let is_host = |host: &String| *host == wire.host || host.parse().is_ok_and(|it| rule.host == Some(it));
        let is_named = match self.pattern {
            MATCH => self.name.as_ref().is_none_or(|name| rule.pattern.matches(name)),
            pattern => is(pattern, wire.pattern) && has(&self.name, &wire.name),
        };
        is_named
            && is(self.kind, wire.kind)
            && has(&self.principal, &wire.principal)
            && self.host.as_ref().is_none_or(is_host)
            && is(self.operation, wire.operation)
            && is(self.permission, wire.permission)
    }
}

fn read_rule(rule: AclCreation) -> Result<AccessRule, Rejection> {
    let invalid = |message: &str| Rejection::new(Kafka::InvalidRequest, message);
    let kind = KINDS.iter().find(|(number, _)| *number == rule.resource_type).map(|(_, kind)| *kind);
    let kind = kind.ok_or_else(|| invalid("access rules are for topics, groups and the cluster"))?;
    let user = RuleUser::of_principal(&rule.principal);
    let user = user.ok_or_else(|| invalid("the principal must be 'User:name' or 'Group:name'"))?;
    let operation = rule.operation.checked_sub(FIRST_OPERATION).and_then(|place| usize::try_from(place).ok());
    let operation = operation.and_then(|place| Operation::ALL.get(place).copied());
    Ok(AccessRule {
        user,
        host: match rule.host.as_str() {
            WILDCARD => None,
            host => Some(host.parse::<AddressRange>().map_err(|error| invalid(&error.to_string()))?),
        },
        operation: operation.ok_or_else(|| invalid("there is no such operation"))?,
        permission: match rule.permission_type {
            DENY => Permission::Deny,
            ALLOW => Permission::Allow,
            _ => return Err(invalid("a rule either allows or denies")),
        },
        pattern: match (kind, rule.resource_pattern_type) {
            (ResourceKind::Cluster, LITERAL) if rule.resource_name == Resource::CLUSTER_NAME => Pattern::Any,
            (ResourceKind::Cluster, _) => return Err(invalid("the only cluster is 'kafka-cluster'")),
            (_, LITERAL) if rule.resource_name == WILDCARD => Pattern::Any,
            (_, LITERAL) => Pattern::Literal(rule.resource_name),
            (_, PREFIXED) => Pattern::Prefix(rule.resource_name),
            _ => return Err(invalid("the pattern type must be literal or prefixed")),
        },
        kind,
    })
}

fn write_rule(rule: &AccessRule) -> WireRule {
    let kind = KINDS.iter().find(|(_, kind)| *kind == rule.kind).map_or(0, |(number, _)| *number);
    let place = Operation::ALL.iter().position(|operation| *operation == rule.operation);
    let (name, pattern) = match &rule.pattern {
        Pattern::Any if rule.kind == ResourceKind::Cluster => (Resource::CLUSTER_NAME.to_owned(), LITERAL),
        Pattern::Any => (WILDCARD.to_owned(), LITERAL),
        Pattern::Literal(name) => (name.clone(), LITERAL),
        Pattern::Prefix(name) => (name.clone(), PREFIXED),
    };
    WireRule {
        kind,
        name,
        pattern,
        principal: rule.user.principal(),
        host: rule.host.map_or_else(|| WILDCARD.to_owned(), |host| host.to_string()),
        operation: place.and_then(|place| i8::try_from(place).ok()).unwrap_or_default() + FIRST_OPERATION,
        permission: if rule.permission == Permission::Deny { DENY } else { ALLOW },
    }
}
