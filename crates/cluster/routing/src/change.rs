//! The changes that can be made to hosts, exchanges, queues, bindings and policies. All changes are idempotent.

use std::sync::Arc;

use highwater_types::TopicId;

use crate::binding::Binding;
use crate::delays::Delays;
use crate::deletion_epoch::DeletionEpoch;
use crate::exchange::ExchangeProperties;
use crate::host::{HostId, HostName, HostSettings};
use crate::policy::Policy;
use crate::queue::{NodeProcess, Queue};

/// A change to the virtual hosts, or within one of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly all changes are of the large variant")]
pub enum HostChange {
    /// Creates a host, or replaces its settings.
    Set {
        /// Name of the host.
        name: HostName,
        /// All its settings.
        settings: HostSettings,
    },
    /// Creates a host, or changes those of its settings in which `before` and `after` differ. Changes of different
    /// settings at the same time therefore all take effect.
    Update {
        /// Name of the host.
        name: HostName,
        /// The settings that the proposer has seen.
        before: HostSettings,
        /// The same, with the change.
        after: HostSettings,
    },
    /// Deletes a host with everything in it, if it exists.
    Delete {
        /// Name of the host.
        name: HostName,
        /// Keeps a repeated request from deleting a new host of the same name.
        id: HostId,
    },
    /// Changes something in a host.
    Routing {
        /// Name of the host. Replaces the host in a new queue.
        host: HostName,
        /// The change.
        change: RoutingChange,
    },
    /// Stores one of RabbitMQ's global parameters, which have no effect.
    SetGlobalParameter {
        /// Name of the parameter.
        name: String,
        /// The value in JSON. `None` deletes the parameter.
        value: Option<String>,
    },
}

/// A step of [`RoutingChange::DeleteIfUnused`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionStep {
    /// The queue seems to be unused.
    Announce,
    /// A client has used it.
    Cancel,
    /// It was still unused after the announcement.
    Delete,
    /// Like `Announce`, but a new message counts as use too.
    AnnounceIfEmpty,
    /// Like `Delete`, also for a queue that neither expires nor is an auto-delete queue.
    DeleteOnRequest,
}

/// A change to exchanges, queues, bindings or policies.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "a change lives only until it is applied, and most declare a queue"
)]
pub enum RoutingChange {
    /// Creates an exchange. Does nothing if an exchange with this name and these properties exists.
    DeclareExchange {
        /// Name of the exchange.
        name: Arc<str>,
        /// Properties of the exchange.
        properties: ExchangeProperties,
    },
    /// Deletes an exchange, if it exists, and all bindings from and to it.
    DeleteExchange {
        /// Name of the exchange.
        name: Arc<str>,
        /// Whether to reject the change if the exchange has bindings.
        if_unused: bool,
    },
    /// Creates a queue. If a queue with this name and these properties exists, only cancels its announced deletion.
    DeclareQueue(Queue),
    /// Changes the settings of a queue. Rejected if the queue has changed since the request was made.
    AlterQueue {
        /// The queue as it was when the request was made, without its policy.
        before: Arc<Queue>,
        /// The result of [`Queue::altered`].
        after: Arc<Queue>,
    },
    /// Deletes a queue and all bindings to it. Does nothing if the queue does not exist or has another topic. A
    /// repeated request therefore does not delete a queue that has since been declared again with a new topic.
    DeleteQueue {
        /// Name of the queue.
        name: Arc<str>,
        /// Topic that stores the queue's messages.
        topic: TopicId,
    },
    /// Takes a step toward the deletion of an unused queue, or back. Does nothing if the queue has another topic or epoch.
    DeleteIfUnused {
        /// Name of the queue.
        name: Arc<str>,
        /// Topic that stores the queue's messages.
        topic: TopicId,
        /// The epoch that the proposer has seen.
        epoch: DeletionEpoch,
        /// The step.
        step: DeletionStep,
    },
    /// Notes a new delayed message or a purge; see [`Delays::merged`]. Both cancel an announced deletion.
    /// Does nothing if the queue has another topic.
    NoteDelays {
        /// Name of the queue.
        name: Arc<str>,
        /// Topic that stores the queue's messages.
        topic: TopicId,
        /// What is new.
        delays: Delays,
    },
    /// Deletes the exclusive queues of a closed connection.
    DeleteExclusiveQueues {
        /// Node that the client was connected to.
        process: NodeProcess,
        /// Number of the connection. `None` means all connections of this process.
        connection: Option<u64>,
    },
    /// Adds a binding, unless it exists.
    Bind(Binding),
    /// Removes a binding, if it exists. An auto-delete exchange is deleted with its last binding.
    Unbind(Binding),
    /// Creates a policy, or replaces the one of the same kind and name. It takes effect immediately.
    SetPolicy(Policy),
    /// Deletes a policy, if it exists. Its queues then have their own settings again.
    DeletePolicy {
        /// Name of the policy.
        name: Arc<str>,
    },
    /// Deletes an operator policy, if it exists.
    DeleteOperatorPolicy {
        /// Name of the policy.
        name: Arc<str>,
    },
}
