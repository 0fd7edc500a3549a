//! The actions that each call consists of. They are checked before the call is forwarded.

use highwater_broker::BrokerError;
use highwater_proto::v1;

use crate::{Action, Session, convert, to};

/// A request that needs rights.
pub trait Authorize {
    /// Checks that the sender has all of them.
    fn authorize(&self, session: &Session) -> Result<(), BrokerError>;
}

impl Session {
    /// Checks an action on a topic that a request specifies by name or id.
    pub(crate) fn require_topic(&self, action: impl Action, name: &str, id: &str) -> Result<(), BrokerError> {
        if self.rights.is_unrestricted() {
            return Ok(());
        }
        let by_id = convert::topic_id(id).ok().and_then(|id| self.broker.cluster().topic_name(id));
        if let Some(other) = by_id.filter(|found| found != name) {
            // An id must not reveal the name of its topic.
            self.rights.require_hidden(action, &other, &format_args!("the topic with id {id}"))?;
            if name.is_empty() {
                return Ok(());
            }
        }
        // Even with the id of another topic, the answer would show whether this one exists.
        self.rights.require(action, name)
    }
}

/// `each` takes a list of entries with a topic, and `names` a list of topic names. Any other word is the field of that name.
macro_rules! authorize {
    ($($request:ident: $($action:ident $what:ident $($list:ident)?),+;)*) => {$(
        impl Authorize for v1::$request {
            fn authorize(&self, session: &Session) -> Result<(), BrokerError> {
                $(authorize!(session, self, to::$action, $what $($list)?)?;)+
                Ok(())
            }
        }
    )*};
    ($session:ident, $it:ident, $action:expr, topic) => { $session.require_topic($action, &$it.topic, &$it.topic_id) };
    ($session:ident, $it:ident, $action:expr, group) => { $session.rights.require($action, &$it.group) };
    ($session:ident, $it:ident, $action:expr, transactional_id) => {
        if $it.transactional_id.is_empty() { Ok(()) } else { $session.rights.require($action, &$it.transactional_id) }
    };
    ($session:ident, $it:ident, $action:expr, transaction) => {
        $it.transaction.iter().try_for_each(|handle| $session.rights.require($action, &handle.transactional_id))
    };
    ($session:ident, $it:ident, $action:expr, each $list:ident) => {
        $it.$list.iter().try_for_each(|entry| authorize!($session, entry, $action, topic))
    };
    ($session:ident, $it:ident, $action:expr, names $list:ident) => {
        $it.$list.iter().try_for_each(|name| $session.rights.require($action, name))
    };
}

authorize! {
    ProduceRequest: Produce topic, Transact transactional_id;
    FetchRequest: Consume each partitions;
    SubscribeStart: Consume topic;
    ListOffsetsRequest: DescribeTopic topic;

    JoinGroupRequest: JoinGroup group, Consume names topics;
    HeartbeatRequest: JoinGroup group, Consume names topics;
    PollRequest: JoinGroup group, Consume names topics;
    CommitRequest: SetOffsets group, Transact transaction;
    LeaveGroupRequest: JoinGroup group;
    CommitOffsetsRequest: SetOffsets group, Consume each offsets, Transact transaction;
    FetchOffsetsRequest: DescribeGroup group, DescribeTopic each topics;
}
