//! Which right each action needs, in every protocol. The rights are those of Kafka. Queues and exchanges count as topics.

use std::fmt;

use highwater_access::{HostRight, Operation, Resource, ResourceKind};
use highwater_broker::BrokerError;
use highwater_types::ErrorCode;
use highwater_types::limits::NAME_KEPT_BYTES_MAX;

use super::Rights;

/// Something that a client asks for.
pub trait Action: Copy {
    /// The operation that a rule must allow.
    const OPERATION: Operation;
    /// The kind of resource for which it must allow it.
    const KIND: ResourceKind;
    /// The permission that allows it on a queue or an exchange instead. `None` if access to the host is enough.
    const PERMISSION: Option<HostRight>;
    /// What the audit log calls the action, if the name of its operation would mislead.
    const LOGGED_AS: Option<&'static str>;
}

macro_rules! logged_as {
    (DeleteRecords) => {
        Some("delete records of")
    };
    (DeleteOffsets) => {
        Some("delete offsets of")
    };
    ($other:ident) => {
        None
    };
}

macro_rules! permission {
    (DescribeTopic) => {
        None
    };
    (DescribeTopicSettings) => {
        None
    };
    (Produce) => {
        Some(HostRight::Write)
    };
    (Consume) => {
        Some(HostRight::Read)
    };
    (DeleteRecords) => {
        Some(HostRight::Read)
    };
    ($other:ident) => {
        Some(HostRight::Configure)
    };
}

macro_rules! actions {
    ($($action:ident: $operation:ident on $kind:ident,)*) => {
        /// The actions, as in `session.grant(to::DeleteTopic, name)`.
        pub mod to {
            $(
                #[doc = concat!("Needs `", stringify!($operation), "` on the `", stringify!($kind), "`.")]
                #[derive(Debug, Clone, Copy, Default)]
                pub struct $action;
            )*
        }
        const ACTIONS: &[(&str, Operation, ResourceKind)] =
            &[$((stringify!($action), Operation::$operation, ResourceKind::$kind)),*];

        $(impl Action for to::$action {
            const OPERATION: Operation = Operation::$operation;
            const KIND: ResourceKind = ResourceKind::$kind;
            const PERMISSION: Option<HostRight> = permission!($action);
            const LOGGED_AS: Option<&'static str> = logged_as!($action);
        })*
    };
}

actions! {
    Produce: Write on Topic,
    Consume: Read on Topic,
    CreateTopic: Create on Topic,
    DescribeTopic: Describe on Topic,
    DescribeProducers: Read on Topic,
    DescribeTopicSettings: DescribeConfigs on Topic,
    AlterTopicSettings: AlterConfigs on Topic,
    AddPartitions: Alter on Topic,
    DeleteRecords: Delete on Topic,
    DeleteTopic: Delete on Topic,

    JoinGroup: Read on Group,
    SetOffsets: Read on Group,
    DeleteOffsets: Delete on Group,
    DescribeGroup: Describe on Group,
    DescribeGroupSettings: DescribeConfigs on Group,
    AlterGroupSettings: AlterConfigs on Group,
    DeleteGroup: Delete on Group,

    Transact: Write on TransactionalId,
    DescribeTransaction: Describe on TransactionalId,

    ReadSchemas: Describe on Subject,
    RegisterSchema: Write on Subject,
    DeleteSchemas: Delete on Subject,
    AlterSchemaSettings: AlterConfigs on Subject,

    DescribeCluster: Describe on Cluster,
    AlterCluster: Alter on Cluster,
    DescribeClusterSettings: DescribeConfigs on Cluster,
    AlterClusterSettings: AlterConfigs on Cluster,
}

impl Rights {
    /// Returns whether an action is allowed. Logs nothing.
    pub fn may<A: Action>(&self, _: A, name: &str) -> bool {
        self.permits(A::OPERATION, resource(A::KIND, name))
    }

