//! The `AdminService`: topics, nodes and replica placement.

mod cluster_admin;

use std::net::SocketAddr;

use highwater_gateway::convert::broker_error::status;
use highwater_gateway::convert::node_report::count;
use highwater_gateway::convert::topic_description::config;
use highwater_gateway::{
    AddPartitions, AddedPartitions, AlterTopic, CreateTopic, ListTopics, SettingChanges, SettingsScope,
    TopicRef, TopicSummary, convert, to,
};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_server::AdminService;
use highwater_types::{Gather as _, NamePart, NodeId, limits};
use http::uri::Authority;
use tonic::{Request, Response, Status};

use crate::Api;
use crate::backup_service::backup_status;
use crate::call_layer::record_topic;

#[highwater_macros::grpc_service]
impl AdminService for Api {
    async fn create_topic(
        &self,
        request: Request<v1::CreateTopicRequest>,
    ) -> Result<Response<v1::CreateTopicResponse>, Status> {
        let session = self.session(&request);
        let grant = session
            .grant_change(to::CreateTopic, &request.get_ref().name, request.get_ref().validate_only)
            .map_err(status)?;
        let wait_max = convert::wait_max(request.metadata());
        let request = request.into_inner();
        record_topic(&request.name);
        let create = CreateTopic {
            name: request.name,
            partitions: Some(request.partitions).filter(|&partitions| partitions != 0),
            replication_factor: Some(request.replication_factor).filter(|&replicas| replicas != 0),
            placement: None,
            configs: request.configs.into_iter().gather(),
            validate_only: request.validate_only,
            wait_max,
        };
        let created = grant.create(create).await.map_err(status)?;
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
        let session = self.session(&request);
        let request = request.into_inner();
        self.gateway.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let limit = convert::bytes_or(request.page_size, limits::TOPICS_PER_PAGE_MAX);
        let asked = ListTopics {
            name_prefix: request.name_prefix,
            name_part: NamePart::new(&request.name_contains),
            include_internal: request.include_internal,
            after: Some(request.page_token).filter(|token| !token.is_empty()),
            limit: limit.min(limits::TOPICS_PER_PAGE_MAX),
        };
        let listed = session.list_topics(&asked);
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
        self.session(&request).describe_topics(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn alter_topic_configs(
        &self,
        request: Request<v1::AlterTopicConfigsRequest>,
    ) -> Result<Response<v1::AlterTopicConfigsResponse>, Status> {
        let session = self.session(&request);
        let grant = session
            .grant_change(to::AlterTopicSettings, &request.get_ref().topic, request.get_ref().validate_only)
            .map_err(status)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        let alter = AlterTopic {
            topic: convert::topic_ref(request.topic, &request.topic_id).map_err(status)?,
            set: request.set.into_iter().gather(),
            reset: request.reset,
            validate_only: request.validate_only,
        };
        let metadata_version = grant.alter(alter).await.map_err(status)?;
        Ok(Response::new(v1::AlterTopicConfigsResponse { metadata_version }))
    }

    async fn add_partitions(
        &self,
        request: Request<v1::AddPartitionsRequest>,
    ) -> Result<Response<v1::AddPartitionsResponse>, Status> {
        let session = self.session(&request);
        let grant = session
            .grant_change(to::AddPartitions, &request.get_ref().topic, request.get_ref().validate_only)
            .map_err(status)?;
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
        let AddedPartitions { metadata_version, pending } = grant.add_partitions(add).await.map_err(status)?;
        Ok(Response::new(v1::AddPartitionsResponse { metadata_version, partitions_pending: pending }))
    }

    async fn delete_topic(
        &self,
        request: Request<v1::DeleteTopicRequest>,
    ) -> Result<Response<v1::DeleteTopicResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant_deletion(&request.get_ref().topic).map_err(status)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        let topic = convert::topic_ref(request.topic, &request.topic_id).map_err(status)?;
        let metadata_version = grant.delete(topic.id).await.map_err(status)?;
        Ok(Response::new(v1::DeleteTopicResponse { metadata_version }))
    }

    async fn list_deleted_topics(
        &self,
        request: Request<v1::ListDeletedTopicsRequest>,
    ) -> Result<Response<v1::ListDeletedTopicsResponse>, Status> {
        let session = self.session(&request);
        self.gateway
            .cluster()
            .wait_for_version(request.get_ref().min_metadata_version)
            .await
            .map_err(status)?;
        let topics = session.restorable_topics().into_iter().map(|topic| v1::DeletedTopic {
            name: topic.name,
            topic_id: topic.id.to_string(),
            partitions: topic.partitions,
            deleted_at_ms: topic.deleted_at.0,
            kept_until_ms: topic.kept_until.0,
            virtual_host: topic.queue.as_ref().map(|(host, _)| host.to_string()).unwrap_or_default(),
            queue: topic.queue.map(|(_, name)| name).unwrap_or_default(),
        });
        Ok(Response::new(v1::ListDeletedTopicsResponse { topics: topics.collect() }))
    }

    async fn undelete_topic(
        &self,
        request: Request<v1::UndeleteTopicRequest>,
    ) -> Result<Response<v1::UndeleteTopicResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant_deletion(&request.get_ref().topic).map_err(status)?;
        let request = request.into_inner();
        record_topic(&request.topic);
        let deleted = convert::topic_ref(request.topic, &request.topic_id).map_err(status)?;
        let new_name = Some(request.new_name).filter(|name| !name.is_empty());
        let (id, metadata_version) = grant.undelete(deleted.id, new_name).await.map_err(status)?;
        Ok(Response::new(v1::UndeleteTopicResponse { metadata_version, topic_id: id.to_string() }))
    }

