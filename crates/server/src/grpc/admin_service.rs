//! The `AdminService`: topics, nodes and replica placement.

use std::sync::Arc;

use highwater_broker::{
    AddPartitions, AddedPartitions, AlterTopic, Broker, BrokerError, CreateTopic, ListTopics,
    PartitionDescription, SettingChanges, SettingsScope, TopicDescription, TopicRef, TopicSummary,
};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_server::AdminService;
use highwater_types::topic_config::{ConfigEntry, ConfigSource};
use highwater_types::{NodeId, TopicConfig, limits};
use tonic::{Request, Response, Status};

use super::convert;
use super::convert::cluster_admin;
use super::convert::node_report::{count, replica};
use super::delete_records::delete_records;
use super::describe_topics;
use super::forward::{Forwarding, Origin};
use crate::access::Access;
use crate::grpc::call_layer::record_topic;
use crate::grpc::convert::broker_error::{detail, status};

/// Implements the `AdminService`.
pub(crate) struct Admin {
    pub(crate) broker: Arc<Broker>,
    pub(crate) access: Access,
    pub(crate) forwarding: Forwarding,
}

#[tonic::async_trait]
impl AdminService for Admin {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let wait_max = convert::wait_max(request.metadata());
        let request = request.into_inner();
        record_topic(&request.name);
        let create = CreateTopic {
            name: request.name,
            partitions: Some(request.partitions).filter(|&partitions| partitions != 0),
            replication_factor: Some(request.replication_factor).filter(|&replicas| replicas != 0),
            placement: None,
            configs: request.configs.into_iter().collect(),
            validate_only: request.validate_only,
            wait_max,
        };
        let created = self.broker.topics().create(create).await.map_err(status)?;
        Ok(Response::new(v1::CreateTopicResponse {
            topic_id: created.id.map(|id| id.to_string()).unwrap_or_default(),
            partitions: created.partitions,
            replication_factor: created.replication_factor,
            metadata_version: created.metadata_version,
            partitions_pending: created.pending,
        }))
    }

    async fn list_topics(
        &self,
        request: Request<v1::ListTopicsRequest>,
    ) -> Result<Response<v1::ListTopicsResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        self.broker.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let limit = convert::bytes_or(request.page_size, limits::TOPICS_PER_PAGE_MAX);
        let asked = ListTopics {
            name_prefix: request.name_prefix,
            include_internal: request.include_internal,
            after: Some(request.page_token).filter(|token| !token.is_empty()),
            limit: limit.min(limits::TOPICS_PER_PAGE_MAX),
        };
        let listed = self.broker.topics().list(&asked, |name| rights.lists_topic(name));
        let last = listed.topics.last().filter(|_| listed.more);
        let next_page_token = last.map(|topic| topic.name.clone()).unwrap_or_default();
        let metadata_version = listed.metadata_version;
        let topics = listed.topics.into_iter().map(summary).collect();
        Ok(Response::new(v1::ListTopicsResponse { topics, next_page_token, metadata_version }))
    }

    async fn describe_topics(
        &self,
        request: Request<v1::DescribeTopicsRequest>,
    ) -> Result<Response<v1::DescribeTopicsResponse>, Status> {
        let forwarding = self.forwarding.on_behalf_of(&self.access.admit(&request, &self.broker)?);
        let origin = Origin::of(&request);
        let request = request.into_inner();
        let asked = request.names.len();
        if asked == 0 || asked > limits::TOPICS_PER_PAGE_MAX {
            let max = limits::TOPICS_PER_PAGE_MAX;
            let message = format!("the request has {asked} names; it must have 1 to {max}");
            return Err(status(BrokerError::invalid_request(message)));
        }
        self.broker.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let metadata_version = self.broker.cluster().version();
        let results = request.names.into_iter().map(|name| {
            use v1::describe_topics_result::Result as Outcome;
            let result = match self.broker.topics().describe(&name, request.include_offsets) {
                Ok(topic) => Outcome::Topic(description(topic)),
                Err(error) => Outcome::Error(detail(error)),
            };
            v1::DescribeTopicsResult { name, result: Some(result) }
        });
        let mut results: Vec<_> = results.collect();
        if origin == Origin::Client && request.include_offsets {
            describe_topics::add_remote_state(&self.broker, &forwarding, &mut results).await;
        }
        Ok(Response::new(v1::DescribeTopicsResponse { results, metadata_version }))
    }

    async fn alter_topic_configs(
        &self,
        request: Request<v1::AlterTopicConfigsRequest>,
    ) -> Result<Response<v1::AlterTopicConfigsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        let alter = AlterTopic {
            topic: convert::topic_ref(request.topic, &request.topic_id).map_err(status)?,
            set: request.set.into_iter().collect(),
            reset: request.reset,
            validate_only: request.validate_only,
        };
        let metadata_version = self.broker.topics().alter(alter).await.map_err(status)?;
        Ok(Response::new(v1::AlterTopicConfigsResponse { metadata_version }))
    }

    async fn add_partitions(
        &self,
        request: Request<v1::AddPartitionsRequest>,
    ) -> Result<Response<v1::AddPartitionsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let wait_max = convert::wait_max(request.metadata());
        let request = request.into_inner();
        record_topic(&request.topic);
        let add = AddPartitions {
            topic: convert::topic_ref(request.topic, &request.topic_id).map_err(status)?,
            total: request.total_partitions,
            placement: None,
            validate_only: request.validate_only,
            wait_max,
        };
        let AddedPartitions { metadata_version, pending } =
            self.broker.topics().add_partitions(add).await.map_err(status)?;
        Ok(Response::new(v1::AddPartitionsResponse { metadata_version, partitions_pending: pending }))
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        let topic = convert::topic_ref(request.topic, &request.topic_id).map_err(status)?;
        let metadata_version = self.broker.topics().delete(&topic).await.map_err(status)?;
        Ok(Response::new(v1::DeleteTopicResponse { metadata_version }))
    }

    async fn list_deleted_topics(
        &self,
        request: Request<v1::ListDeletedTopicsRequest>,
    ) -> Result<Response<v1::ListDeletedTopicsResponse>, Status> {
        let rights = self.access.admit(&request, &self.broker)?;
        self.broker.cluster().wait_for_version(request.get_ref().min_metadata_version).await.map_err(status)?;
        let kept =
            self.broker.topics().restorable().into_iter().filter(|topic| rights.lists_topic(&topic.name));
        let topics = kept.map(|topic| v1::DeletedTopic {
            name: topic.name,
            topic_id: topic.id.to_string(),
            partitions: topic.partitions,
            deleted_at_ms: topic.deleted_at.0,
            kept_until_ms: topic.kept_until.0,
        });
        Ok(Response::new(v1::ListDeletedTopicsResponse { topics: topics.collect() }))
    }

    async fn undelete_topic(
        &self,
        request: Request<v1::UndeleteTopicRequest>,
    ) -> Result<Response<v1::UndeleteTopicResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        let deleted = convert::topic_ref(request.topic, &request.topic_id).map_err(status)?;
        let name = if request.new_name.is_empty() { deleted.name.clone() } else { request.new_name };
        let (id, metadata_version) = self.broker.topics().undelete(&deleted, name).await.map_err(status)?;
        Ok(Response::new(v1::UndeleteTopicResponse { metadata_version, topic_id: id.to_string() }))
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        let forwarding = self.forwarding.on_behalf_of(&self.access.admit(&request, &self.broker)?);
        let origin = Origin::of(&request);
        let deleted = delete_records(&self.broker, &forwarding, origin, request.into_inner()).await;
        deleted.map(Response::new).map_err(status)
    }

    async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let version = request.into_inner().min_metadata_version;
        self.broker.cluster().wait_for_version(version).await.map_err(status)?;
        let cluster = self.broker.cluster().describe().map_err(status)?;
        let nodes = cluster.nodes.into_iter();
        let recoveries = cluster.recoveries.into_iter().map(|recovery| v1::ClusterRecovery {
            cluster_id_before: recovery.was.to_string(),
            node_id: recovery.node.0,
            at_ms: recovery.at.0,
        });
        Ok(Response::new(v1::DescribeClusterResponse {
            cluster_id: cluster.cluster_id.to_string(),
            nodes: nodes.map(|(node, address)| v1::NodeDescription { node_id: node.0, address }).collect(),
            controller_node_id: cluster.controller.map(|node| node.0),
            metadata_version: cluster.metadata_version,
            answering_node_id: cluster.answering_node.0,
            server_version: env!("CARGO_PKG_VERSION").to_owned(),
            recoveries: recoveries.collect(),
            external_addresses: cluster.external_addresses.into_iter().collect(),
        }))
    }

    async fn get_cluster_status(
        &self,
        request: Request<v1::GetClusterStatusRequest>,
    ) -> Result<Response<v1::GetClusterStatusResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let version = request.into_inner().min_metadata_version;
        self.broker.cluster().wait_for_version(version).await.map_err(status)?;
        let told = self.broker.admin().cluster_status().await.map_err(status)?;
        Ok(Response::new(cluster_admin::cluster_status(told)))
    }

    async fn describe_node(
        &self,
        request: Request<v1::DescribeNodeRequest>,
    ) -> Result<Response<v1::DescribeNodeResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        self.broker.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let described = self.broker.admin().describe_node(NodeId(request.node_id)).await.map_err(status)?;
        Ok(Response::new(cluster_admin::node_description(described)))
    }

    async fn set_node_mode(
        &self,
        request: Request<v1::SetNodeModeRequest>,
    ) -> Result<Response<v1::SetNodeModeResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        let mode = cluster_admin::wanted_mode(request.mode()).map_err(status)?;
        let set = self.broker.admin().set_node_mode(NodeId(request.node_id), mode).await;
        let metadata_version = set.map_err(status)?;
        Ok(Response::new(v1::SetNodeModeResponse { metadata_version }))
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let removal = cluster_admin::removal(&request.into_inner()).map_err(status)?;
        let metadata_version = self.broker.admin().remove_node(removal).await.map_err(status)?;
        Ok(Response::new(v1::RemoveNodeResponse { metadata_version }))
    }

    async fn replace_node(
        &self,
        request: Request<v1::ReplaceNodeRequest>,
    ) -> Result<Response<v1::ReplaceNodeResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        let incarnation = cluster_admin::incarnation(&request.incarnation).map_err(status)?;
        let allowed = self.broker.admin().allow_replacement(NodeId(request.node_id), incarnation).await;
        Ok(Response::new(v1::ReplaceNodeResponse { metadata_version: allowed.map_err(status)? }))
    }

    async fn describe_cluster_settings(
        &self,
        request: Request<v1::DescribeClusterSettingsRequest>,
    ) -> Result<Response<v1::DescribeClusterSettingsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        self.broker.cluster().wait_for_version(request.get_ref().min_metadata_version).await.map_err(status)?;
        let settings = self.broker.cluster().cluster_settings().into_iter().map(config).collect();
        Ok(Response::new(v1::DescribeClusterSettingsResponse { settings }))
    }

    async fn alter_cluster_settings(
        &self,
        request: Request<v1::AlterClusterSettingsRequest>,
    ) -> Result<Response<v1::AlterClusterSettingsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        let changes = SettingChanges { set: request.set.into_iter().collect(), reset: request.reset };
        let altered = self.broker.cluster().alter_settings(SettingsScope::Cluster, changes, false).await;
        Ok(Response::new(v1::AlterClusterSettingsResponse { metadata_version: altered.map_err(status)? }))
    }

    async fn unpin_partitions(
        &self,
        request: Request<v1::UnpinPartitionsRequest>,
    ) -> Result<Response<v1::UnpinPartitionsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let topic = Some(request.into_inner().topic).filter(|name| !name.is_empty()).map(TopicRef::named);
        let (metadata_version, partitions) = self.broker.admin().unpin(topic).await.map_err(status)?;
        Ok(Response::new(v1::UnpinPartitionsResponse { metadata_version, partitions: count(partitions) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        let partition = convert::partition_ref(request.topic, &request.topic_id, request.partition);
        let partition = partition.map_err(status)?;
        let led = self.broker.admin().transfer_leader(&partition, NodeId(request.to_node_id)).await;
        let metadata_version = led.map_err(status)?;
        Ok(Response::new(v1::TransferLeaderResponse { metadata_version }))
    }

    async fn plan_reassignment(
        &self,
        request: Request<v1::PlanReassignmentRequest>,
    ) -> Result<Response<v1::PlanReassignmentResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        self.broker.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let goal = cluster_admin::goal(request).map_err(status)?;
        let planned = self.broker.admin().plan_reassignment(goal).await.map_err(status)?;
        Ok(Response::new(cluster_admin::planned(planned)))
    }

    async fn apply_reassignment(
        &self,
        request: Request<v1::ApplyReassignmentRequest>,
    ) -> Result<Response<v1::ApplyReassignmentResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let request = request.into_inner();
        let plan = cluster_admin::plan(request.plan).map_err(status)?;
        let applied = self.broker.admin().apply_reassignment(plan, request.validate_only).await;
        let metadata_version = applied.map_err(status)?;
        Ok(Response::new(v1::ApplyReassignmentResponse { metadata_version }))
    }

    async fn list_reassignments(
        &self,
        request: Request<v1::ListReassignmentsRequest>,
    ) -> Result<Response<v1::ListReassignmentsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let version = request.into_inner().min_metadata_version;
        self.broker.cluster().wait_for_version(version).await.map_err(status)?;
        let (moving, metadata_version) = self.broker.admin().list_reassignments().await;
        let reassignments = moving.into_iter().map(cluster_admin::reassignment).collect();
        Ok(Response::new(v1::ListReassignmentsResponse { reassignments, metadata_version }))
    }

    async fn cancel_reassignments(
        &self,
        request: Request<v1::CancelReassignmentsRequest>,
    ) -> Result<Response<v1::CancelReassignmentsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let selection = cluster_admin::selection(request.into_inner()).map_err(status)?;
        let turned = self.broker.admin().cancel_reassignments(selection).await;
        let (metadata_version, turned) = turned.map_err(status)?;
        let cancelled = turned.into_iter().map(cluster_admin::selected).collect();
        Ok(Response::new(v1::CancelReassignmentsResponse { metadata_version, cancelled }))
    }
}

