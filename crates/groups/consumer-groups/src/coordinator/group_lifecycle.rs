//! Creates and deletes groups.

use highwater_types::limits::GROUPS_MAX;

use super::decision_builder::DecisionBuilder;
use crate::error::GroupsError;
use crate::ids::{Epoch, GroupName};
use crate::record::{GroupChange, GroupHead, GroupKind};

impl DecisionBuilder<'_> {
    /// Checks that the limit on the number of groups has not been reached.
    pub(super) fn check_group_limit(&self, name: &GroupName) -> Result<(), GroupsError> {
        match self.coordinator.state.groups().len() >= GROUPS_MAX {
            true => Err(GroupsError::TooManyGroups { group: name.clone(), max: GROUPS_MAX }),
            false => Ok(()),
        }
    }

    /// Creates a group without members.
    pub(super) fn create_group(&mut self, name: &GroupName, kind: GroupKind) {
        let head = GroupHead {
            kind,
            epoch: Epoch::default(),
            topics: Vec::new(),
            empty_since: Some(self.now.latest),
            protocol_type: None,
        };
        self.log(name, GroupChange::Group(head));
    }

    /// Deletes the consumer group with this name or, if there is none, the share group.
    pub(super) fn delete_group(&mut self, name: &GroupName) -> Result<(), GroupsError> {
        if self.group(name).is_none() {
            return self.forget_share(name, None);
        }
        self.check_is_empty(name)?;
        self.log(name, GroupChange::Deleted);
        Ok(())
    }

    /// Checks that the group has no members. Clients outside the group cannot change its offsets while it has
    /// members.
    pub(super) fn check_is_empty(&self, name: &GroupName) -> Result<(), GroupsError> {
        let member = self
            .group(name)
            .and_then(|group| Some((&group.members().next()?.description.member, group.members().len())));
        match member.or_else(|| self.coordinator.joining_members(name)) {
            Some((example, members)) => {
                Err(GroupsError::GroupNotEmpty { group: name.clone(), members, example: example.clone() })
            }
            None => Ok(()),
        }
    }
}
