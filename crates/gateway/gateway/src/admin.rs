//! Administrative calls. Each is declared once, as an [`AdminCall`]: its right, where it runs, its effect and its handler.
//!
//! The declaration stands in the crate of the service that does the work: here for topics, groups and the cluster, and
//! otherwise with the queues, the registry, the monitor or RabbitMQ's objects. A method that is added to the API does not
//! compile until its request has one.
//!
//! Invariant: a handler needs a [`Call`], and only the check of its right creates one.

mod access;
mod backups;
mod cluster;
mod groups;
mod nodes;
mod partitions;
mod reassignments;
mod topics;
mod transactions;

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
pub use highwater_access::ResourceKind;
use highwater_broker::{BrokerError, LeaderHint};
use highwater_consumer_groups::GroupName;
use highwater_proto::UnaryCall;
use highwater_types::ErrorCode;
use highwater_types::limits::ADMIN_TIMEOUT_MS;
use http::uri::Authority;

use crate::forward::{Origin, Within};
use crate::leader_calls::{Effect, Place};
use crate::{Action, Gateway, Grant, Session};

/// A node without a replica names one that has any, and that names the best.
const HINTS_MAX: usize = 2;

/// The outcome of the call whose request is `R`.
pub type Reply<R> = Result<<R as UnaryCall>::Response, BrokerError>;

/// The request of an administrative call, whose handler uses the service `S`.
pub trait AdminCall<S = Gateway>: UnaryCall {
    /// An action of [`crate::to`], [`AnyUser`], or a right that the service checks.
    type Right: Right<S>;

    /// Returns on what the sender needs that right. The default does not compile for a right to a topic or a group.
    fn scope(&self) -> Scope<'_> {
        const {
            assert!(
                matches!(<Self::Right as Right<S>>::KIND, ResourceKind::Cluster),
                "say which resource the call names"
            )
        };
        Scope::Named(Self::NAME)
    }

    /// Returns the virtual host in which the names of the call apply. Empty for `/`.
    fn virtual_host(&self) -> &str {
        ""
    }

    /// Returns which node runs the handler, and whether the call may be repeated on its way there.
    fn route(&self, _: &Session) -> Result<Route<'_>, BrokerError> {
        Ok(Route::Here)
    }

    /// Executes the call.
    fn run(self, call: &Call<'_, Self::Right, S>) -> impl Future<Output = Reply<Self>> + Send;

    /// Lets the sender's node add to the audit log that a call to a leader has failed.
    fn log_failure(&self, _: &Session, _: &BrokerError) {}
}