    async fn erase_key(
        &self,
        request: Request<v1::EraseKeyRequest>,
    ) -> Result<Response<v1::EraseKeyResponse>, Status> {
        self.session(&request).erase_key(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn compact_partition(
        &self,
        request: Request<v1::CompactPartitionRequest>,
    ) -> Result<Response<v1::CompactPartitionResponse>, Status> {
        self.session(&request).compact_partition(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn describe_compaction(
        &self,
        request: Request<v1::DescribeCompactionRequest>,
    ) -> Result<Response<v1::DescribeCompactionResponse>, Status> {
        self.session(&request)
            .describe_compaction(request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        self.session(&request).delete_records(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        // Every client needs the addresses of the nodes, so a login is enough.
        self.gateway
            .cluster()
            .wait_for_version(request.get_ref().min_metadata_version)
            .await
            .map_err(status)?;
        let mut cluster = self.gateway.cluster().describe().map_err(status)?;
        // A single node that advertises all its addresses is to be reached where the client has reached it already,
        // also through a port that a container engine has chosen.
        if let ([(_, own)], Some(dialled)) = (&cluster.nodes[..], request.extensions().get::<Authority>())
            && own.parse::<SocketAddr>().is_ok_and(|own| own.ip().is_unspecified())
        {
            cluster.external_addresses = vec![(own.clone(), dialled.to_string())];
        }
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
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "GetClusterStatus").map_err(status)?;
        let version = request.into_inner().min_metadata_version;
        session.cluster().wait_for_version(version).await.map_err(status)?;
        let (told, backup) = (grant.cluster_status().await.map_err(status)?, grant.backup_status().await);
        Ok(Response::new(cluster_admin::cluster_status(told, backup.map(backup_status))))
    }

    async fn describe_node(
        &self,
        request: Request<v1::DescribeNodeRequest>,
    ) -> Result<Response<v1::DescribeNodeResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "DescribeNode").map_err(status)?;
        let request = request.into_inner();
        session.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let described = grant.describe_node(NodeId(request.node_id)).await.map_err(status)?;
        Ok(Response::new(cluster_admin::node_description(described)))
    }

    async fn set_node_mode(
        &self,
        request: Request<v1::SetNodeModeRequest>,
    ) -> Result<Response<v1::SetNodeModeResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "SetNodeMode").map_err(status)?;
        let request = request.into_inner();
        let mode = cluster_admin::wanted_mode(request.mode()).map_err(status)?;
        let set = grant.set_node_mode(NodeId(request.node_id), mode).await;
        let metadata_version = set.map_err(status)?;
        Ok(Response::new(v1::SetNodeModeResponse { metadata_version }))
    }

    async fn remove_node(
        &self,
        request: Request<v1::RemoveNodeRequest>,
    ) -> Result<Response<v1::RemoveNodeResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "RemoveNode").map_err(status)?;
        let removal = cluster_admin::removal(&request.into_inner()).map_err(status)?;
        let metadata_version = grant.remove_node(removal).await.map_err(status)?;
        Ok(Response::new(v1::RemoveNodeResponse { metadata_version }))
    }

    async fn prepare_stop(
        &self,
        request: Request<v1::PrepareStopRequest>,
    ) -> Result<Response<v1::PrepareStopResponse>, Status> {
        let session = self.session(&request);
        let progress = session.grant(to::AlterCluster, "PrepareStop").map_err(status)?.prepare_stop().await;
        Ok(Response::new(cluster_admin::stop_progress(session.cluster().identity().1, progress)))
    }

    async fn advertise(
        &self,
        request: Request<v1::AdvertiseRequest>,
    ) -> Result<Response<v1::AdvertiseResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "Advertise").map_err(status)?;
        let advertised = grant.advertise_kafka_external(request.into_inner().kafka_external_address).await;
        Ok(Response::new(v1::AdvertiseResponse { metadata_version: advertised.map_err(status)? }))
    }

    async fn replace_node(
        &self,
        request: Request<v1::ReplaceNodeRequest>,
    ) -> Result<Response<v1::ReplaceNodeResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "ReplaceNode").map_err(status)?;
        let request = request.into_inner();
        let incarnation = cluster_admin::incarnation(&request.incarnation).map_err(status)?;
        let allowed = grant.allow_replacement(NodeId(request.node_id), incarnation).await;
        Ok(Response::new(v1::ReplaceNodeResponse { metadata_version: allowed.map_err(status)? }))
    }

    async fn describe_cluster_settings(
        &self,
        request: Request<v1::DescribeClusterSettingsRequest>,
    ) -> Result<Response<v1::DescribeClusterSettingsResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeClusterSettings, "DescribeClusterSettings").map_err(status)?;
        session.cluster().wait_for_version(request.get_ref().min_metadata_version).await.map_err(status)?;
        let settings = grant.cluster_settings().into_iter().map(config).collect();
        Ok(Response::new(v1::DescribeClusterSettingsResponse { settings }))
    }

    async fn alter_cluster_settings(
        &self,
        request: Request<v1::AlterClusterSettingsRequest>,
    ) -> Result<Response<v1::AlterClusterSettingsResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterClusterSettings, "AlterClusterSettings").map_err(status)?;
        let request = request.into_inner();
        let changes = SettingChanges { set: request.set.into_iter().gather(), reset: request.reset };
        let altered = grant.alter_settings(SettingsScope::Cluster, changes, false).await;
        Ok(Response::new(v1::AlterClusterSettingsResponse { metadata_version: altered.map_err(status)? }))
    }

    async fn unpin_partitions(
        &self,
        request: Request<v1::UnpinPartitionsRequest>,
    ) -> Result<Response<v1::UnpinPartitionsResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "UnpinPartitions").map_err(status)?;
        let topic = Some(request.into_inner().topic).filter(|name| !name.is_empty()).map(TopicRef::named);
        let (metadata_version, partitions) = grant.unpin(topic).await.map_err(status)?;
        Ok(Response::new(v1::UnpinPartitionsResponse { metadata_version, partitions: count(partitions) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "TransferLeader").map_err(status)?;
        let request = request.into_inner();
        let partition = convert::partition_ref(request.topic, &request.topic_id, request.partition);
        let partition = partition.map_err(status)?;
        let led = grant.transfer_leader(&partition, NodeId(request.to_node_id)).await;
        let metadata_version = led.map_err(status)?;
        Ok(Response::new(v1::TransferLeaderResponse { metadata_version }))
    }

    async fn recover_partition(
        &self,
        request: Request<v1::RecoverPartitionRequest>,
    ) -> Result<Response<v1::RecoverPartitionResponse>, Status> {
        self.session(&request).recover_partition(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn plan_reassignment(
        &self,
        request: Request<v1::PlanReassignmentRequest>,
    ) -> Result<Response<v1::PlanReassignmentResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "PlanReassignment").map_err(status)?;
        let request = request.into_inner();
        session.cluster().wait_for_version(request.min_metadata_version).await.map_err(status)?;
        let goal = cluster_admin::goal(request).map_err(status)?;
        let planned = grant.plan_reassignment(goal).await.map_err(status)?;
        Ok(Response::new(cluster_admin::planned(planned)))
    }

    async fn apply_reassignment(
        &self,
        request: Request<v1::ApplyReassignmentRequest>,
    ) -> Result<Response<v1::ApplyReassignmentResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "ApplyReassignment").map_err(status)?;
        let request = request.into_inner();
        let plan = cluster_admin::plan(request.plan).map_err(status)?;
        let applied = grant.apply_reassignment(plan, request.validate_only).await;
        let metadata_version = applied.map_err(status)?;
        Ok(Response::new(v1::ApplyReassignmentResponse { metadata_version }))
    }

    async fn list_reassignments(
        &self,
        request: Request<v1::ListReassignmentsRequest>,
    ) -> Result<Response<v1::ListReassignmentsResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::DescribeCluster, "ListReassignments").map_err(status)?;
        let version = request.into_inner().min_metadata_version;
        session.cluster().wait_for_version(version).await.map_err(status)?;
        let (moving, metadata_version) = grant.list_reassignments().await;
        let reassignments = moving.into_iter().map(cluster_admin::reassignment).collect();
        Ok(Response::new(v1::ListReassignmentsResponse { reassignments, metadata_version }))
    }

    async fn cancel_reassignments(
        &self,
        request: Request<v1::CancelReassignmentsRequest>,
    ) -> Result<Response<v1::CancelReassignmentsResponse>, Status> {
        let session = self.session(&request);
        let grant = session.grant(to::AlterCluster, "CancelReassignments").map_err(status)?;
        let selection = cluster_admin::selection(request.into_inner()).map_err(status)?;
        let turned = grant.cancel_reassignments(selection).await;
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
