//! What the grants for a topic allow. The broker finds a topic by its name, so an id cannot lead to another topic.

use highwater_access::Resource;
use highwater_broker::{
    ActiveProducer, AddPartitions, AddedPartitions, AlterTopic, BrokerError, ChangedDefaults, CreateTopic,
    CreatedTopic, DeleteRecords, ListedOffsets, OffsetLookup, TopicDescription, TopicRef, Topics,
};
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicConfig, TopicId};

use super::Outcome;
use crate::delegate::delegate;
use crate::{Grant, to};

impl<A> Grant<'_, A> {
    fn topic(&self, id: Option<TopicId>) -> TopicRef {
        TopicRef { id, ..TopicRef::named(&self.name) }
    }

    /// Like [`Grant::broker_for`], for a reference in which an overlong name may have been cut.
    fn topics_for(&self, topic: &TopicRef) -> &Topics {
        assert_eq!(TopicRef::named(&topic.name).name, self.topic(None).name, "a grant is for one topic");
        self.broker().topics()
    }

    fn description(&self) -> Result<TopicDescription, BrokerError> {
        self.broker().topics().describe(&self.name, false)
    }
}

impl Grant<'_, to::CreateTopic> {
    /// Creates the topic.
    pub fn create(&self, request: CreateTopic) -> Outcome<'_, CreatedTopic> {
        Box::pin(self.broker_for(&request.name).topics().create(request))
    }

    delegate! { topics: Topics =>
        fn changed_defaults() -> ChangedDefaults;
    }
}

impl Grant<'_, to::DescribeTopic> {
    /// Describes the topic, without its offsets.
    pub fn describe(&self) -> Result<TopicDescription, BrokerError> {
        self.description()
    }

    /// Finds offsets in the partitions that this node leads.
    pub fn list_offsets(&self, id: Option<TopicId>, lookups: Vec<OffsetLookup>) -> Outcome<'_, ListedOffsets> {
        Box::pin(async move { self.broker().partitions().list_offsets(&self.topic(id), lookups).await })
    }

    /// See [`highwater_broker::Partitions::end_offset_for_epoch`].
    pub fn end_offset_for_epoch(
        &self,
        index: PartitionIndex,
        known: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, BrokerError> {
        self.broker().partitions().end_offset_for_epoch(&self.topic(None), index, known, epoch)
    }
}

impl Grant<'_, to::DescribeProducers> {
    /// Returns the idempotent producers that a replica on this node knows.
    pub fn active_producers(&self, index: PartitionIndex) -> Result<Vec<ActiveProducer>, BrokerError> {
        self.broker().partitions().active_producers(&self.topic(None), index)
    }
}

impl Grant<'_, to::DescribeTopicSettings> {
    /// Describes the topic with its settings.
    pub fn describe(&self) -> Result<TopicDescription, BrokerError> {
        self.description()
    }
}

impl Grant<'_, to::AlterTopicSettings> {
    /// Describes the topic with its settings, from which a change can be derived.
    pub fn describe(&self) -> Result<TopicDescription, BrokerError> {
        self.description()
    }

    /// Changes the settings. Returns the metadata version that reflects it.
    pub fn alter(&self, request: AlterTopic) -> Outcome<'_, u64> {
        Box::pin(self.topics_for(&request.topic).alter(request))
    }
}

impl Grant<'_, to::AddPartitions> {
    /// Returns the current number of partitions, or `None` if the topic does not exist.
    pub fn partition_count(&self) -> Option<u32> {
        self.broker().cluster().partition_count(&self.name)
    }

    /// Adds partitions to the topic.
    pub fn add_partitions(&self, request: AddPartitions) -> Outcome<'_, AddedPartitions> {
        Box::pin(self.topics_for(&request.topic).add_partitions(request))
    }
}

impl Grant<'_, to::DeleteRecords> {
    /// Returns whether the topic's cleanup policy is compaction without deletion.
    pub fn is_only_compacted(&self) -> bool {
        self.description().is_ok_and(|topic| {
            let mut settings = topic.changed_defaults.effective();
            settings.extend(topic.configs);
            TopicConfig::from_overrides(&settings).is_ok_and(|config| !config.cleanup_policy.deletes_segments())
        })
    }

    /// Deletes records from partitions that this node leads. Returns the new start of each log.
    pub fn delete_records(&self, deletes: Vec<DeleteRecords>) -> Outcome<'_, Vec<Result<Offset, BrokerError>>> {
        Box::pin(async move { self.broker().partitions().delete_records(&self.topic(None), &deletes).await })
    }
}

impl Grant<'_, to::DeleteTopic> {
    /// Returns the id of the topic that has the name now.
    pub fn topic_id(&self) -> Result<TopicId, BrokerError> {
        Ok(self.description()?.summary.id)
    }

    /// Deletes the topic, unless it has another id than the given one. Returns the metadata version that reflects it.
    pub fn delete(&self, id: Option<TopicId>) -> Outcome<'_, u64> {
        Box::pin(async move {
            let (topics, topic, rights) = (self.broker().topics(), self.topic(id), &self.session.rights);
            let change = format!("delete {}", Resource::topic(&topic.name));
            // A deletion is logged before it happens, so that a crash cannot hide it. One that is going to be refused
            // is not, so that it cannot be blamed for the deletion by another user.
            let is_expected = topics.check_deletion(&topic).is_ok();
            if is_expected {
                rights.log_change(&change);
            }
            let deleted = topics.delete(&topic).await;
            match &deleted {
                Err(error) if error.code != ErrorCode::Timeout => rights.log_refusal(&change, error),
                _ if !is_expected => rights.log_change(&change),
                _ => {}
            }
            deleted
        })
    }

    /// Brings the deleted topic back, if the sender may also create it. Returns its id and the metadata version.
    pub async fn undelete(
        &self,
        id: Option<TopicId>,
        new_name: Option<String>,
    ) -> Result<(TopicId, u64), BrokerError> {
        if new_name.is_some() {
            // Under another name, other rules decide who reads the records.
            self.session.rights.require(to::Consume, &self.name)?;
        }
        let renamed =
            new_name.as_ref().map(|name| format!(" as {}", Resource::topic(name))).unwrap_or_default();
        let (name, rights) = (new_name.unwrap_or_else(|| self.name.clone()), &self.session.rights);
        rights.check(to::CreateTopic, &name)?;
        let change = format!("undelete {}{renamed}", Resource::topic(&self.name));
        rights.log_change(&change);
        let undeleted = self.broker().topics().undelete(&self.topic(id), name).await;
        undeleted.inspect_err(|error| rights.log_refusal(&change, error))
    }
}
