//! The rights to queues and exchanges. A client needs an access rule, or a permission of its account.
//!
//! Access rules name the topic of a queue, and treat an exchange like a queue of the same name.
//!
//! Invariants:
//! - A permission covers only the exchanges of its host, and the queues there that own their topic.
//! - A deny rule wins over every permission and tag.

mod messages;
mod of_calls;
mod topology;

use std::borrow::Cow;

use highwater_access::{HostRight, Role};
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_gateway::{Action, to};
use highwater_routing::{topic_names_in_host, topic_names_of_queue};
use highwater_types::TopicId;
use highwater_types::limits::NAME_KEPT_BYTES_MAX;

pub(crate) use self::messages::{remove_forbidden, remove_unnamed_topics};
pub(crate) use self::of_calls::{OnExchange, OnQueue, any_queue_of, queue_of};
use crate::QueueSession;

/// What permissions call the exchange without a name.
const DEFAULT_EXCHANGE_NAME: &str = "amq.default";
const NO_TOPIC: TopicId = TopicId(uuid::Uuid::nil());

/// A queue or an exchange, under the names that permissions and access rules have for it.
struct Target<'a> {
    /// `None` if no permission covers it.
    named: Option<Named<'a>>,
    topic: Cow<'a, str>,
    /// A further name for deny rules; see [`denied_names`].
    alias: Option<Cow<'a, str>>,
}

impl Target<'_> {
    fn denied_names(&self) -> impl Iterator<Item = &str> {
        [&*self.topic].into_iter().chain(self.alias.as_deref())
    }
}

#[derive(Clone, Copy)]
struct Named<'a> {
    kind: &'static str,
    name: &'a str,
}

impl<'a> Named<'a> {
    fn queue(name: &'a str) -> Self {
        Self { kind: "queue", name }
    }

    fn exchange(name: &'a str) -> Self {
        Self { kind: "exchange", name: if name.is_empty() { DEFAULT_EXCHANGE_NAME } else { name } }
    }

    /// In RabbitMQ, sending to a queue by its name needs a right to the default exchange.
    fn for_action<A: Action>(queue: &'a str) -> Self {
        if A::PERMISSION == Some(HostRight::Write) { Self::exchange("") } else { Self::queue(queue) }
    }
}

impl QueueSession {
    /// Checks that the client may perform an action on a queue, whether or not it exists. The error names only the queue,
    /// because the name of its topic can differ.
    pub fn check_queue<A: Action>(&self, action: A, name: &str) -> Result<(), BrokerError> {
        let found = self.queues().known_queue(name);
        self.require(action, &self.queue_target::<A>(name, found.as_ref()), Some(name))
    }

    /// Checks that the client may perform an action on a queue that was found by its name. [`Self::check_queue`] is not
    /// enough: in the meantime, the name may have passed to a queue on another topic.
    pub fn check_found_queue<A: Action>(&self, action: A, found: &QueueOnTopic) -> Result<(), BrokerError> {
        // `check_queue` has already added an entry to the audit log.
        if self.may_queue(action, found) {
            return Ok(());
        }
        self.require(action, &self.queue_target::<A>(&found.queue.name, Some(found)), Some(&found.queue.name))
    }

    /// Checks that the client may perform an action on an exchange, whether or not it exists.
    pub fn check_exchange(&self, action: impl Action, name: &str) -> Result<(), BrokerError> {
        self.require(action, &self.exchange_target(name), None)
    }

    /// Returns whether the client may perform an action on a queue of the session's host. Logs nothing.
    pub fn may_queue<A: Action>(&self, action: A, found: &QueueOnTopic) -> bool {
        self.may(action, &self.queue_target::<A>(&found.queue.name, Some(found)))
    }

    /// Returns whether the client sees this queue in a list. Logs nothing.
    pub fn lists_queue(&self, name: &str) -> bool {
        let found = self.queues().known_queue(name);
        self.may(to::DescribeTopic, &self.queue_target::<to::DescribeTopic>(name, found.as_ref()))
    }

    /// Returns whether the client sees this exchange in a list. Logs nothing.
    pub fn lists_exchange(&self, name: &str) -> bool {
        self.may(to::DescribeTopic, &self.exchange_target(name))
    }

    /// Returns whether a new queue of the client may adopt the topic of the same name.
    pub(crate) fn may_adopt(&self, queue: &str) -> bool {
        self.rights().may(to::CreateTopic, &self.usual_topic(queue))
    }

    fn has_permissions(&self) -> bool {
        self.rights().permissions_in(self.host()).is_some()
    }

    fn may<A: Action>(&self, action: A, target: &Target<'_>) -> bool {
        self.rights().may(action, &target.topic) || self.is_permitted::<A>(target)
    }

