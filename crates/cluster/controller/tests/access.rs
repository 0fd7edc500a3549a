//! Tests the metadata commands and snapshots for users, access rules, quotas and revoked certificates.

use highwater_access::{
    AccessRule, Mechanism, Operation, Pattern, Permission, Quota, QuotaEntity, QuotaKind, Resource,
    ResourceKind, RuleUser, ScramCredential,
};
use highwater_controller::{FeatureLevel, MetadataCommand, MetadataError, MetadataState, plan_cluster_restore};
use highwater_types::limits::CERTIFICATE_LIFETIME_MS_MAX;
use highwater_types::{ClusterId, PointNumber, RestorePointId, TimestampMs};

use crate::support::*;

fn credentials(password: &str) -> Vec<ScramCredential> {
    Mechanism::ALL.map(|mechanism| ScramCredential::new(mechanism, password, [1; 16])).to_vec()
}

fn rule(user: &str, pattern: Pattern) -> AccessRule {
    AccessRule {
        user: RuleUser::Named(user.to_owned()),
        host: "10.0.0.1".parse().ok(),
        operation: Operation::Read,
        permission: Permission::Allow,
        kind: ResourceKind::Topic,
        pattern,
    }
}

fn set_user(name: &str, credentials: Vec<ScramCredential>) -> MetadataCommand {
    MetadataCommand::SetUser { name: name.to_owned(), credentials }
}

#[test]
fn users_and_rules_survive_commands_and_snapshots() {
    let mut state = cluster();
    let rules = vec![
        rule("ada", Pattern::Any),
        rule("ada", Pattern::Prefix("a".into())),
        AccessRule { user: RuleUser::Everyone, host: None, ..rule("", Pattern::Literal("b".into())) },
    ];
    let add = MetadataCommand::ChangeAccessRules { add: rules.clone(), remove: Vec::new() };
    for command in [set_user("ada", credentials("secret")), add.clone()] {
        assert_eq!(MetadataCommand::decode(&command.encode()).unwrap(), command);
        accept(&mut state, &command);
    }
    let version = state.image().version();
    accept(&mut state, &add);
    assert_eq!(state.image().version(), version, "a repeated command changes nothing");
    let restored = MetadataState::restore(&state.snapshot()).unwrap();
    assert_eq!(restored, state);
    let access = restored.image().access();
    assert!(access.users.get("ada").unwrap()[0].matches("secret"));
    assert!(access.rules.allows("ada", Some([10, 0, 0, 1].into()), Operation::Read, Resource::topic("x")));

    accept(&mut state, &MetadataCommand::ChangeAccessRules { add: Vec::new(), remove: rules });
    accept(&mut state, &set_user("ada", Vec::new()));
    assert!(state.image().access().users.is_empty() && state.image().access().rules.iter().next().is_none());
}

#[test]
fn names_that_cannot_be_stored_are_refused() {
    let mut state = cluster();
    for name in ["", "a\nb", &"x".repeat(256)] {
        let refused = state.apply(&set_user(name, credentials("p"))).result.unwrap_err();
        assert!(matches!(refused, MetadataError::InvalidAccessName { .. }), "{refused}");
    }
    let twice = [credentials("a"), credentials("b")].concat();
    assert!(matches!(state.apply(&set_user("ada", twice)).result, Err(MetadataError::InvalidAccess { .. })));
}

#[test]
fn users_need_their_feature_level() {
    let command = set_user("ada", credentials("p"));
    assert_eq!(command.feature_level(), FeatureLevel::ACCESS_CONTROL);
}

fn change_quota(kind: QuotaKind, name: Option<&str>, change: (Option<u64>, Option<u64>)) -> MetadataCommand {
    let entity = QuotaEntity { kind, name: name.map(str::to_owned) };
    MetadataCommand::ChangeQuota { entity, change: Quota { produce: change.0, consume: change.1 } }
}

