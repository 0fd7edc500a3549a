//! The `ClusterService`, called by other nodes. Replication uses separate connections.

pub(crate) mod metadata_quorum;

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use highwater_broker::{Broker, BrokerError, LeadersUpdate};
use highwater_gateway::access::Rights;
use highwater_gateway::convert;
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::convert::node_report::{full_report, read_location, topic_bytes, write_location};
use highwater_gateway::forward::Origin;
use highwater_gateway::{Gateway, Session, grpc_server};
use highwater_grpc_api::StartingNode;
use highwater_proto::internal::v1;
use highwater_proto::internal::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use highwater_readers::Readers;
use highwater_types::{ErrorCode, Incarnation, NodeId, PartitionId, Term};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use self::metadata_quorum::write_quorum;
use crate::bootstrap::Bootstrap;

/// Implements the `ClusterService`.
pub(crate) struct Cluster {
    /// `None` while the node is starting. It then only says who it is, and accepts a cluster assignment.
    pub(crate) broker: Option<Arc<Broker>>,
    /// `None` for the same time.
    pub(crate) gateway: Option<Gateway>,
    /// `None` for the same time.
    pub(crate) readers: Option<Readers>,
    pub(crate) bootstrap: Arc<Bootstrap>,
    pub(crate) stopping: CancellationToken,
}

impl Cluster {
    pub(crate) fn into_routes(self) -> Routes {
        Routes::new(grpc_server!(ClusterServiceServer, self))
    }

    fn broker(&self) -> Result<&Broker, Status> {
        self.broker.as_deref().ok_or_else(|| status(self.bootstrap.unavailable()))
    }

    /// Acts for the client whose request another node is serving.
    fn session<T>(&self, request: &Request<T>) -> Result<Session, Status> {
        let rights = request.extensions().get::<Rights>().cloned();
        let (gateway, rights) =
            self.gateway.as_ref().zip(rights).ok_or_else(|| status(self.bootstrap.unavailable()))?;
        Ok(gateway.session(rights, Origin::of(request)))
    }

    /// Checks that a node with a certificate speaks only for itself on the client port.
    fn check_sender(&self, starting: Option<StartingNode>, node: NodeId) -> Result<(), Status> {
        let Some(StartingNode { node: Some(certified), issued_at }) = starting else { return Ok(()) };
        if certified != node {
            let message = format!("node {certified} cannot speak for node {node}");
            return Err(status(BrokerError::new(ErrorCode::AccessDenied, message)));
        }
        self.broker()?.cluster().check_node_certificate(node, issued_at).map_err(status)
    }
}

#[highwater_macros::grpc_service]
impl ClusterService for Cluster {
    async fn identify(
        &self,
        request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::IdentifyResponse>, Status> {
        if let Some(invitation) = request.into_inner().invitation {
            self.bootstrap.receive_invitation(invitation);
        }
        Ok(Response::new(self.bootstrap.response()))
    }

    async fn birth(&self, request: Request<v1::BirthRequest>) -> Result<Response<v1::BirthResponse>, Status> {
        self.bootstrap.assign_cluster(request.into_inner()).await.map_err(status)?;
        Ok(Response::new(v1::BirthResponse {}))
    }

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        let starting = request.extensions().get::<StartingNode>().copied();
        let v1::ProposeRequest { cluster_id, command } = request.into_inner();
        let cluster = convert::cluster_id(&cluster_id).map_err(status)?;
        if let Some(StartingNode { node, issued_at }) = starting {
            let admitted =
                self.broker()?.cluster().admit_registration(cluster, node, issued_at, &command).await;
            admitted.map_err(status)?;
        }
        self.broker()?.admin().check_newcomer(cluster, &command).await.map_err(status)?;
        let proposed = self.broker()?.cluster().receive_proposal(cluster, command).await.map_err(status)?;
        let (response, metadata_version) = (proposed.response, proposed.metadata_version);
        Ok(Response::new(v1::ProposeResponse { response, metadata_version }))
    }

    async fn spare_data(
        &self,
        request: Request<v1::SpareDataRequest>,
    ) -> Result<Response<v1::SpareDataResponse>, Status> {
        let starting = request.extensions().get::<StartingNode>().copied();
        let v1::SpareDataRequest { cluster_id, node_id, incarnation } = request.into_inner();
        let cluster = convert::cluster_id(&cluster_id).map_err(status)?;
        let (node, incarnation) = (NodeId(node_id), Incarnation(incarnation));
        self.check_sender(starting, node)?;
        self.broker()?.admin().allow_discarding_data(cluster, node, incarnation).await.map_err(status)?;
        Ok(Response::new(v1::SpareDataResponse {}))
    }

