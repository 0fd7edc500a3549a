//! `ShareGroupService`: lets other nodes call the coordinators of share groups on this node.

pub(crate) mod leases;
pub(crate) mod share_groups;

use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_consumer_groups::share::PartitionLog;
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::forward::forwarded_by;
use highwater_gateway::grpc_server;
use highwater_proto::internal::v1;
use highwater_proto::internal::v1::share_group_service_server::{ShareGroupService, ShareGroupServiceServer};
use highwater_types::{ErrorCode, LeaderEpoch, Offset};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use self::share_groups::{
    read_copies, read_join, read_list_unfinished, read_log, read_settle, read_take, read_take_in_settle,
    write_deliveries, write_description, write_unfinished,
};
use crate::QueueEngine;
use crate::coordinator_calls::CoordinatorCalls;
use crate::stream::ConsumerCounts;

/// Adds the service to those that a node offers to the other nodes.
pub fn add_coordinator_service(routes: Routes, engine: &QueueEngine) -> Routes {
    let groups = ShareGroups(engine.0.calls.clone(), engine.0.stream_consumers.clone());
    routes.add_service(grpc_server!(ShareGroupServiceServer, groups, only_for_nodes))
}

/// Implements the `ShareGroupService`.
struct ShareGroups(CoordinatorCalls, ConsumerCounts);

#[highwater_macros::grpc_service]
impl ShareGroupService for ShareGroups {
    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::Deliveries>, Status> {
        let is_ordered = request.get_ref().ordered;
        let join = read_join(request.into_inner()).map_err(status)?;
        if self.0.joins_ordered(&join) != is_ordered {
            let message = "the ordered queue was created or deleted a moment ago, and not all nodes know it yet; try again";
            return Err(status(BrokerError::new(ErrorCode::Unavailable, message)));
        }
        let joined = self.0.join_here(join).await.map_err(status)?;
        Ok(Response::new(write_deliveries(&joined)))
    }

    async fn take(&self, request: Request<v1::TakeRequest>) -> Result<Response<v1::Deliveries>, Status> {
        let (caller, request) = (forwarded_by(&request), request.into_inner());
        let wait_max = Duration::from_millis(u64::from(request.max_wait_ms));
        let take = read_take(&request).map_err(status)?;
        let taken = self.0.broker.groups().take(take, wait_max, caller).await.map_err(status)?;
        Ok(Response::new(write_deliveries(&taken)))
    }

    async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        let request = request.into_inner();
        let take = read_take_in_settle(&request).map_err(status)?;
        let settle = read_settle(request).map_err(status)?;
        let taken = match take {
            Some(take) => self.0.broker.groups().settle_and_take(settle, take).await,
            None => self.0.broker.groups().settle(settle).await.map(|()| Vec::new()),
        };
        let v1::Deliveries { records } = write_deliveries(&taken.map_err(status)?);
        Ok(Response::new(v1::SettleResponse { records }))
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveResponse>, Status> {
        let v1::LeaveRequest { group, consumer, received } = request.into_inner();
        let member = GroupName::new(&group).and_then(|group| Ok((group, MemberId::new(&consumer)?)));
        let (group, consumer) = member.map_err(|error| status(error.into()))?;
        self.0.broker.groups().leave_share(group, consumer, received).await.map_err(status)?;
        Ok(Response::new(v1::LeaveResponse {}))
    }

    async fn count(&self, request: Request<v1::CountRequest>) -> Result<Response<v1::CountResponse>, Status> {
        let v1::CountRequest { group, log } = request.into_inner();
        let (group, log) = group_and_log(&group, log).map_err(status)?;
        let counted = self.0.count_here(&group, log, None).await.map_err(status)?;
        Ok(Response::new(v1::CountResponse {
            waiting: counted.waiting,
            held: counted.held,
            stranded: counted.stranded,
            consumers: u32::try_from(counted.consumers).unwrap_or(u32::MAX),
            floor: counted.floor.map(|floor| floor.0),
            unused_ms: counted.unused.map(|unused| u64::try_from(unused.as_millis()).unwrap_or(u64::MAX)),
            had_consumers: counted.had_consumers,
            was_consumed: counted.was_consumed,
            awaits_consumers: counted.awaits_consumers,
        }))
    }

