//! The `AccessService`: users, access rules, quotas and revoked certificates.

mod quotas;

use highwater_access::{
    ADMIN, AccessRule, AddressRange, Operation, Pattern, Permission, ResourceKind, RuleUser,
    why_login_is_unmatchable,
};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::{BrokerError, Carrier, to};
use highwater_proto::v1;
use highwater_proto::v1::access_service_server::AccessService;
use highwater_types::TimestampMs;
use tonic::{Request, Response, Status};

use self::quotas::{read_quota, write_quota};
use crate::Api;

/// Wildcard for all users, or for all resources of a kind.
const ALL: &str = "*";

/// Maximum age of a certificate with which users can revoke their own certificates. An older one might be the
/// certificate that was lost.
const NEW_CERTIFICATE_MS: i64 = 60 * 60 * 1000;

#[highwater_macros::grpc_service]
impl AccessService for Api {
    async fn set_user(
        &self,
        request: Request<v1::SetUserRequest>,
    ) -> Result<Response<v1::SetUserResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "SetUser").map_err(status)?;
        let v1::SetUserRequest { name, password } = request.into_inner();
        // A user that exists may still get a new password.
        refuse_if(why_login_is_unmatchable(&name).filter(|_| !grant.access().users.contains_key(&name)))?;
        let metadata_version = grant.set_password(&name, password).await.map_err(status)?;
        Ok(Response::new(v1::SetUserResponse { metadata_version }))
    }

    async fn check_password(
        &self,
        request: Request<v1::CheckPasswordRequest>,
    ) -> Result<Response<v1::CheckPasswordResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "CheckPassword").map_err(status)?;
        let v1::CheckPasswordRequest { name, password } = request.into_inner();
        let is_current = grant.has_password(&name, password).await.map_err(status)?;
        Ok(Response::new(v1::CheckPasswordResponse { is_current }))
    }

    async fn delete_user(
        &self,
        request: Request<v1::DeleteUserRequest>,
    ) -> Result<Response<v1::DeleteUserResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "DeleteUser").map_err(status)?;
        let v1::DeleteUserRequest { name, with_rights } = request.into_inner();
        // The password goes first, and one grant covers all steps, because the client may be deleting its own user.
        let metadata_version = grant.set_user(&name, Vec::new()).await.map_err(status)?;
        if !with_rights {
            return Ok(Response::new(v1::DeleteUserResponse { metadata_version, kept_deny_rules: None }));
        }
        let (metadata_version, kept) = grant.remove_rights(&name).await.map_err(status)?;
        Ok(Response::new(v1::DeleteUserResponse { metadata_version, kept_deny_rules: kept.try_into().ok() }))
    }

    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Result<Response<v1::ListUsersResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "ListUsers").map_err(status)?;
        let records = grant.access();
        let mut names: Vec<String> = records.users.keys().chain(records.accounts.keys()).cloned().collect();
        names.sort_unstable();
        names.dedup();
        Ok(Response::new(v1::ListUsersResponse { names, authorities: self.gateway.access().authorities() }))
    }

    async fn change_access_rules(
        &self,
        request: Request<v1::ChangeAccessRulesRequest>,
    ) -> Result<Response<v1::ChangeAccessRulesResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "ChangeAccessRules").map_err(status)?;
        let v1::ChangeAccessRulesRequest { add, remove } = request.into_inner();
        let read = |rules: Vec<v1::AccessRule>| rules.into_iter().map(read_rule).collect::<Result<Vec<_>, _>>();
        let (add, remove) = (read(add).map_err(status)?, read(remove).map_err(status)?);
        refuse_if(add.iter().find_map(AccessRule::why_unmatchable))?;
        let changed = grant.change_access_rules(add, remove).await;
        let metadata_version = changed.map_err(status)?;
        Ok(Response::new(v1::ChangeAccessRulesResponse { metadata_version }))
    }

    async fn list_access_rules(
        &self,
        request: Request<v1::ListAccessRulesRequest>,
    ) -> Result<Response<v1::ListAccessRulesResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "ListAccessRules").map_err(status)?;
        let rules = grant.access().rules.iter().map(write_rule).collect();
        Ok(Response::new(v1::ListAccessRulesResponse { rules }))
    }

    async fn set_quota(
        &self,
        request: Request<v1::SetQuotaRequest>,
    ) -> Result<Response<v1::SetQuotaResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "SetQuota").map_err(status)?;
        let (entity, change) = read_quota(request.into_inner().quota).map_err(status)?;
        let sets_limit = [change.produce, change.consume].into_iter().flatten().any(|limit| limit > 0);
        refuse_if(entity.why_unmatchable().filter(|_| sets_limit))?;
        let changed = grant.change_quota(entity, change, false).await;
        Ok(Response::new(v1::SetQuotaResponse { metadata_version: changed.map_err(status)? }))
    }

    async fn list_quotas(
        &self,
        request: Request<v1::ListQuotasRequest>,
    ) -> Result<Response<v1::ListQuotasResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "ListQuotas").map_err(status)?;
        let quotas = grant.access().quotas.iter().map(write_quota).collect();
        Ok(Response::new(v1::ListQuotasResponse { quotas }))
    }

    async fn revoke_certificates(
        &self,
        request: Request<v1::RevokeCertificatesRequest>,
    ) -> Result<Response<v1::RevokeCertificatesResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "RevokeCertificates").map_err(status)?;
        let (user, now) = (request.into_inner().user, self.gateway.clock().now());
        let own = session.rights().own_certificate(&user);
        let issued_before = revoked_before(&user, own, now).map_err(status)?;
        let revoked = grant.revoke_certificates(&user, issued_before).await;
        let metadata_version = revoked.map_err(status)?;
        Ok(Response::new(v1::RevokeCertificatesResponse {
            metadata_version,
            issued_before_ms: issued_before.0,
        }))
    }

    async fn create_console_link(
        &self,
        request: Request<v1::CreateConsoleLinkRequest>,
    ) -> Result<Response<v1::CreateConsoleLinkResponse>, Status> {
        let rights = self.session(&request).rights().clone();
        rights.log_change(&"create a link that logs in to the console");
        let Some(mut url) = self.console_url.as_deref().map(str::to_owned) else {
            let message = "the console is off on this node: start it with the setting http.api = true";
            return Err(status(BrokerError::invalid_request(message)));
        };
        if rights.user().is_some() {
            // Browsers keep the fragment to themselves, so the secret is in no log.
            url += &format!("#/login/{}", self.gateway.browser_logins().issue(rights, Carrier::Link));
        }
        Ok(Response::new(v1::CreateConsoleLinkResponse { url }))
    }
}