    async fn find_nodes(
        &self,
        request: Request<v1::FindNodesRequest>,
    ) -> Result<Response<v1::FindNodesResponse>, Status> {
        let starting = request.extensions().get::<StartingNode>().copied();
        let v1::FindNodesRequest { cluster_id, sender } = request.into_inner();
        let (cluster, sender) =
            (convert::cluster_id(&cluster_id).map_err(status)?, read_location(sender.unwrap_or_default()));
        self.check_sender(starting, sender.node)?;
        let nodes = self.broker()?.cluster().exchange_locations(cluster, &sender).map_err(status)?;
        Ok(Response::new(v1::FindNodesResponse { nodes: nodes.iter().map(write_location).collect() }))
    }

    async fn report_node(
        &self,
        _request: Request<v1::ReportNodeRequest>,
    ) -> Result<Response<v1::ReportNodeResponse>, Status> {
        let (_, node) = self.broker()?.cluster().identity();
        Ok(Response::new(full_report(node, &self.broker()?.admin().node_report().await)))
    }

    async fn await_metadata(
        &self,
        request: Request<v1::AwaitMetadataRequest>,
    ) -> Result<Response<v1::AwaitMetadataResponse>, Status> {
        self.broker()?.cluster().wait_for_version(request.get_ref().metadata_version).await.map_err(status)?;
        Ok(Response::new(v1::AwaitMetadataResponse {}))
    }

    async fn call_coordinator(
        &self,
        request: Request<v1::CallCoordinatorRequest>,
    ) -> Result<Response<v1::CallCoordinatorResponse>, Status> {
        let answer =
            self.broker()?.transactions().serve_call(request.into_inner().call).await.map_err(status)?;
        Ok(Response::new(v1::CallCoordinatorResponse { answer }))
    }

    async fn call_backups(
        &self,
        request: Request<v1::CallBackupsRequest>,
    ) -> Result<Response<v1::CallBackupsResponse>, Status> {
        let answer = self.broker()?.backups().serve_call(request.into_inner().call).await.map_err(status)?;
        Ok(Response::new(v1::CallBackupsResponse { answer }))
    }

    async fn use_browser_login(
        &self,
        request: Request<v1::UseBrowserLoginRequest>,
    ) -> Result<Response<v1::UseBrowserLoginResponse>, Status> {
        let gateway = self.gateway.as_ref().ok_or_else(|| status(self.bootstrap.unavailable()))?;
        gateway.browser_logins().use_here(request.into_inner()).map(Response::new).map_err(status)
    }

    async fn append_batches(
        &self,
        request: Request<v1::AppendBatchesRequest>,
    ) -> Result<Response<v1::AppendBatchesResponse>, Status> {
        self.session(&request)?.append_batches(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn read_key(
        &self,
        request: Request<v1::ReadKeyRequest>,
    ) -> Result<Response<v1::ReadKeyResponse>, Status> {
        let readers = self.readers.as_ref().ok_or_else(|| status(self.bootstrap.unavailable()))?;
        readers
            .session(self.session(&request)?)
            .read_key(request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn write_markers(
        &self,
        request: Request<v1::WriteMarkersRequest>,
    ) -> Result<Response<v1::WriteMarkersResponse>, Status> {
        let unwritten =
            self.broker()?.transactions().serve_markers(request.into_inner().markers).await.map_err(status)?;
        Ok(Response::new(v1::WriteMarkersResponse { unwritten }))
    }

    async fn describe_metadata_quorum(
        &self,
        _request: Request<v1::DescribeMetadataQuorumRequest>,
    ) -> Result<Response<v1::DescribeMetadataQuorumResponse>, Status> {
        Ok(Response::new(write_quorum(self.broker()?.admin().own_metadata_quorum().map_err(status)?)))
    }

    type FollowLeadersStream = BoxStream<'static, Result<v1::FollowLeadersResponse, Status>>;

    async fn follow_leaders(
        &self,
        _request: Request<v1::FollowLeadersRequest>,
    ) -> Result<Response<BoxStream<'static, Result<v1::FollowLeadersResponse, Status>>>, Status> {
        let updates = self.broker()?.partitions().watch_led().map(|update| Ok(message(&update)));
        Ok(Response::new(updates.take_until(self.stopping.clone().cancelled_owned()).boxed()))
    }
}

fn message(update: &LeadersUpdate) -> v1::FollowLeadersResponse {
    let led = update.led.iter().map(|(id, led)| led_partition(*id, led.term, &led.out_of_sync));
    let left = update.left.iter().map(|(id, term)| led_partition(*id, *term, &[]));
    v1::FollowLeadersResponse {
        is_first: update.is_first,
        is_disk_full: update.is_disk_full,
        led: led.collect(),
        left: left.collect(),
    }
}

fn led_partition(id: PartitionId, term: Term, out_of_sync: &[NodeId]) -> v1::LedPartition {
    let out_of_sync_node_ids = out_of_sync.iter().map(|node| node.0).collect();
    v1::LedPartition { topic_id: topic_bytes(id), partition: id.index.0, term: term.0, out_of_sync_node_ids }
}