    async fn count_stream_consumers(
        &self,
        request: Request<v1::CountStreamConsumersRequest>,
    ) -> Result<Response<v1::CountStreamConsumersResponse>, Status> {
        Ok(Response::new(v1::CountStreamConsumersResponse { consumers: self.1.answer(request.get_ref()) }))
    }

    async fn purge(&self, request: Request<v1::PurgeRequest>) -> Result<Response<v1::PurgeResponse>, Status> {
        let v1::PurgeRequest { group, log } = request.into_inner();
        let (group, log) = group_and_log(&group, log).map_err(status)?;
        let purged = self.0.purge_here(&group, log).await.map_err(status)?;
        Ok(Response::new(v1::PurgeResponse { purged }))
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeRequest>,
    ) -> Result<Response<v1::DescribeResponse>, Status> {
        let v1::DescribeRequest { group, log } = request.into_inner();
        let (group, log) = group_and_log(&group, log).map_err(status)?;
        let described = self.0.broker.groups().describe_shared_log(group, log).await.map_err(status)?;
        Ok(Response::new(write_description(described)))
    }

    async fn log_grew(
        &self,
        request: Request<v1::LogGrewRequest>,
    ) -> Result<Response<v1::LogGrewResponse>, Status> {
        let v1::LogGrewRequest { group, log, ended } = request.into_inner();
        let (group, log) = group_and_log(&group, log).map_err(status)?;
        let ended = ended.map(|ended| (LeaderEpoch(ended.epoch), Offset(ended.end)));
        let unknown = self.0.broker.groups().log_grew(group, log, ended).await.map_err(status)?;
        Ok(Response::new(v1::LogGrewResponse { ended_epoch: unknown.map(|epoch| epoch.0) }))
    }

    async fn list_unfinished(
        &self,
        request: Request<v1::ListUnfinishedRequest>,
    ) -> Result<Response<v1::ListUnfinishedResponse>, Status> {
        let (group, partition, offsets) = read_list_unfinished(request.get_ref()).map_err(status)?;
        let unfinished = self.0.broker.groups().unfinished(group, partition, offsets).await.map_err(status)?;
        Ok(Response::new(write_unfinished(&unfinished)))
    }

    async fn store_copies(
        &self,
        request: Request<v1::StoreCopiesRequest>,
    ) -> Result<Response<v1::StoreCopiesResponse>, Status> {
        let copies = read_copies(request.into_inner()).map_err(status)?;
        self.0.broker.groups().store_copies(copies).await.map_err(status)?;
        Ok(Response::new(v1::StoreCopiesResponse {}))
    }

    async fn grant_leases(
        &self,
        request: Request<v1::GrantLeasesRequest>,
    ) -> Result<Response<v1::GrantLeasesResponse>, Status> {
        let grant = leases::read_grant(request.get_ref()).map_err(status)?;
        let leased = self.0.broker.groups().grant_leases(grant).await.map_err(status)?;
        Ok(Response::new(v1::GrantLeasesResponse { offsets: leased.iter().map(|offset| offset.0).collect() }))
    }

    async fn update_leases(
        &self,
        request: Request<v1::UpdateLeasesRequest>,
    ) -> Result<Response<v1::UpdateLeasesResponse>, Status> {
        let update = leases::read_update(request.get_ref()).map_err(status)?;
        let ended = self.0.broker.groups().update_leases(update).await.map_err(status)?;
        Ok(Response::new(v1::UpdateLeasesResponse { ended: leases::write_leases(&ended) }))
    }
}

fn group_and_log(group: &str, log: Option<v1::SharedLog>) -> Result<(GroupName, PartitionLog), BrokerError> {
    Ok((GroupName::new(group)?, read_log(log)?))
}