/// Returns the cutoff for a revocation. All certificates issued to the user before the cutoff are revoked.
///
/// `own` is the issue time of the caller's certificate, if it belongs to the same user. This certificate stays valid,
/// so it must be new. An older one might be the certificate that was lost.
fn revoked_before(user: &str, own: Option<TimestampMs>, now: TimestampMs) -> Result<TimestampMs, BrokerError> {
    match own {
        Some(issued_at) if issued_at.0 < now.0.saturating_sub(NEW_CERTIFICATE_MS) => {
            let how = match user {
                ADMIN => "write a new one with `highwater cluster prepare --admin`",
                _ => "get a new one",
            };
            Err(BrokerError::invalid_request(format!(
                "nothing was revoked: you use a certificate of {user} yourself, issued at {}, and it may be a copy of the \
                 lost one. First {how}, then repeat this with it",
                issued_at.date()
            )))
        }
        own => Ok(own.unwrap_or(now)),
    }
}

fn refuse_if(reason: Option<String>) -> Result<(), Status> {
    reason.map_or(Ok(()), |reason| Err(status(BrokerError::invalid_request(reason))))
}

fn read_rule(rule: v1::AccessRule) -> Result<AccessRule, BrokerError> {
    use v1::{AccessOperation as Wire, ResourceKind as Kind};
    let invalid = |message: &str| BrokerError::invalid_request(message);
    let operation = match rule.operation() {
        Wire::Unspecified => return Err(invalid("an access rule has no operation")),
        Wire::All => Operation::All,
        Wire::Read => Operation::Read,
        Wire::Write => Operation::Write,
        Wire::Create => Operation::Create,
        Wire::Delete => Operation::Delete,
        Wire::Alter => Operation::Alter,
        Wire::Describe => Operation::Describe,
        Wire::ClusterAction => Operation::ClusterAction,
        Wire::DescribeConfigs => Operation::DescribeConfigs,
        Wire::AlterConfigs => Operation::AlterConfigs,
        Wire::IdempotentWrite => Operation::IdempotentWrite,
    };
    let kind = match rule.resource() {
        Kind::Unspecified => return Err(invalid("an access rule has no resource")),
        Kind::Topic => ResourceKind::Topic,
        Kind::Group => ResourceKind::Group,
        Kind::Cluster => ResourceKind::Cluster,
        Kind::TransactionalId => ResourceKind::TransactionalId,
        Kind::Subject => ResourceKind::Subject,
    };
    let host =
        Some(rule.host).filter(|host| !host.is_empty()).map(|host| host.parse::<AddressRange>()).transpose();
    Ok(AccessRule {
        user: if rule.user == ALL { RuleUser::Everyone } else { RuleUser::Named(rule.user) },
        host: host.map_err(|error| invalid(&error.to_string()))?,
        operation,
        permission: if rule.deny { Permission::Deny } else { Permission::Allow },
        kind,
        pattern: match (kind, rule.prefix) {
            (ResourceKind::Cluster, _) => Pattern::Any,
            (_, false) if rule.name == ALL => Pattern::Any,
            (_, false) => Pattern::Literal(rule.name),
            (_, true) => Pattern::Prefix(rule.name),
        },
    })
}

