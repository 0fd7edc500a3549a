//! Users, access rules, quotas and revoked certificates.

use crate::Carrier;
use crate::convert::access::{read_quota, read_rule, write_quota, write_rule};
use highwater_access::{ADMIN, AccessRule, why_login_is_unmatchable};
use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_types::TimestampMs;

use super::{AdminCall, AnyUser, Call, Reply};
use crate::to;

/// Maximum age of a certificate with which users can revoke their own certificates. An older one might be the
/// certificate that was lost.
const NEW_CERTIFICATE_MS: i64 = 60 * 60 * 1000;

impl AdminCall for v1::SetUserRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let v1::SetUserRequest { name, password } = self;
        // A user that exists may still get a new password.
        refuse_if(why_login_is_unmatchable(&name).filter(|_| !call.access().users.contains_key(&name)))?;
        let metadata_version = call.set_password(&name, password).await?;
        Ok(v1::SetUserResponse { metadata_version })
    }
}

impl AdminCall for v1::CheckPasswordRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let v1::CheckPasswordRequest { name, password } = self;
        let is_current = call.has_password(&name, password).await?;
        Ok(v1::CheckPasswordResponse { is_current })
    }
}

impl AdminCall for v1::DeleteUserRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let v1::DeleteUserRequest { name, with_rights } = self;
        // The password goes first, and one grant covers all steps, because the client may be deleting its own user.
        let metadata_version = call.set_user(&name, Vec::new()).await?;
        if !with_rights {
            return Ok(v1::DeleteUserResponse { metadata_version, kept_deny_rules: None });
        }
        let (metadata_version, kept) = call.remove_rights(&name).await?;
        Ok(v1::DeleteUserResponse { metadata_version, kept_deny_rules: kept.try_into().ok() })
    }
}

impl AdminCall for v1::ListUsersRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let records = call.access();
        let mut names: Vec<String> = records.users.keys().chain(records.accounts.keys()).cloned().collect();
        names.sort_unstable();
        names.dedup();
        Ok(v1::ListUsersResponse { names, authorities: call.service.access().authorities() })
    }
}

impl AdminCall for v1::ChangeAccessRulesRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let v1::ChangeAccessRulesRequest { add, remove } = self;
        let read = |rules: Vec<v1::AccessRule>| rules.into_iter().map(read_rule).collect::<Result<Vec<_>, _>>();
        let (add, remove) = (read(add)?, read(remove)?);
        refuse_if(add.iter().find_map(AccessRule::why_unmatchable))?;
        let changed = call.change_access_rules(add, remove).await;
        let metadata_version = changed?;
        Ok(v1::ChangeAccessRulesResponse { metadata_version })
    }
}

impl AdminCall for v1::ListAccessRulesRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let rules = call.access().rules.iter().map(write_rule).collect();
        Ok(v1::ListAccessRulesResponse { rules })
    }
}

impl AdminCall for v1::SetQuotaRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let (entity, change) = read_quota(self.quota)?;
        let sets_limit = [change.produce, change.consume].into_iter().flatten().any(|limit| limit > 0);
        refuse_if(entity.why_unmatchable().filter(|_| sets_limit))?;
        let changed = call.change_quota(entity, change, false).await;
        Ok(v1::SetQuotaResponse { metadata_version: changed? })
    }
}

impl AdminCall for v1::ListQuotasRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let quotas = call.access().quotas.iter().map(write_quota).collect();
        Ok(v1::ListQuotasResponse { quotas })
    }
}

impl AdminCall for v1::RevokeCertificatesRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let (user, now) = (self.user, call.service.clock().now());
        let own = call.session.rights().own_certificate(&user);
        let issued_before = revoked_before(&user, own, now)?;
        let revoked = call.revoke_certificates(&user, issued_before).await;
        let metadata_version = revoked?;
        Ok(v1::RevokeCertificatesResponse { metadata_version, issued_before_ms: issued_before.0 })
    }
}

impl AdminCall for v1::CreateConsoleLinkRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let rights = call.session.rights().clone();
        rights.log_change(&"create a link that logs in to the console");
        let Some(mut url) = call.context.console_url.as_deref().map(str::to_owned) else {
            let message = "the console is off on this node: start it with the setting http.api = true";
            return Err(BrokerError::invalid_request(message));
        };
        if rights.user().is_some() {
            // Browsers keep the fragment to themselves, so the secret is in no log.
            url += &format!("#/login/{}", call.service.browser_logins().issue(rights, Carrier::Link));
        }
        Ok(v1::CreateConsoleLinkResponse { url })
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

fn refuse_if(reason: Option<String>) -> Result<(), BrokerError> {
    reason.map_or(Ok(()), |reason| Err(BrokerError::invalid_request(reason)))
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