    /// Returns whether the client's account allows an action.
    fn is_permitted<A: Action>(&self, target: &Target<'_>) -> bool {
        let (rights, Some(Named { name, .. })) = (self.rights(), target.named) else { return false };
        match rights.permissions_in(self.host()) {
            Some(permissions) => {
                A::PERMISSION.is_none_or(|right| permissions.allows(right, name))
                    && !target.denied_names().any(|name| permissions.is_denied(A::OPERATION, name))
            }
            None => {
                A::PERMISSION.is_none()
                    && rights.account().is_some_and(|account| account.has_role(Role::Monitoring))
                    && !target.denied_names().any(|name| rights.is_denied(A::OPERATION, name))
            }
        }
    }

    /// Checks an action, and writes a denial or a change to the audit log. `queue` is `None` for an exchange.
    fn require<A: Action>(
        &self,
        action: A,
        target: &Target<'_>,
        queue: Option<&str>,
    ) -> Result<(), BrokerError> {
        let (rights, topic) = (self.rights(), &*target.topic);
        if let Some(named @ Named { kind, name }) = target.named.filter(|_| !rights.may(action, topic)) {
            if self.is_permitted::<A>(target) {
                if A::OPERATION.is_administrative() {
                    let verb =
                        if A::PERMISSION == Some(HostRight::Read) { "purge" } else { A::OPERATION.name() };
                    rights.log_change(&format_args!(
                        "{verb} {kind} {name:?} in vhost {:?}",
                        self.host().as_str()
                    ));
                }
                return Ok(());
            }
            if rights.is_account() && !target.denied_names().any(|name| rights.is_denied(A::OPERATION, name)) {
                return Err(self.refuse(A::PERMISSION.unwrap_or(HostRight::Read), named));
            }
        }
        match queue {
            Some(queue) => rights.require_hidden(action, topic, &format_args!("the topic of queue {queue}")),
            None => rights.require(action, topic),
        }
    }

    fn refuse(&self, right: HostRight, Named { kind, name }: Named<'_>) -> BrokerError {
        let name = &name[..name.floor_char_boundary(NAME_KEPT_BYTES_MAX)];
        self.rights().refuse(&format_args!("{right} access to {kind} '{name}' in vhost '{}'", self.host()))
    }

    fn queue_target<'a, A: Action>(&self, name: &'a str, found: Option<&'a QueueOnTopic>) -> Target<'a> {
        // Declaring or deleting a read-only stream leaves its topic alone, so it is enough to see that topic.
        let is_only_a_name = |found: &QueueOnTopic| {
            A::PERMISSION == Some(HostRight::Configure)
                && found.queue.is_read_only()
                && self.rights().lists_topic(found.topic_name.as_str())
        };
        let named = Named::for_action::<A>(name);
        match found.filter(|found| !is_only_a_name(found)) {
            Some(found @ QueueOnTopic { queue, topic_name }) => {
                let is_covered = queue.owns_topic && queue.host == *self.host();
                Target {
                    named: is_covered.then_some(named),
                    topic: topic_name.as_str().into(),
                    alias: denied_names(found).nth(1).map(Cow::from),
                }
            }
            // The name of its topic may not show that of the queue.
            None if self.host().is_default() && self.rights().is_denied(A::OPERATION, name) => {
                Target { named: Some(named), topic: name.into(), alias: None }
            }
            None => {
                let alias = topic_names_in_host(self.host(), name, NO_TOPIC)
                    .next()
                    .map(|topic| topic.to_string().into());
                Target { named: Some(named), topic: self.usual_topic(name).into(), alias }
            }
        }
    }

    fn exchange_target<'a>(&self, name: &'a str) -> Target<'a> {
        let topic = if self.host().is_default() { name.into() } else { self.usual_topic(name).into() };
        Target { named: Some(Named::exchange(name)), topic, alias: None }
    }

    /// Returns the name that the topic of a queue normally gets.
    fn usual_topic(&self, queue: &str) -> String {
        let name = match self.host().is_default() {
            true => topic_names_of_queue(queue, NO_TOPIC).next(),
            false => topic_names_in_host(self.host(), queue, NO_TOPIC).next(),
        };
        name.map(|name| name.to_string()).unwrap_or_default()
    }
}

/// Returns the names under which a deny rule closes a queue to accounts. In `/`, the queue's own name counts too, because
/// the name of its topic depends on who has declared it.
fn denied_names(found: &QueueOnTopic) -> impl Iterator<Item = &str> {
    [found.topic_name.as_str()].into_iter().chain(found.queue.host.is_default().then_some(&*found.queue.name))
}
