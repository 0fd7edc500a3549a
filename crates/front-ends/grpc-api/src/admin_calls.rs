//! Serves each call that is declared as an [`AdminCall`].

use std::borrow::Borrow;
use std::marker::PhantomData;
use std::sync::Arc;

use highwater_access::ResourceKind;
use highwater_gateway::admin::{AdminCall, Context, Right};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::convert::wait_max;
use highwater_gateway::{Gateway, Session};
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_management::ManagementSession;
use highwater_monitor::Monitor;
use highwater_proto::{Dispatch, Served, Serves};
use highwater_queues::QueueSession;
use highwater_registry::Registry;
use prost::Message as _;
use tonic::{Request, Response, Status};

use crate::Api;
use crate::call_layer::{OutboundPermits, record_topic};
use crate::queue_service::in_host;

/// Serves a gRPC service whose calls are all administrative, and use `S`.
pub(crate) struct AdminCalls<S>(Api, PhantomData<fn(S)>);

/// What the handlers of some calls use.
pub(crate) trait Service: Sync + Sized + 'static {
    type Opened: Borrow<Self> + Send + Sync;

    fn open(
        api: &Api,
        session: &Session,
        host: &str,
    ) -> impl Future<Output = Result<Self::Opened, Status>> + Send;
}

impl<S: Service, R: AdminCall<S>> Serves<R> for AdminCalls<S> {
    fn serve(&self, request: Request<R>) -> Served<'_, R> {
        self.0.administer(request)
    }
}

impl Api {
    pub(crate) fn admin_calls<S>(&self) -> Dispatch<AdminCalls<S>> {
        Dispatch(AdminCalls(self.clone(), PhantomData))
    }

    pub(crate) fn administer<S: Service, R: AdminCall<S>>(&self, request: Request<R>) -> Served<'_, R> {
        Box::pin(async move {
            let session = self.session(&request);
            let connection = ConnectionInfo::of(&request);
            let context = Context {
                wait_max: wait_max(request.metadata()),
                client: connection.as_ref().and_then(|connection| connection.peer),
                dialled: request.extensions().get().cloned(),
                console_url: self.console_url.clone(),
            };
            let request = request.into_inner();
            let name = request.scope().name();
            if <R::Right as Right<S>>::KIND == ResourceKind::Topic && !name.is_empty() {
                record_topic(name);
            }
            let service = S::open(self, &session, request.virtual_host()).await?;
            let answer = session.administer(service.borrow(), request, context).await.map_err(status)?;
            // An answer can have megabytes, so it counts toward the memory for responses.
            let outbound = OutboundPermits::default();
            outbound.add(OutboundPermit::new(&self.outbound, answer.encoded_len(), connection.as_ref()));
            let mut response = Response::new(answer);
            response.extensions_mut().insert(outbound);
            Ok(response)
        })
    }
}

impl Service for Gateway {
    type Opened = Self;

    async fn open(api: &Api, _: &Session, _: &str) -> Result<Self, Status> {
        Ok(api.gateway.clone())
    }
}

impl Service for QueueSession {
    type Opened = Self;

    async fn open(api: &Api, session: &Session, host: &str) -> Result<Self, Status> {
        in_host(api.engine.session(session.clone()), host).await
    }
}

impl Service for ManagementSession {
    type Opened = Self;

    async fn open(api: &Api, session: &Session, _: &str) -> Result<Self, Status> {
        Ok(api.management.session(session.clone()))
    }
}

impl Service for Registry {
    type Opened = Self;

    async fn open(api: &Api, session: &Session, _: &str) -> Result<Self, Status> {
        session.rights().check_login().map_err(status)?;
        Ok(api.registry.clone())
    }
}

impl Service for Monitor {
    type Opened = Arc<Self>;

    async fn open(api: &Api, _: &Session, _: &str) -> Result<Arc<Self>, Status> {
        Ok(Arc::clone(&api.monitor))
    }
}
