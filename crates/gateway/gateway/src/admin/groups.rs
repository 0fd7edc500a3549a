//! Deletes consumer groups, and removes their members.

use highwater_broker::BrokerError;
use highwater_consumer_groups::classic::{ClassicLeave, LeavingMember};
use highwater_consumer_groups::{GroupName, InstanceId, MemberId};
use highwater_proto::v1;
use highwater_types::ErrorCode;

use super::{AdminCall, Call, Reply, Route, Scope};
use crate::leader_calls::Effect;
use crate::{Session, to};

impl AdminCall for v1::DeleteGroupRequest {
    type Right = to::DeleteGroup;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.group)
    }

    fn route(&self, _: &Session) -> Result<Route<'_>, BrokerError> {
        Ok(Route::Group(GroupName::new(&self.group)?, Effect::Once))
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        call.broker().groups().delete(GroupName::new(&self.group)?).await?;
        Ok(v1::DeleteGroupResponse {})
    }

    fn log_failure(&self, session: &Session, error: &BrokerError) {
        session.log_kept_group(&self.group, error);
    }
}

impl AdminCall for v1::RemoveGroupMemberRequest {
    type Right = to::DeleteGroup;

    fn scope(&self) -> Scope<'_> {
        Scope::LoggedAs(&self.group, format!("remove member {:?} of group {:?}", self.member, self.group))
    }

    fn route(&self, _: &Session) -> Result<Route<'_>, BrokerError> {
        Ok(Route::Group(GroupName::new(&self.group)?, Effect::Once))
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let group = GroupName::new(&self.group)?;
        // Kafka's request to leave also serves for members of the newer protocol.
        for leaving in [
            LeavingMember::Member(MemberId::new(&self.member)?, None),
            LeavingMember::Instance(InstanceId::new(&self.member)?),
        ] {
            let leave = ClassicLeave { group: group.clone(), members: vec![leaving] };
            if call.broker().groups().leave_classic(leave).await?.iter().all(Result::is_ok) {
                return Ok(v1::RemoveGroupMemberResponse {});
            }
        }
        let message = format!(
            "group '{group}' has no member with the id or instance id '{}'; `highwater group describe` lists them",
            self.member
        );
        Err(BrokerError::new(ErrorCode::UnknownMember, message))
    }
}