fn summary(topic: TopicSummary) -> v1::TopicSummary {
    v1::TopicSummary {
        name: topic.name,
        topic_id: topic.id.to_string(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        internal: topic.internal,
    }
}

fn description(topic: TopicDescription) -> v1::TopicDescription {
    let configs = TopicConfig::describe(&topic.configs, &topic.changed_defaults.effective());
    v1::TopicDescription {
        name: topic.summary.name,
        topic_id: topic.summary.id.to_string(),
        replication_factor: topic.summary.replication_factor,
        internal: topic.summary.internal,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        configs: configs.into_iter().map(config).collect(),
    }
}

fn partition(partition: PartitionDescription) -> v1::PartitionDescription {
    let (offsets, error) = match partition.offsets {
        None => (None, None),
        Some(Err(error)) => (None, Some(detail(error))),
        Some(Ok(offsets)) => {
            let offsets = v1::PartitionOffsets {
                log_start_offset: offsets.log_start.0,
                high_watermark: offsets.high_watermark.0,
                size_bytes: offsets.size_bytes,
            };
            (Some(offsets), None)
        }
    };
    v1::PartitionDescription {
        partition: partition.partition.0,
        leader_node_id: partition.leader.map(|node| node.0),
        leader_epoch: partition.leader_epoch,
        replica_node_ids: partition.replicas.into_iter().map(|node| node.0).collect(),
        replicas: partition.states.iter().map(replica).collect(),
        leaving_node_ids: partition.leaving.into_iter().map(|node| node.0).collect(),
        offsets,
        error,
    }
}

fn config(entry: ConfigEntry) -> v1::ConfigEntry {
    let source = match entry.source {
        ConfigSource::Default => v1::ConfigSource::Default,
        ConfigSource::Cluster => v1::ConfigSource::Cluster,
        ConfigSource::Topic => v1::ConfigSource::Topic,
    };
    v1::ConfigEntry { name: entry.setting.name.to_owned(), value: entry.value, source: source.into() }
}