    /// Names the actions that are allowed on a topic, a group, a transactional id, a subject and the cluster. Without a
    /// name, any rule for that kind of resource counts. Logs nothing.
    pub fn allowed_actions(
        &self,
        topic: &str,
        group: &str,
        transactional_id: &str,
        subject: Option<&str>,
    ) -> Vec<&'static str> {
        let allowed = ACTIONS.iter().filter(|&&(_, operation, kind)| {
            let name = match kind {
                ResourceKind::Topic => topic,
                ResourceKind::Group => group,
                ResourceKind::Cluster => return self.permits(operation, Resource::CLUSTER),
                ResourceKind::TransactionalId => transactional_id,
                ResourceKind::Subject => match subject {
                    Some(subject) => subject,
                    None => return false,
                },
            };
            let resource = Resource { kind, name };
            self.permits(operation, resource) || (name.is_empty() && self.allows_any(operation, resource))
        });
        allowed.map(|(action, ..)| *action).collect()
    }

    /// Checks that an action is allowed. Writes a denial or an administrative change to the audit log. `name` is that of
    /// the topic or group. For the cluster, it is the name under which the change is logged.
    ///
    /// # Errors
    /// Returns `ACCESS_DENIED` with the operation and the resource, or the error of [`Rights::check_login`].
    pub fn require<A: Action>(&self, action: A, name: &str) -> Result<(), BrokerError> {
        self.check(action, name)?;
        match A::KIND {
            _ if !A::OPERATION.is_administrative() => {}
            ResourceKind::Cluster => self.log_change(&name),
            kind => {
                let verb = A::LOGGED_AS.unwrap_or(A::OPERATION.name());
                self.log_change(&format_args!("{verb} {}", Resource { kind, name }));
            }
        }
        Ok(())
    }

    /// Like [`Rights::require`], but the error contains `shown` instead of the name, which could show the client that
    /// something exists. The audit log contains the name.
    pub fn require_hidden<A: Action>(
        &self,
        action: A,
        name: &str,
        shown: &dyn fmt::Display,
    ) -> Result<(), BrokerError> {
        self.require(action, name).map_err(|error| match error.code {
            ErrorCode::AccessDenied => self.denial(A::KIND, &format_args!("{} {shown}", A::OPERATION)),
            _ => error,
        })
    }

    /// Checks that an action is allowed on all topics, without an exception.
    pub fn require_on_all_topics<A: Action>(&self, _: A) -> Result<(), BrokerError> {
        if self.allows_all_topics(A::OPERATION) {
            return Ok(());
        }
        Err(self.denied(ResourceKind::Topic, &format_args!("{} all topics", A::OPERATION)))
    }

    /// Checks that the client may write to at least one topic. No other client needs a producer id.
    pub(crate) fn require_any_write(&self) -> Result<(), BrokerError> {
        let may_write = self.allows_any(Operation::Write, Resource::topic(""))
            || self.allows(Operation::IdempotentWrite, Resource::CLUSTER);
        match may_write {
            true => Ok(()),
            false => Err(self.denied(ResourceKind::Cluster, &"write to any topic")),
        }
    }

    /// Returns whether the client sees this topic in a list. Does not log a denial, because the client did not ask for
    /// the topic by name.
    pub fn lists_topic(&self, name: &str) -> bool {
        self.may(to::DescribeTopic, name)
    }

    /// Returns whether the client sees this group in a list. Clients that may describe the cluster see all groups.
    pub fn lists_group(&self, name: &str) -> bool {
        self.may(to::DescribeGroup, name) || self.has_cluster_right(Operation::Describe)
    }

    /// `Create` on the cluster replaces `Create` on each topic.
    fn permits(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.allows(operation, resource)
            || (operation == Operation::Create && self.has_cluster_right(operation))
    }

    /// Like [`Rights::require`], but logs only a denial.
    pub(crate) fn check<A: Action>(&self, _: A, name: &str) -> Result<(), BrokerError> {
        let (operation, kind) = (A::OPERATION, A::KIND);
        let resource = resource(kind, name);
        if !self.permits(operation, resource) {
            let resource = Resource {
                name: &resource.name[..resource.name.floor_char_boundary(NAME_KEPT_BYTES_MAX)],
                kind,
            };
            return Err(match operation {
                // Most other rights include `Describe`, and the user probably needs one of those.
                Operation::Describe => self.denied(kind, &format_args!("describe or use {resource}")),
                _ => self.denied(kind, &format_args!("{operation} {resource}")),
            });
        }
        Ok(())
    }
}

fn resource(kind: ResourceKind, name: &str) -> Resource<'_> {
    if kind == ResourceKind::Cluster { Resource::CLUSTER } else { Resource { kind, name } }
}
