//! The rights that each gRPC call requires. For streaming calls, the handlers check the rights for each
//! message.

use highwater_access::{Operation, Resource};
use highwater_broker::{Broker, BrokerError, REPLY_ADDRESS_PREFIX};
use highwater_proto::v1;
use tonic::{Request, Status};

use super::convert;
use super::convert::broker_error::status;
use crate::access::permissions::{check_queue, may_create_queue, may_create_topic, may_write_something};
use crate::access::{Access, Principal, Rights};

/// A request that requires certain rights.
pub(crate) trait Authorize {
    /// Checks that the sender has the required rights.
    fn authorize(&self, rights: &Rights, broker: &Broker) -> Result<(), BrokerError>;
}

impl Access {
    /// Checks that the sender of a call has the required rights, and returns the sender's rights.
    pub(crate) fn admit<T: Authorize>(&self, request: &Request<T>, broker: &Broker) -> Result<Rights, Status> {
        let rights = self.sender(request);
        request.get_ref().authorize(&rights, broker).map_err(status)?;
        Ok(rights)
    }

    /// Returns the rights of the sender of a call.
    pub(crate) fn sender<T>(&self, request: &Request<T>) -> Rights {
        let found = request.extensions().get::<Rights>().cloned();
        found.unwrap_or_else(|| self.rights(Principal::Nobody, None))
    }
}

/// Checks that a client is allowed to perform an operation on the topic that a request specifies by name or id.
pub(crate) fn check_topic(
    rights: &Rights,
    broker: &Broker,
    operation: Operation,
    name: &str,
    id: &str,
) -> Result<(), BrokerError> {
    if rights.is_unrestricted() {
        return Ok(());
    }
    let by_id = convert::topic_id(id).ok().and_then(|id| broker.cluster().topic_name(id));
    // The id takes precedence over the name. If the id is unknown, the request fails later anyway.
    rights.check(operation, Resource::topic(by_id.as_deref().unwrap_or(name)))
}

macro_rules! authorize {
    ($($request:ident, |$this:ident, $rights:ident, $broker:ident| $check:expr;)*) => {$(
        impl Authorize for v1::$request {
            fn authorize(&self, $rights: &Rights, $broker: &Broker) -> Result<(), BrokerError> {
                let $this = self;
                $check
            }
        }
    )*};
}

