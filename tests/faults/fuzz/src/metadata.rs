//! Fuzz targets for `highwater-controller`: metadata commands and snapshots received from other nodes.

use highwater_access::{
    AccessRule, AccountChange, AccountEdit, Authority, HashAlgorithm, Mechanism, Operation, PasswordChange,
    PasswordHash, Pattern, Permission, Permissions, Quota, QuotaEntity, QuotaKind, ResourceKind, RuleUser,
    ScramCredential,
};
use highwater_controller::{HostStep, MetadataCommand, MetadataState};
use highwater_routing::{
    ApplyTo, Argument, Binding, Destination, HostChange, HostSettings, Policy, PolicyKind, Queue,
    QueueProperties, RoutingChange,
};
use highwater_types::{NodeId, TimestampMs, TopicId};

/// Length of a snapshot header: magic number, version and checksum.
const SNAPSHOT_HEADER_LEN: usize = 12;

/// Decodes a command and applies it to an empty state.
pub fn metadata_command(data: &[u8]) {
    if let Ok(command) = MetadataCommand::decode(data) {
        assert_eq!(MetadataCommand::decode(&command.encode()).as_ref(), Ok(&command));
    }
    let mut state = MetadataState::default();
    let before = state.snapshot();
    if state.apply_encoded(data).is_err() {
        assert_eq!(state.snapshot(), before, "a refused command changes nothing");
    }
}

/// Returns commands that change topics, users and queues.
pub fn command_seeds() -> Vec<Vec<u8>> {
    let topic = TopicId(uuid::Uuid::from_bytes([7; 16]));
    let create = MetadataCommand::CreateTopic {
        topic,
        name: "orders".to_owned(),
        placement: vec![vec![NodeId(1)], vec![NodeId(1)]],
        overrides: [("segment.bytes".to_owned(), "65536".to_owned())].into(),
        internal: false,
        is_default_factor: false,
        at: TimestampMs(1_700_000_000_000),
    };
    let delete = MetadataCommand::DeleteTopic { topic, at: TimestampMs(1_700_000_000_001) };
    let credential = ScramCredential::new(Mechanism::Sha512, "password", [1; 16]);
    let user = MetadataCommand::SetUser { name: "billing".to_owned(), credentials: vec![credential] };
    let password = PasswordChange::Set(PasswordHash::new(HashAlgorithm::Md5, "password", [1; 4]).into());
    let edits = [
        AccountEdit::Put { password, tags: vec!["management".to_owned()], is_named_admin: false },
        AccountEdit::SetPermissions { host: "/".into(), permissions: Permissions::new("", "^jobs", ".*").ok() },
    ];
    let changes = edits.map(|edit| AccountChange { user: "clerk".to_owned(), edit }).to_vec();
    let account = MetadataCommand::ChangeAccounts { changes, by: Authority::Cluster };
    let rule = AccessRule {
        user: RuleUser::Named("billing".to_owned()),
        host: "127.0.0.0/8".parse().ok(),
        operation: Operation::Read,
        permission: Permission::Allow,
        kind: ResourceKind::Topic,
        pattern: Pattern::Prefix("orders".to_owned()),
    };
    let rules = MetadataCommand::ChangeAccessRules { add: vec![rule], remove: Vec::new() };
    let quota = MetadataCommand::ChangeQuota {
        entity: QuotaEntity { kind: QuotaKind::User, name: Some("billing".to_owned()) },
        change: Quota { produce: Some(1 << 20), consume: None },
    };
    let queue = Queue {
        host: "/".into(),
        name: "jobs".into(),
        topic: TopicId(uuid::Uuid::from_bytes([8; 16])),
        owns_topic: false,
        properties: QueueProperties::default(),
    };
    let binding = Binding {
        destination: Destination::Queue("jobs".into()),
        exchange: "amq.headers".into(),
        routing_key: "orders.*".into(),
        arguments: [("x-match".to_owned(), Argument::text("any"))].into(),
    };
    let [queue, binding] = [RoutingChange::DeclareQueue(queue), RoutingChange::Bind(binding)].map(|change| {
        MetadataCommand::ChangeRouting { change, replicas: vec![NodeId(1)], at: TimestampMs(1_700_000_000_000) }
    });
    let definition = [("max-age".to_owned(), Argument::text("7D"))].into();
    let policy = Policy::parse(PolicyKind::Regular, "week", r"^(?!amq\.)", ApplyTo::All, 1, definition);
    let changes = [
        HostChange::Set { name: "shop".into(), settings: HostSettings::default() },
        HostChange::Routing { host: "shop".into(), change: RoutingChange::SetPolicy(policy.expect("valid")) },
    ];
    let steps = changes.map(|change| HostStep { change, replicas: Vec::new() }).into();
    let hosts = MetadataCommand::ChangeHosts { steps, at: TimestampMs(1_700_000_000_000) };
    [create, delete, user, account, rules, quota, queue, binding, hosts]
        .iter()
        .map(|command| command.encode().to_vec())
        .collect()
}

/// Restores a state from the input, first as is and then with a valid checksum.
pub fn metadata_snapshot(data: &[u8]) {
    restore(data);
    if let Some((head, body)) = data.split_at_checked(SNAPSHOT_HEADER_LEN) {
        restore(&[&head[..8], &crc32c::crc32c(body).to_le_bytes(), body].concat());
    }
}

fn restore(data: &[u8]) {
    if let Ok(state) = MetadataState::restore(data) {
        let again = MetadataState::restore(&state.snapshot());
        assert_eq!(again.map(|state| state.snapshot()).ok(), Some(state.snapshot()));
    }
}

/// Returns a snapshot of an empty state, and one of a state after several commands.
pub fn snapshot_seeds() -> Vec<Vec<u8>> {
    let mut state = MetadataState::default();
    let empty = state.snapshot().to_vec();
    for command in command_seeds() {
        // Ignore rejected commands, because snapshots must work after them as well.
        let _ = state.apply_encoded(&command);
    }
    vec![empty, state.snapshot().to_vec()]
}
