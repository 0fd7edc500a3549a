//! The routes that tell how the cluster is, and what the client may do in it.

use std::time::Duration;

use highwater_access::Role;
use highwater_diagnosis::{ClusterStatus, Finding};
use highwater_gateway::grpc_client;
use highwater_proto::v1;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use tokio::time::timeout;

use crate::caller::Caller;
use crate::failure::Failure;

/// Transactions add only notices, so a coordinator that hangs must not hold up the problems.
const TRANSACTIONS_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) async fn health(caller: &Caller, _: v1::GetHealthRequest) -> Result<v1::ClusterHealth, Failure> {
    let status = caller.admin().get_cluster_status(v1::GetClusterStatusRequest::default()).await?.into_inner();
    let mut judged = ClusterStatus::from(status.clone());
    let mut transactions = grpc_client!(TransactionServiceClient, caller.clone());
    let listing = transactions.list_transactions(v1::ListTransactionsRequest::default());
    if let Ok(Ok(listed)) = timeout(TRANSACTIONS_TIMEOUT, listing).await {
        judged.note_transactions(listed.into_inner().transactions);
    }
    let convert = |findings: Vec<Finding>| {
        findings.into_iter().map(|Finding { message, next, .. }| v1::HealthFinding { message, next }).collect()
    };
    Ok(v1::ClusterHealth {
        problems: convert(judged.problems),
        notices: convert(judged.notices),
        status: Some(status),
    })
}

pub(crate) async fn rights(
    caller: &Caller,
    request: v1::GetRightsRequest,
) -> Result<v1::ClientRights, Failure> {
    let v1::GetRightsRequest { topic, group, transactional_id, mut topics, topic_actions, subject } = request;
    let actions_on =
        |topic: &str| caller.rights.allowed_actions(topic, &group, &transactional_id, subject.as_deref());
    topics.retain(|topic| {
        let allowed = actions_on(topic);
        topic_actions.iter().all(|action| allowed.contains(&action.as_str()))
    });
    let mut actions = actions_on(&topic);
    actions.extend(caller.rights.has_role(Role::Administrator).then_some("ManageHosts"));
    actions.extend(caller.rights.has_role(Role::Policymaker).then_some("ManagePolicies"));
    actions.extend(
        caller.rights.account().filter(|account| !account.permissions.is_empty()).map(|_| "UsePermissions"),
    );
    Ok(v1::ClientRights { actions: actions.into_iter().map(str::to_owned).collect(), topics })
}
