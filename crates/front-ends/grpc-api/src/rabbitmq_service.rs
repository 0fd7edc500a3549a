//! The `RabbitMqService`: the API for virtual hosts, their users and policies, and definitions files.

use std::collections::BTreeMap;

use highwater_definitions::{ImportOptions, Key, Kind, Object, arguments_json, list_json};
use highwater_gateway::BrokerError;
use highwater_gateway::convert::broker_error::status;
use highwater_management::{ManagementError, ManagementSession};
use highwater_proto::v1;
use highwater_proto::v1::rabbit_mq_service_server::RabbitMqService;
use highwater_routing::{Binding, Destination, ExchangeProperties, HostName};
use tonic::{Request, Response, Status};

use crate::Api;

/// Keeps the description of an exchange within the message size that gRPC's clients accept by default.
const BINDINGS_PER_ANSWER_MAX: usize = 1000;

impl Api {
    fn managing<T>(&self, request: Request<T>) -> (ManagementSession, T) {
        (self.management.session(self.session(&request)), request.into_inner())
    }
}

#[highwater_macros::grpc_service]
impl RabbitMqService for Api {
    async fn import_definitions(
        &self,
        request: Request<v1::ImportDefinitionsRequest>,
    ) -> Result<Response<v1::ImportDefinitionsResponse>, Status> {
        let (session, request) = self.managing(request);
        let options = ImportOptions {
            host: chosen_host(&request.virtual_host),
            is_dry_run: request.validate_only,
            skips_unsupported: request.skip_unsupported,
            skips_dangling_bindings: request.skip_dangling_bindings,
        };
        let report = session.import(&request.file, &options).await.map_err(failed)?;
        let counts = report.counts.iter().map(|(kind, count)| v1::DefinitionCount {
            kind: kind.plural().to_owned(),
            created: count.created,
            changed: count.changed,
            unchanged: count.unchanged,
        });
        Ok(Response::new(v1::ImportDefinitionsResponse {
            problems: report.problems.lines(),
            counts: counts.collect(),
            skipped: report.skipped,
            notes: report.notes,
        }))
    }

    async fn export_definitions(
        &self,
        request: Request<v1::ExportDefinitionsRequest>,
    ) -> Result<Response<v1::ExportDefinitionsResponse>, Status> {
        let (session, request) = self.managing(request);
        let export = session.export(chosen_host(&request.virtual_host).as_ref()).await.map_err(failed)?;
        Ok(Response::new(v1::ExportDefinitionsResponse {
            file: format!("{:#}", export.definitions),
            notes: export.notes,
        }))
    }

    async fn list_definitions(
        &self,
        request: Request<v1::ListDefinitionsRequest>,
    ) -> Result<Response<v1::ListDefinitionsResponse>, Status> {
        let (session, request) = self.managing(request);
        let (kind, host) = (kind(&request.kind)?, chosen_host(&request.virtual_host));
        let objects = session.list(kind, host.as_ref()).await.map_err(failed)?;
        Ok(Response::new(v1::ListDefinitionsResponse { definitions: list_json(&objects).to_string() }))
    }

    async fn set_definition(
        &self,
        request: Request<v1::SetDefinitionRequest>,
    ) -> Result<Response<v1::SetDefinitionResponse>, Status> {
        let (session, request) = self.managing(request);
        let kind = kind(&request.kind)?;
        let mut object =
            Object::parse(kind, request.definition.as_bytes()).map_err(|problems| failed(problems.into()))?;
        // This service lists stored names. Sending one back with an edit must not rename the account.
        if let Object::User(user) = &mut object {
            user.is_named_admin = user.is_named_admin.filter(|is_named| *is_named);
        }
        let is_new = session.put(object).await.map_err(failed)?;
        Ok(Response::new(v1::SetDefinitionResponse { is_new }))
    }

    async fn delete_definition(
        &self,
        request: Request<v1::DeleteDefinitionRequest>,
    ) -> Result<Response<v1::DeleteDefinitionResponse>, Status> {
        let (session, request) = self.managing(request);
        let key = match kind(&request.kind)? {
            Kind::Host => Key::new(Kind::Host, &request.name.as_str().into(), ""),
            kind => Key::new(kind, &request.virtual_host.as_str().into(), &request.name),
        };
        let existed = match session.delete(&Key { detail: request.exchange, ..key }).await {
            Ok(()) => true,
            Err(ManagementError::NotFound(_)) => false,
            Err(error) => return Err(failed(error)),
        };
        Ok(Response::new(v1::DeleteDefinitionResponse { existed }))
    }

    async fn list_virtual_hosts(
        &self,
        request: Request<v1::ListVirtualHostsRequest>,
    ) -> Result<Response<v1::ListVirtualHostsResponse>, Status> {
        let (session, _) = self.managing(request);
        let hosts = session.known_hosts();
        let virtual_hosts = hosts.iter().map(|host| host.name.to_string()).collect();
        Ok(Response::new(v1::ListVirtualHostsResponse { virtual_hosts }))
    }

    async fn list_exchanges(
        &self,
        request: Request<v1::ListExchangesRequest>,
    ) -> Result<Response<v1::ListExchangesResponse>, Status> {
        let (session, request) = self.managing(request);
        let host = HostName::from(request.virtual_host.as_str());
        let mut exchanges = BTreeMap::new();
        for object in session.list(Kind::Exchange, Some(&host)).await.map_err(failed)? {
            if let Object::Exchange(_, name, properties) = object
                && request.exchange.as_deref().is_none_or(|wanted| *wanted == *name)
            {
                exchanges.insert(name.clone(), exchange(&name, &properties));
            }
        }
        for object in session.list(Kind::Binding, Some(&host)).await.map_err(failed)? {
            if let Object::Binding(_, found) = object
                && let Some(source) = exchanges.get_mut(&found.exchange)
            {
                source.binding_count += 1;
                if request.exchange.is_some() && source.bindings.len() < BINDINGS_PER_ANSWER_MAX {
                    source.bindings.push(binding(&found));
                }
            }
        }
        Ok(Response::new(v1::ListExchangesResponse { exchanges: exchanges.into_values().collect() }))
    }
}

fn chosen_host(name: &str) -> Option<HostName> {
    (!name.is_empty()).then(|| name.into())
}

fn kind(plural: &str) -> Result<Kind, Status> {
    Kind::ALL.into_iter().find(|kind| kind.plural() == plural).ok_or_else(|| {
        status(BrokerError::invalid_request(format!(
            "kind must be one of {}",
            Kind::ALL.map(Kind::plural).join(", ")
        )))
    })
}

fn failed(error: ManagementError) -> Status {
    status(BrokerError::from(error))
}

fn exchange(name: &str, properties: &ExchangeProperties) -> v1::Exchange {
    v1::Exchange {
        name: name.to_owned(),
        r#type: properties.type_name(),
        is_durable: properties.is_durable,
        is_auto_delete: properties.is_auto_delete,
        is_internal: properties.is_internal,
        arguments: arguments_json(&properties.shown_arguments()).to_string(),
        ..Default::default()
    }
}

fn binding(binding: &Binding) -> v1::ExchangeBinding {
    let (Destination::Queue(destination) | Destination::Exchange(destination)) = &binding.destination;
    v1::ExchangeBinding {
        destination: destination.to_string(),
        is_to_exchange: matches!(binding.destination, Destination::Exchange(_)),
        routing_key: binding.routing_key.to_string(),
        arguments: arguments_json(&binding.arguments).to_string(),
    }
}
