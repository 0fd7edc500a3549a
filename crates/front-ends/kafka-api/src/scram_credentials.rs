//! `DescribeUserScramCredentials` and `AlterUserScramCredentials`: list users and change their passwords.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use highwater_access::{ITERATIONS_ACCEPTED, Mechanism, ScramCredential};
use highwater_gateway::{Grant, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
    ScramCredentialUpsertion,
};
use highwater_kafka_wire::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use highwater_types::Gather as _;

use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::rejection::{Rejection, outcome};

/// Changes to the credentials of one user: a new credential for each mechanism, or `None` to delete it.
type Changes = Vec<(Mechanism, Option<ScramCredential>)>;

impl Handler {
    pub(crate) fn describe_user_scram_credentials(
        &self,
        call: &Call,
        request: DescribeUserScramCredentialsRequest,
    ) -> DescribeUserScramCredentialsResponse {
        let grant = match call.cluster(to::DescribeCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return DescribeUserScramCredentialsResponse {
                    error_code: denied.code.code(),
                    error_message: Some(denied.message),
                    ..Default::default()
                };
            }
        };
        let records = grant.access();
        let asked: BTreeSet<String> = match request.users.filter(|users| !users.is_empty()) {
            Some(users) => users.into_iter().map(|user| user.name).gather(),
            None => records.users.keys().cloned().gather(),
        };
        let results = asked.into_iter().map(|user| match records.users.get(&user) {
            Some(credentials) => {
                let credential_infos = credentials.iter().map(|credential| CredentialInfo {
                    mechanism: number(credential.mechanism),
                    iterations: wire_index(credential.iterations.get()),
                });
                let credential_infos = credential_infos.collect();
                DescribeUserScramCredentialsResult { user, credential_infos, ..Default::default() }
            }
            None => DescribeUserScramCredentialsResult {
                error_code: Kafka::ResourceNotFound.code(),
                error_message: Some(format!("user {user} has no password")),
                user,
                ..Default::default()
            },
        });
        DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
    }

    pub(crate) async fn alter_user_scram_credentials(
        &self,
        call: &Call,
        request: AlterUserScramCredentialsRequest,
    ) -> AlterUserScramCredentialsResponse {
        let grant = call.cluster(to::AlterCluster);
        let mut users: BTreeMap<String, Result<Changes, Rejection>> = BTreeMap::new();
        let deletions = request.deletions.into_iter().map(|deletion| {
            let change = mechanism(deletion.mechanism).map(|mechanism| (mechanism, None));
            (deletion.name, change)
        });
        let upsertions = request.upsertions.into_iter().map(|upsertion| {
            let change = credential(&upsertion).map(|credential| (credential.mechanism, Some(credential)));
            (upsertion.name, change)
        });
        for (user, change) in deletions.chain(upsertions) {
            let changes = users.entry(user).or_insert_with(|| Ok(Vec::new()));
            match (changes.as_mut(), change) {
                (Ok(changes), Ok(change)) => changes.push(change),
                (Ok(_), Err(rejection)) => *changes = Err(rejection),
                (Err(_), _) => {}
            }
        }
        let mut results = Vec::with_capacity(users.len());
        for (user, changes) in users {
            let changed = match (&grant, changes) {
                (Ok(grant), Ok(changes)) => self.alter_user(grant, &user, changes).await,
                (Err(denied), _) => Err(denied.clone()),
                (_, Err(rejection)) => Err(rejection),
            };
            let (error_code, error_message) = outcome(changed);
            results.push(AlterUserScramCredentialsResult { user, error_code, error_message });
        }
        AlterUserScramCredentialsResponse { results, ..Default::default() }
    }

    async fn alter_user(
        &self,
        grant: &Grant<'_, to::AlterCluster>,
        user: &str,
        changes: Changes,
    ) -> Result<(), Rejection> {
        let mut credentials = grant.access().users.get(user).cloned().unwrap_or_default();
        for (mechanism, new) in changes {
            let before = credentials.len();
            credentials.retain(|credential| credential.mechanism != mechanism);
            if new.is_none() && credentials.len() == before {
                let message = format!("user {user} has no {} password", mechanism.name());
                return Err(Rejection::new(Kafka::ResourceNotFound, message));
            }
            credentials.extend(new);
        }
        Ok(grant.set_user(user, credentials).await.map(drop)?)
    }
}

fn credential(upsertion: &ScramCredentialUpsertion) -> Result<ScramCredential, Rejection> {
    let mechanism = mechanism(upsertion.mechanism)?;
    let iterations =
        u32::try_from(upsertion.iterations).ok().filter(|count| ITERATIONS_ACCEPTED.contains(count));
    let iterations = iterations.and_then(NonZeroU32::new).ok_or_else(|| {
        let message =
            format!("{} to {} iterations are possible", ITERATIONS_ACCEPTED.start(), ITERATIONS_ACCEPTED.end());
        Rejection::new(Kafka::UnacceptableCredential, message)
    })?;
    Ok(ScramCredential::from_salted(mechanism, upsertion.salt.to_vec(), iterations, &upsertion.salted_password))
}

fn mechanism(number: i8) -> Result<Mechanism, Rejection> {
    let found = Mechanism::ALL.into_iter().find(|mechanism| self::number(*mechanism) == number);
    found.ok_or_else(|| Rejection::new(Kafka::UnsupportedSaslMechanism, "there is no such mechanism"))
}

/// Returns Kafka's code for a mechanism.
fn number(mechanism: Mechanism) -> i8 {
    match mechanism {
        Mechanism::Sha256 => 1,
        Mechanism::Sha512 => 2,
    }
}
