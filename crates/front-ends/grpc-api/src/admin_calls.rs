//! Serves each call that the gateway declares as an [`AdminCall`].

use highwater_access::ResourceKind;
use highwater_gateway::admin::{AdminCall, Context, Right as _};
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::convert::wait_max;
use highwater_proto::{Served, Serves};
use tonic::{Request, Response};

use crate::Api;
use crate::call_layer::record_topic;

impl<R: AdminCall> Serves<R> for Api {
    fn serve(&self, request: Request<R>) -> Served<'_, R> {
        Box::pin(async move {
            let session = self.session(&request);
            let context = Context {
                wait_max: wait_max(request.metadata()),
                dialled: request.extensions().get().cloned(),
                console_url: self.console_url.clone(),
            };
            let request = request.into_inner();
            let name = request.scope().name();
            if R::Right::KIND == ResourceKind::Topic && !name.is_empty() {
                record_topic(name);
            }
            self.gateway.administer(&session, request, context).await.map(Response::new).map_err(status)
        })
    }
}