/// On what a right is checked, and what the audit log says of it.
pub enum Scope<'a> {
    /// A topic or a group. For the cluster, this is the name of the call in the audit log.
    Named(&'a str),
    /// Like `Named`, but the audit log gets nothing here: the call changes nothing, or its handler logs what it does.
    Unlogged(&'a str),
    /// Like `Named`, with other words for the audit log.
    LoggedAs(&'a str, String),
    /// A topic by its name and its id. An id must not lead to a topic that the sender may not see.
    Topic(&'a str, &'a str),
    /// Each of these topics.
    Topics(&'a [String]),
}

/// Which node runs a handler.
pub enum Route<'a> {
    /// The sender's. A change of the metadata finds its leader by itself.
    Here,
    /// The leader of a partition, by the name of its topic and its index.
    Partition(&'a str, u32, Effect),
    /// The coordinator of a group.
    Group(GroupName, Effect),
    /// The sender's, or the one that the handler names in `NOT_LEADER`.
    Hinted,
}

/// What a call needs from its sender.
pub trait Right<S>: Sized + Send + Sync {
    /// The kind of resource to which it applies.
    const KIND: ResourceKind;

    /// Checks that the sender has it.
    fn check(service: &S, session: &Session, scope: &Scope<'_>) -> Result<(), BrokerError>;
}

/// The right of a call for which a login is enough. Its handler shows only what the sender may see, or checks the
/// rights to the objects that it finds.
pub struct AnyUser;

/// What a front end knows about a call besides its request.
#[derive(Default)]
pub struct Context {
    /// How long the call may wait for something that it can do without, such as the leaders of a new topic.
    pub wait_max: Option<Duration>,
    /// The client's own address.
    pub client: Option<SocketAddr>,
    /// The address that the client has dialled.
    pub dialled: Option<Authority>,
    /// `None` if the console is off.
    pub console_url: Option<Arc<str>>,
}

/// A call whose sender has the right `A`. It has the methods of that grant.
pub struct Call<'a, A, S = Gateway> {
    /// What does the work.
    pub service: &'a S,
    /// The sender.
    pub session: &'a Session,
    /// How the call has arrived.
    pub context: Context,
    grant: Grant<'a, A>,
}

impl Session {
    /// Checks the right of a call, and takes it to the node that runs it.
    pub async fn administer<S: Sync, R: AdminCall<S>>(
        &self,
        service: &S,
        request: R,
        context: Context,
    ) -> Reply<R> {
        let scope = request.scope();
        R::Right::check(service, self, &scope)?;
        let call = &Call { service, session: self, grant: self.granted(scope.name()), context };
        let route = request.route(self)?;
        if matches!(route, Route::Here) {
            return request.run(call).await;
        }
        // The response takes this detour, so that following a leader is compiled once, and not for each call.
        let (request, response) = (&request, &OnceLock::new());
        let attempt = move |node: Option<LeaderHint>, effect| -> BoxFuture<'_, _> {
            Box::pin(async move {
                let within = Within::work(Duration::from_millis(ADMIN_TIMEOUT_MS));
                let answer = match node {
                    None => request.clone().run(call).await?,
                    Some(node) => self.forwarding.call(&node, effect, request.clone(), within).await?,
                };
                response.get_or_init(|| answer);
                Ok(())
            })
        };
        route.follow(self, &attempt).await.inspect_err(|error| request.log_failure(self, error))?;
        Ok(response.get().expect("an attempt has succeeded").clone())
    }
}

/// Makes a call at a node, or here for `None`.
type Attempt<'a> = dyn Fn(Option<LeaderHint>, Effect) -> BoxFuture<'a, Result<(), BrokerError>> + Sync + 'a;

impl Route<'_> {
    async fn follow(&self, session: &Session, attempt: &Attempt<'_>) -> Result<(), BrokerError> {
        let (place, effect) = match self {
            Self::Partition(topic, index, effect) => (Place::Partition(topic, *index), *effect),
            Self::Group(group, effect) => (Place::Group(group), *effect),
            Self::Here => return attempt(None, Effect::Once).await,
            Self::Hinted => return follow_hints(session, attempt).await,
        };
        session.leader_calls().call(place, effect, |leader| attempt(leader, effect)).await
    }
}

async fn follow_hints(session: &Session, attempt: &Attempt<'_>) -> Result<(), BrokerError> {
    let mut outcome = attempt(None, Effect::Once).await;
    for _ in 0..HINTS_MAX {
        match &outcome {
            Err(BrokerError { code: ErrorCode::NotLeader, leader: Some(node), .. })
                if session.origin != Origin::Node =>
            {
                outcome = attempt(Some(node.clone()), Effect::Once).await;
            }
            _ => break,
        }
    }
    outcome
}

impl<'a> Scope<'a> {
    /// Returns the scope of a change that the sender may only want checked.
    fn of_change(name: &'a str, validate_only: bool) -> Self {
        if validate_only { Self::Unlogged(name) } else { Self::Named(name) }
    }

    /// Returns the name of the resource, which is empty for several.
    pub fn name(&self) -> &'a str {
        match self {
            Self::Named(name) | Self::Unlogged(name) | Self::LoggedAs(name, _) | Self::Topic(name, _) => name,
            Self::Topics(_) => "",
        }
    }
}

impl<S, A: Action + Default + Send + Sync> Right<S> for A {
    const KIND: ResourceKind = <A as Action>::KIND;

    fn check(_: &S, session: &Session, scope: &Scope<'_>) -> Result<(), BrokerError> {
        let (rights, action) = (&session.rights, A::default());
        match scope {
            Scope::Named(name) => rights.require(action, name),
            Scope::Unlogged(name) => rights.check(action, name),
            Scope::LoggedAs(name, change) => rights.check(action, name).map(|()| rights.log_change(change)),
            Scope::Topic(name, id) => session.require_topic(action, name, id),
            Scope::Topics(names) => names.iter().try_for_each(|name| rights.require(action, name)),
        }
    }
}

impl<S> Right<S> for AnyUser {
    const KIND: ResourceKind = ResourceKind::Cluster;

    /// The front end has checked the login.
    fn check(_: &S, _: &Session, _: &Scope<'_>) -> Result<(), BrokerError> {
        Ok(())
    }
}

impl<A> Call<'_, A> {
    /// Waits until this node has the metadata that the sender has already seen.
    async fn catch_up(&self, version: u64) -> Result<(), BrokerError> {
        self.session.cluster().wait_for_version(version).await
    }
}

impl<'a, A, S> Deref for Call<'a, A, S> {
    type Target = Grant<'a, A>;

    fn deref(&self) -> &Self::Target {
        &self.grant
    }
}