#[test]
fn a_quota_changes_limit_by_limit_and_goes_with_the_last_one() {
    use QuotaKind::{ClientId, User};
    let mut state = cluster();
    for command in [
        change_quota(User, Some("ada"), (Some(10), None)),
        change_quota(User, Some("ada"), (None, Some(20))),
        change_quota(User, None, (Some(30), None)),
        change_quota(ClientId, Some("ada"), (None, Some(40))),
    ] {
        assert_eq!(MetadataCommand::decode(&command.encode()).unwrap(), command);
        accept(&mut state, &command);
    }
    let restored = MetadataState::restore(&state.snapshot()).unwrap();
    assert_eq!(restored, state);
    let quotas = &restored.image().access().quotas;
    let ada = QuotaEntity { kind: User, name: Some("ada".to_owned()) };
    assert_eq!((quotas.len(), quotas.get(&ada)), (3, Some(&Quota { produce: Some(10), consume: Some(20) })));

    accept(&mut state, &change_quota(User, Some("ada"), (Some(0), None)));
    assert_eq!(state.image().access().quotas.get(&ada), Some(&Quota { produce: None, consume: Some(20) }));
    accept(&mut state, &change_quota(User, Some("ada"), (None, Some(0))));
    assert!(!state.image().access().quotas.contains_key(&ada));
    let refused = state.apply(&change_quota(User, Some(""), (Some(1), None))).result.unwrap_err();
    assert!(matches!(refused, MetadataError::InvalidAccessName { .. }), "{refused}");
}

#[test]
fn a_revocation_is_never_taken_back_and_forgotten_when_the_certificates_have_expired() {
    let revoke = |user: &str, issued_before, at| MetadataCommand::RevokeCertificates {
        user: user.to_owned(),
        issued_before: TimestampMs(issued_before),
        at: TimestampMs(at),
    };
    let mut state = cluster();
    for command in [revoke("ada", 20, 21), revoke("ada", 10, 22), revoke("bob", 30, 31)] {
        assert_eq!(MetadataCommand::decode(&command.encode()).unwrap(), command);
        accept(&mut state, &command);
    }
    let restored = MetadataState::restore(&state.snapshot()).unwrap();
    assert_eq!(restored, state);
    let revoked = |name: &str, before| (name.to_owned(), TimestampMs(before));
    assert_eq!(
        restored.image().access().revocations,
        [revoked("ada", 20), revoked("bob", 30)].into_iter().collect()
    );
    let later = 25 + CERTIFICATE_LIFETIME_MS_MAX;
    accept(&mut state, &revoke("eve", later, later));
    assert_eq!(
        state.image().access().revocations,
        [revoked("bob", 30), revoked("eve", later)].into_iter().collect()
    );
}

#[test]
fn a_change_copies_neither_all_users_nor_all_rules() {
    let (mut state, credentials) = (cluster(), credentials("secret"));
    let mut add = |number: usize| {
        let name = format!("user-{number:04}");
        accept(&mut state, &set_user(&name, credentials.clone()));
        let add = vec![rule(&name, Pattern::Any)];
        accept(&mut state, &MetadataCommand::ChangeAccessRules { add, remove: Vec::new() });
        state.image().clone()
    };
    let before = (0..1000).map(&mut add).reduce(|_, later| later).unwrap();
    let after = add(1000);
    let (before, after) = (before.access(), after.access());
    let users = before.users.values().zip(after.users.values()).filter(|(old, new)| !std::ptr::eq(*old, *new));
    let rules = before.rules.iter().zip(after.rules.iter()).filter(|(old, new)| !std::ptr::eq(*old, *new));
    assert!(users.count() + rules.count() < 200);
    assert_eq!((after.users.len(), after.rules.count()), (1001, 1001));
}

#[test]
fn only_a_cluster_that_was_upgraded_or_restored_from_a_release_keeps_its_mapping_of_subjects() {
    let (cluster, at) = (ClusterId(uuid::Uuid::from_u128(1)), TimestampMs(1));
    let [mut released, new] = [FeatureLevel::VIRTUAL_HOSTS, FeatureLevel::IDENTITIES].map(|feature_level| {
        let mut state = MetadataState::default();
        state.apply(&MetadataCommand::ClusterBorn { cluster, feature_level, at }).result.expect("born");
        state
    });
    let point = RestorePointId { cluster, number: PointNumber::FIRST, at, nonce: 0, is_restorable: true };
    for (source, mapping) in [(&released, "LEGACY"), (&new, "COMMON_NAME")] {
        let restored = plan_cluster_restore(new.image(), source.image(), point, at, 0).expect("it is empty");
        assert_eq!([source.image().subject_mapping(), restored.subject_mapping()], [mapping; 2]);
    }
    released
        .apply(&MetadataCommand::RaiseFeatureLevel { level: FeatureLevel::IDENTITIES })
        .result
        .expect("raised");
    assert_eq!(released.image().subject_mapping(), "LEGACY");
}