fn write_rule(rule: &AccessRule) -> v1::AccessRule {
    use v1::{AccessOperation as Wire, ResourceKind as Kind};
    let operation = match rule.operation {
        Operation::All => Wire::All,
        Operation::Read => Wire::Read,
        Operation::Write => Wire::Write,
        Operation::Create => Wire::Create,
        Operation::Delete => Wire::Delete,
        Operation::Alter => Wire::Alter,
        Operation::Describe => Wire::Describe,
        Operation::ClusterAction => Wire::ClusterAction,
        Operation::DescribeConfigs => Wire::DescribeConfigs,
        Operation::AlterConfigs => Wire::AlterConfigs,
        Operation::IdempotentWrite => Wire::IdempotentWrite,
    };
    let resource = match rule.kind {
        ResourceKind::Topic => Kind::Topic,
        ResourceKind::Group => Kind::Group,
        ResourceKind::Cluster => Kind::Cluster,
        ResourceKind::TransactionalId => Kind::TransactionalId,
        ResourceKind::Subject => Kind::Subject,
    };
    let (name, prefix) = match &rule.pattern {
        Pattern::Any => (ALL.to_owned(), false),
        Pattern::Literal(name) => (name.clone(), false),
        Pattern::Prefix(name) => (name.clone(), true),
    };
    v1::AccessRule {
        user: match &rule.user {
            RuleUser::Everyone => ALL.to_owned(),
            RuleUser::Named(user) => user.clone(),
        },
        host: rule.host.map(|host| host.to_string()).unwrap_or_default(),
        operation: operation.into(),
        deny: rule.permission == Permission::Deny,
        resource: resource.into(),
        name,
        prefix,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_of_ones_own_that_may_be_the_lost_one_is_refused() {
        let now = TimestampMs(1_766_000_000_000);
        assert_eq!(revoked_before("clerk", None, now), Ok(now));
        let new = TimestampMs(now.0 - 1000);
        assert_eq!(revoked_before("admin", Some(new), now), Ok(new), "the new certificate stays valid");
        let old = TimestampMs(now.0 - 2 * NEW_CERTIFICATE_MS);
        let refused = revoked_before("admin", Some(old), now).expect_err("it may be the lost one").to_string();
        assert!(refused.contains("prepare --admin") && refused.contains("2025-12-17T17:33:20Z"), "{refused}");
    }
}
