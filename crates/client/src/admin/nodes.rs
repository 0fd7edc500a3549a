//! Administration of nodes and replica placement. Each method makes one API call.
//!
//! Each call sets a desired state, so changes are idempotent. If a server is unreachable, the client retries
//! the call on the next server.

use std::future::Future;

use highwater_proto::v1::{
    AdvertiseRequest, AdvertiseResponse, AlterClusterSettingsRequest, AlterClusterSettingsResponse,
    ApplyReassignmentRequest, ApplyReassignmentResponse, CancelReassignmentsRequest,
    CancelReassignmentsResponse, ConfigEntry, DescribeClusterSettingsRequest, DescribeNodeRequest,
    DescribeNodeResponse, GetClusterStatusRequest, GetClusterStatusResponse, GetNodeDiagnosticsRequest,
    GetNodeDiagnosticsResponse, ListReassignmentsRequest, ListReassignmentsResponse, PlanReassignmentRequest,
    PlanReassignmentResponse, PrepareStopRequest, PrepareStopResponse, RecoverPartitionRequest,
    RecoverPartitionResponse, RemoveNodeRequest, RemoveNodeResponse, ReplaceNodeRequest, ReplaceNodeResponse,
    SetNodeModeRequest, SetNodeModeResponse, TransferLeaderRequest, TransferLeaderResponse,
    UnpinPartitionsRequest, UnpinPartitionsResponse, plan_reassignment_request,
};
use highwater_types::NodeId;
use tonic::{Response, Status};

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;

/// Defines a method for an idempotent API call.
macro_rules! repeatable {
    ($(#[$doc:meta])* $name:ident, $request:ty, $response:ty) => {
        $(#[$doc])*
        ///
        /// Safe to retry. Not cancel-safe: if the future is dropped, the change may still be applied.
        ///
        /// # Errors
        /// Returns an error if the cluster rejects the request or is unreachable.
        pub async fn $name(&self, request: $request) -> Result<$response, ClientError> {
            let call = |server: Server| {
                let request = request.clone();
                async move { server.admin().$name(request).await }
            };
            // Use a read to find a responsive server first. A change sent to a hung server would block until
            // the timeout.
            self.cluster.find_live().await?;
            let response = self.cluster.connections.call_any(call).await?;
            self.cluster.saw_metadata_version(response.metadata_version);
            Ok(response)
        }
    };
}

impl Admin {
    repeatable!(
        /// Sets a node's mode. [`Admin::describe_node`] reports the progress.
        set_node_mode,
        SetNodeModeRequest,
        SetNodeModeResponse
    );
    repeatable!(
        /// Permanently removes a node from the cluster.
        remove_node,
        RemoveNodeRequest,
        RemoveNodeResponse
    );
    repeatable!(
        /// Makes a replica the preferred leader of its partition. Returns once the replica leads the partition.
        transfer_leader,
        TransferLeaderRequest,
        TransferLeaderResponse
    );
    repeatable!(
        /// Finds the replica from which a partition without a majority can continue, and continues from it if the request
        /// accepts its end.
        recover_partition,
        RecoverPartitionRequest,
        RecoverPartitionResponse
    );
    repeatable!(
        /// Starts all replica moves in a plan, or none of them. [`Admin::list_reassignments`] reports the
        /// progress.
        apply_reassignment,
        ApplyReassignmentRequest,
        ApplyReassignmentResponse
    );
    repeatable!(
        /// Cancels replica moves. The partitions return to their previous replicas.
        cancel_reassignments,
        CancelReassignmentsRequest,
        CancelReassignmentsResponse
    );

    repeatable!(
        /// Lets the balancer move partitions again that an operator has placed.
        unpin_partitions,
        UnpinPartitionsRequest,
        UnpinPartitionsResponse
    );
    repeatable!(
        /// Gives up the data of a node that does not answer, so that an empty data directory may take its place.
        replace_node,
        ReplaceNodeRequest,
        ReplaceNodeResponse
    );
    repeatable!(
        /// Sets settings of the cluster, or resets them to their defaults.
        alter_cluster_settings,
        AlterClusterSettingsRequest,
        AlterClusterSettingsResponse
    );

    repeatable!(
        /// Changes the address that a single node tells the clients of its external Kafka listener.
        advertise,
        AdvertiseRequest,
        AdvertiseResponse
    );

    /// Tells the current server that it is about to be stopped, and returns what that still waits for. Give the client
    /// only this server, and use it for nothing else. Safe to retry.
    ///
    /// # Errors
    /// Returns an error if the node rejects the request or is unreachable.
    pub async fn prepare_stop(&self) -> Result<PrepareStopResponse, ClientError> {
        let call = |server: Server| async move { server.admin().prepare_stop(PrepareStopRequest {}).await };
        self.cluster.connections.call_once(call).await
    }

    /// Returns the settings of the cluster that can be changed while it runs. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn cluster_settings(&self) -> Result<Vec<ConfigEntry>, ClientError> {
        let request =
            DescribeClusterSettingsRequest { min_metadata_version: self.cluster.metadata_version_min() };
        Ok(self
            .cluster
            .connections
            .read_any(|server: Server| async move { server.admin().describe_cluster_settings(request).await })
            .await?
            .settings)
    }

    /// Returns the state of all nodes and a list of unhealthy partitions. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable. Individual unreachable nodes
    /// are reported in the response.
    pub async fn cluster_status(&self) -> Result<GetClusterStatusResponse, ClientError> {
        let request = GetClusterStatusRequest { min_metadata_version: self.cluster.metadata_version_min() };
        self.survey(|server: Server| async move { server.admin().get_cluster_status(request).await }).await
    }

    /// Returns a node's settings, metrics and recent problems. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request, or if that node is unreachable or older than 0.6.0.
    pub async fn node_diagnostics(&self, node: NodeId) -> Result<GetNodeDiagnosticsResponse, ClientError> {
        let request = GetNodeDiagnosticsRequest { node_id: node.0 };
        let call = |server: Server| async move { server.monitor().get_node_diagnostics(request).await };
        self.cluster.connections.call_any(call).await
    }

    /// Returns a node's state and, if the node is being drained or removed, the remaining work. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node does not exist, or if the cluster rejects the request or is unreachable.
    pub async fn describe_node(&self, node: NodeId) -> Result<DescribeNodeResponse, ClientError> {
        let min_metadata_version = self.cluster.metadata_version_min();
        let request = DescribeNodeRequest { node_id: node.0, min_metadata_version };
        self.survey(|server: Server| async move { server.admin().describe_node(request).await }).await
    }

    /// Plans replica moves for [`Admin::apply_reassignment`] without changing anything. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn plan_reassignment(
        &self,
        goal: plan_reassignment_request::Goal,
    ) -> Result<PlanReassignmentResponse, ClientError> {
        let min_metadata_version = self.cluster.metadata_version_min();
        let request = PlanReassignmentRequest { goal: Some(goal), min_metadata_version };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.admin().plan_reassignment(request).await }
        };
        self.survey(call).await
    }

    /// Returns the replica moves in progress. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_reassignments(&self) -> Result<ListReassignmentsResponse, ClientError> {
        let request = ListReassignmentsRequest { min_metadata_version: self.cluster.metadata_version_min() };
        self.survey(|server: Server| async move { server.admin().list_reassignments(request).await }).await
    }

    async fn survey<T, F>(&self, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.cluster.connections.survey(call).await
    }
}