authorize! {
    ProduceRequest, |it, rights, broker| check_topic(rights, broker, Operation::Write, &it.topic, &it.topic_id);
    FetchRequest, |it, rights, broker| it.partitions.iter().try_for_each(|partition| {
        check_topic(rights, broker, Operation::Read, &partition.topic, &partition.topic_id)
    });
    SubscribeStart, |it, rights, broker| check_topic(rights, broker, Operation::Read, &it.topic, &it.topic_id);
    ListOffsetsRequest, |it, rights, broker| {
        check_topic(rights, broker, Operation::Describe, &it.topic, &it.topic_id)
    };
    InitProducerRequest, |_it, rights, _broker| may_write_something(rights);

    CreateTopicRequest, |it, rights, _broker| may_create_topic(rights, &it.name);
    ListTopicsRequest, |_it, rights, _broker| rights.check_login();
    DescribeTopicsRequest, |it, rights, _broker| {
        it.names.iter().try_for_each(|name| rights.check(Operation::Describe, Resource::topic(name)))
    };
    AlterTopicConfigsRequest, |it, rights, broker| {
        check_topic(rights, broker, Operation::AlterConfigs, &it.topic, &it.topic_id)
    };
    AddPartitionsRequest, |it, rights, broker| {
        check_topic(rights, broker, Operation::Alter, &it.topic, &it.topic_id)
    };
    DeleteTopicRequest, |it, rights, broker| {
        check_topic(rights, broker, Operation::Delete, &it.topic, &it.topic_id)
    };
    ListDeletedTopicsRequest, |_it, rights, _broker| rights.check_login();
    UndeleteTopicRequest, |it, rights, _broker| {
        rights.check(Operation::Delete, Resource::topic(&it.topic))?;
        if it.new_name.is_empty() {
            return may_create_topic(rights, &it.topic);
        }
        // Under another name, other rules decide who reads the records.
        rights.check(Operation::Read, Resource::topic(&it.topic))?;
        may_create_topic(rights, &it.new_name)
    };
    DeleteRecordsRequest, |it, rights, broker| {
        check_topic(rights, broker, Operation::Delete, &it.topic, &it.topic_id)
    };
    // Every client needs the addresses of the nodes, so a login is enough.
    DescribeClusterRequest, |_it, rights, _broker| rights.check_login();
    GetClusterStatusRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    DescribeNodeRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    SetNodeModeRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    RemoveNodeRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    TransferLeaderRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    PlanReassignmentRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    ApplyReassignmentRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    ListReassignmentsRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    CancelReassignmentsRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);

    UnpinPartitionsRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    ReplaceNodeRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    DescribeClusterSettingsRequest, |_it, rights, _broker| {
        rights.check(Operation::DescribeConfigs, Resource::CLUSTER)
    };
    AlterClusterSettingsRequest, |_it, rights, _broker| {
        rights.check(Operation::AlterConfigs, Resource::CLUSTER)
    };
    JoinGroupRequest, |it, rights, _broker| {
        rights.check(Operation::Read, Resource::group(&it.group))?;
        it.topics.iter().try_for_each(|topic| rights.check(Operation::Read, Resource::topic(topic)))
    };
    HeartbeatRequest, |it, rights, _broker| {
        rights.check(Operation::Read, Resource::group(&it.group))?;
        it.topics.iter().try_for_each(|topic| rights.check(Operation::Read, Resource::topic(topic)))
    };
    LeaveGroupRequest, |it, rights, _broker| rights.check(Operation::Read, Resource::group(&it.group));
    CommitOffsetsRequest, |it, rights, broker| {
        rights.check(Operation::Read, Resource::group(&it.group))?;
        it.offsets.iter().try_for_each(|commit| {
            check_topic(rights, broker, Operation::Read, &commit.topic, &commit.topic_id)
        })
    };
    FetchOffsetsRequest, |it, rights, broker| {
        rights.check(Operation::Describe, Resource::group(&it.group))?;
        it.topics.iter().try_for_each(|asked| {
            check_topic(rights, broker, Operation::Describe, &asked.topic, &asked.topic_id)
        })
    };
    ResetOffsetsRequest, |it, rights, broker| {
        rights.check(Operation::Read, Resource::group(&it.group))?;
        it.offsets.iter().try_for_each(|reset| {
            check_topic(rights, broker, Operation::Read, &reset.topic, &reset.topic_id)
        })
    };
    DeleteOffsetsRequest, |it, rights, broker| {
        rights.check(Operation::Delete, Resource::group(&it.group))?;
        it.topics.iter().try_for_each(|asked| {
            check_topic(rights, broker, Operation::Read, &asked.topic, &asked.topic_id)
        })
    };
    ListGroupsRequest, |_it, rights, _broker| rights.check_login();
    DescribeGroupRequest, |it, rights, _broker| rights.check(Operation::Describe, Resource::group(&it.group));
    DeleteGroupRequest, |it, rights, _broker| rights.check(Operation::Delete, Resource::group(&it.group));

    CreateQueueRequest, |it, rights, broker| {
        may_create_queue(rights, broker, &it.name)?;
        match it.dead_letter_queue.as_str() {
            "" => Ok(()),
            dead_letters => check_queue(rights, broker, Operation::Write, dead_letters),
        }
    };
    AlterQueueRequest, |it, rights, broker| {
        check_queue(rights, broker, Operation::AlterConfigs, &it.name)?;
        match it.dead_letter_queue.as_deref() {
            None | Some("") => Ok(()),
            Some(dead_letters) => check_queue(rights, broker, Operation::Write, dead_letters),
        }
    };
    DeleteQueueRequest, |it, rights, broker| check_queue(rights, broker, Operation::Delete, &it.name);
    ListQueuesRequest, |_it, rights, _broker| rights.check_login();
    DescribeQueueRequest, |it, rights, broker| check_queue(rights, broker, Operation::Describe, &it.name);
    PutMessagesRequest, |it, rights, broker| match it.queue.starts_with(REPLY_ADDRESS_PREFIX) {
        // Only clients that have received the request know this address.
        true => rights.check_login(),
        false => check_queue(rights, broker, Operation::Write, &it.queue),
    };
    TakeMessagesStart, |it, rights, broker| check_queue(rights, broker, Operation::Read, &it.queue);
    PurgeQueueRequest, |it, rights, broker| check_queue(rights, broker, Operation::Delete, &it.name);
    RedriveQueueRequest, |it, rights, broker| check_queue(rights, broker, Operation::Read, &it.name);
    // The rights to write to the queues are checked for each message.
    PublishMessagesRequest, |it, rights, _broker| {
        rights.check(Operation::Describe, Resource::topic(&it.exchange))
    };
    SubscribeQueueRequest, |it, rights, broker| {
        rights.check(Operation::Read, Resource::topic(&it.exchange))?;
        check_queue(rights, broker, Operation::Write, &it.queue)
    };
    ReceiveRepliesRequest, |_it, rights, _broker| rights.check_login();
    SetPolicyRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    DeletePolicyRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    ListPoliciesRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);

    SetUserRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    DeleteUserRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    ListUsersRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    ChangeAccessRulesRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    ListAccessRulesRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    SetQuotaRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
    ListQuotasRequest, |_it, rights, _broker| rights.check(Operation::Describe, Resource::CLUSTER);
    RevokeCertificatesRequest, |_it, rights, _broker| rights.check(Operation::Alter, Resource::CLUSTER);
}
