//! Tests that RabbitMQ's accounts are stored, and never get the rights of the cluster's own users.

use highwater_access::Authority::{Administrator, Cluster};
use highwater_access::{
    AccessRule, AccountChange, AccountEdit, AccountError, AccountLimits, AccountPassword, Authority,
    HashAlgorithm, Mechanism, Operation, PasswordChange, PasswordHash, Pattern, Permission, Permissions,
    ResourceKind, RuleUser, ScramCredential, TopicPermissions,
};
use highwater_controller::{FeatureLevel, MetadataCommand, MetadataError, MetadataState, plan_cluster_restore};
use highwater_routing::HostName;
use highwater_types::{PointNumber, RestorePointId};

use crate::support::*;

fn change(user: &str, edit: AccountEdit, by: Authority) -> MetadataCommand {
    MetadataCommand::ChangeAccounts { changes: vec![AccountChange { user: user.to_owned(), edit }], by }
}

fn scram() -> Vec<ScramCredential> {
    vec![ScramCredential::from_salted(Mechanism::Sha256, vec![1], 4096.try_into().unwrap(), &[2])]
}

fn put(password: &str) -> AccountEdit {
    let hash = PasswordHash::new(HashAlgorithm::Md5, password, *b"salt");
    AccountEdit::Put {
        password: PasswordChange::Set(AccountPassword { hash, scram: scram() }),
        is_named_admin: false,
        tags: vec!["own".into()],
    }
}

fn permit(host: &str) -> AccountEdit {
    AccountEdit::SetPermissions { host: host.into(), permissions: Permissions::new("", "^a", ".*").ok() }
}

fn add_rule(user: &str) -> MetadataCommand {
    let rule = AccessRule {
        user: RuleUser::Named(user.to_owned()),
        host: None,
        operation: Operation::Read,
        permission: Permission::Allow,
        kind: ResourceKind::Topic,
        pattern: Pattern::Any,
    };
    MetadataCommand::ChangeAccessRules { add: vec![rule], remove: Vec::new() }
}

fn cluster_after(commands: &[MetadataCommand]) -> MetadataState {
    let mut state = cluster();
    for command in commands {
        accept(&mut state, command);
    }
    state
}

#[test]
fn every_change_survives_its_encoding_a_repetition_and_a_snapshot() {
    let (mut state, host) = (cluster(), HostName::default());
    let topics = |permissions| AccountEdit::SetTopicPermissions {
        host: host.clone(),
        exchange: "logs".into(),
        permissions,
    };
    for edit in [
        put("secret"),
        permit("/"),
        topics(TopicPermissions::new("ada", &host, "^{username}", "").ok()),
        AccountEdit::SetLimits(AccountLimits { connections_max: Some(0), channels_max: None }),
        AccountEdit::Put { password: PasswordChange::Keep, tags: Vec::new(), is_named_admin: true },
        AccountEdit::Put { password: PasswordChange::Remove, tags: Vec::new(), is_named_admin: false },
        topics(None),
        AccountEdit::SetPermissions { host: host.clone(), permissions: None },
        AccountEdit::Delete,
    ] {
        let level = match edit {
            AccountEdit::Put { is_named_admin: true, .. } => FeatureLevel::RABBITMQ_PARITY,
            _ => FeatureLevel::VIRTUAL_HOSTS,
        };
        let (command, before) = (change("ada", edit, Administrator), state.image().version());
        assert_eq!(command.feature_level(), level);
        assert_eq!(MetadataCommand::decode(&command.encode()).unwrap(), command);
        accept(&mut state, &command);
        assert!(state.image().version() > before, "{command:?} has an effect");
        repeat(&mut state, &command);
        assert_eq!(MetadataState::restore(&state.snapshot()).unwrap(), state);
    }
}

#[test]
fn permissions_need_their_user_and_their_host() {
    let mut state = cluster_after(&[change("ada", put("secret"), Cluster)]);
    let mut refusal = |user, host| refuse(&mut state, &change(user, permit(host), Cluster));
    assert!(matches!(refusal("bob", "/"), MetadataError::Account(AccountError::UnknownUser { .. })));
    assert!(matches!(refusal("ada", "shop"), MetadataError::Account(AccountError::UnknownHost { .. })));
}

#[test]
fn no_new_account_takes_over_a_name_with_rules_a_password_or_certificates() {
    let mut state = cluster_after(&[
        add_rule("ruled"),
        MetadataCommand::SetUser { name: "native".into(), credentials: scram() },
        MetadataCommand::RevokeCertificates { user: "certified".into(), issued_before: NOW, at: NOW },
    ]);
    for user in ["ruled", "native", "certified", "admin", "ANONYMOUS"] {
        for by in [Administrator, Cluster] {
            assert!(matches!(refuse(&mut state, &change(user, put("mine"), by)), MetadataError::Account(_)));
        }
    }
    let without_password =
        AccountEdit::Put { password: PasswordChange::Remove, tags: Vec::new(), is_named_admin: false };
    accept(&mut state, &change("ruled", without_password, Cluster));
    refuse(&mut state, &change("ruled", put("mine"), Cluster));
}

#[test]
fn an_account_that_gets_a_rule_leaves_the_reach_of_administrators() {
    let mut state = cluster_after(&[change("ada", put("secret"), Administrator), add_rule("ada")]);
    repeat(&mut state, &change("ada", put("secret"), Administrator));
    assert_eq!(state.image().access().shown_password("ada", Administrator), None);
    for edit in [put("mine"), permit("/"), AccountEdit::Delete] {
        let refusal = refuse(&mut state, &change("ada", edit.clone(), Administrator));
        assert!(matches!(refusal, MetadataError::Account(AccountError::Protected { .. })));
        accept(&mut state, &change("ada", edit, Cluster));
    }
}

#[test]
fn a_restore_joins_no_password_with_the_rules_of_the_other_side() {
    let account = |user, password| change(user, put(password), Cluster);
    let ruled = cluster_after(&[add_rule("ada"), account("bob", "old"), add_rule("bob")]);
    let imported = cluster_after(&["ada", "bob", "eve"].map(|user| account(user, "new")));
    for (current, saved) in [(&ruled, &imported), (&imported, &ruled)] {
        let point = RestorePointId {
            cluster: cluster_id(),
            number: PointNumber(1),
            at: NOW,
            nonce: 0,
            is_restorable: true,
        };
        let planned = plan_cluster_restore(current.image(), saved.image(), point, NOW, 0).unwrap();
        let password = |user| planned.access().shown_password(user, Cluster);
        assert_eq!(password("ada"), None);
        assert!(password("bob").unwrap().matches("old") && password("eve").unwrap().matches("new"));
    }
}
