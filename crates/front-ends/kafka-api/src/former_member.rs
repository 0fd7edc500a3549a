//! Recognizes a member of the lost cluster that commits as if it had never been one.
//!
//! When aiokafka learns that its member is unknown, it forgets its id, commits its positions once more, and only then joins
//! again. That commit has no leader epochs, and looks like a tool's reset. Kafka accepts it if the group is empty. After a
//! restore, all groups are empty, and the positions may be among the lost records. The group would then skip new ones.

use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::offset_commit::OffsetCommitRequest;
use parking_lot::Mutex;

use crate::handler::Call;

/// The group that did not know a connection's member, until the connection joins again.
#[derive(Debug, Default)]
pub(crate) struct FormerMember(Mutex<Option<String>>);

impl FormerMember {
    pub(crate) fn note_join(&self) {
        *self.0.lock() = None;
    }

    pub(crate) fn check(&self, request: &OffsetCommitRequest) -> Result<(), Kafka> {
        let is_former =
            request.generation_id_or_member_epoch < 0 && self.0.lock().as_ref() == Some(&request.group_id);
        let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        match is_former && partitions.all(|partition| partition.committed_leader_epoch < 0) {
            true => Err(Kafka::UnknownMemberId),
            false => Ok(()),
        }
    }
}

impl Call {
    /// Notes the answer to a request that the client has sent as a member of `group`.
    pub(crate) fn note_answer_to_member(&self, group: &str, answer: Kafka) {
        if answer == Kafka::UnknownMemberId && self.session.cluster().is_restored() {
            *self.former_member.0.lock() = Some(group.to_owned());
        }
    }
}
