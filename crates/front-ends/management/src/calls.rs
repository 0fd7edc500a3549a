//! The calls of the `RabbitMqService`: virtual hosts, their users and policies, and definitions files.
//!
//! The right depends on the kind of object, so the [`ManagementSession`] checks it, as it does for the management API.

use std::collections::BTreeMap;

use highwater_definitions::{ImportOptions, Key, Kind, Object, arguments_json, list_json};
use highwater_gateway::BrokerError;
use highwater_gateway::admin::{AdminCall, AnyUser, Call, Reply};
use highwater_proto::v1;
use highwater_routing::{Binding, Destination, ExchangeProperties, HostName};

use crate::{ManagementError, ManagementSession};

/// Keeps the description of an exchange within the message size that gRPC's clients accept by default.
const BINDINGS_PER_ANSWER_MAX: usize = 1000;

impl AdminCall<ManagementSession> for v1::ImportDefinitionsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let options = ImportOptions {
            host: chosen_host(&self.virtual_host),
            is_dry_run: self.validate_only,
            skips_unsupported: self.skip_unsupported,
            skips_dangling_bindings: self.skip_dangling_bindings,
        };
        let report = session.import(&self.file, &options).await?;
        let counts = report.counts.iter().map(|(kind, count)| v1::DefinitionCount {
            kind: kind.plural().to_owned(),
            created: count.created,
            changed: count.changed,
            unchanged: count.unchanged,
        });
        Ok(v1::ImportDefinitionsResponse {
            problems: report.problems.lines(),
            counts: counts.collect(),
            skipped: report.skipped,
            notes: report.notes,
        })
    }
}

impl AdminCall<ManagementSession> for v1::ExportDefinitionsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let export = session.export(chosen_host(&self.virtual_host).as_ref()).await?;
        Ok(v1::ExportDefinitionsResponse { file: format!("{:#}", export.definitions), notes: export.notes })
    }
}

impl AdminCall<ManagementSession> for v1::ListDefinitionsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let (kind, host) = (kind(&self.kind)?, chosen_host(&self.virtual_host));
        let objects = session.list(kind, host.as_ref()).await?;
        Ok(v1::ListDefinitionsResponse { definitions: list_json(&objects).to_string() })
    }
}

impl AdminCall<ManagementSession> for v1::SetDefinitionRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let kind = kind(&self.kind)?;
        let mut object = Object::parse(kind, self.definition.as_bytes()).map_err(ManagementError::from)?;
        // This service lists stored names. Sending one back with an edit must not rename the account.
        if let Object::User(user) = &mut object {
            user.is_named_admin = user.is_named_admin.filter(|is_named| *is_named);
        }
        let is_new = session.put(object).await?;
        Ok(v1::SetDefinitionResponse { is_new })
    }
}

impl AdminCall<ManagementSession> for v1::DeleteDefinitionRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let key = match kind(&self.kind)? {
            Kind::Host => Key::new(Kind::Host, &self.name.as_str().into(), ""),
            kind => Key::new(kind, &self.virtual_host.as_str().into(), &self.name),
        };
        let existed = match session.delete(&Key { detail: self.exchange, ..key }).await {
            Ok(()) => true,
            Err(ManagementError::NotFound(_)) => false,
            Err(error) => return Err(error.into()),
        };
        Ok(v1::DeleteDefinitionResponse { existed })
    }
}

impl AdminCall<ManagementSession> for v1::ListVirtualHostsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let hosts = session.known_hosts();
        let virtual_hosts = hosts.iter().map(|host| host.name.to_string()).collect();
        Ok(v1::ListVirtualHostsResponse { virtual_hosts })
    }
}

impl AdminCall<ManagementSession> for v1::ListExchangesRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, ManagementSession>) -> Reply<Self> {
        let session = call.service;
        let host = HostName::from(self.virtual_host.as_str());
        let mut exchanges = BTreeMap::new();
        for object in session.list(Kind::Exchange, Some(&host)).await? {
            if let Object::Exchange(_, name, properties) = object
                && self.exchange.as_deref().is_none_or(|wanted| *wanted == *name)
            {
                exchanges.insert(name.clone(), exchange(&name, &properties));
            }
        }
        for object in session.list(Kind::Binding, Some(&host)).await? {
            if let Object::Binding(_, found) = object
                && let Some(source) = exchanges.get_mut(&found.exchange)
            {
                source.binding_count += 1;
                if self.exchange.is_some() && source.bindings.len() < BINDINGS_PER_ANSWER_MAX {
                    source.bindings.push(binding(&found));
                }
            }
        }
        Ok(v1::ListExchangesResponse { exchanges: exchanges.into_values().collect() })
    }
}

fn chosen_host(name: &str) -> Option<HostName> {
    (!name.is_empty()).then(|| name.into())
}

fn kind(plural: &str) -> Result<Kind, BrokerError> {
    Kind::ALL.into_iter().find(|kind| kind.plural() == plural).ok_or_else(|| {
        BrokerError::invalid_request(format!("kind must be one of {}", Kind::ALL.map(Kind::plural).join(", ")))
    })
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
