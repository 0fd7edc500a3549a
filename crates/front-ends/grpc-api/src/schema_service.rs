//! The `SchemaService`: passes each call to the registry, with its sender's rights.

use highwater_gateway::convert::broker_error::status;
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_proto::v1;
use highwater_proto::v1::schema_service_server::SchemaService;
use highwater_registry::{Answer, RegistrySession};
use tonic::{Request, Response, Status};

use crate::Api;
use crate::call_layer::OutboundPermits;

#[highwater_macros::grpc_service]
impl SchemaService for Api {
    async fn register_schema(
        &self,
        request: Request<v1::RegisterSchemaRequest>,
    ) -> Result<Response<v1::RegisterSchemaResponse>, Status> {
        self.ask_registry(request, RegistrySession::register_schema).await
    }

    async fn find_schema(
        &self,
        request: Request<v1::FindSchemaRequest>,
    ) -> Result<Response<v1::FindSchemaResponse>, Status> {
        self.ask_registry(request, RegistrySession::find_schema).await
    }

    async fn get_schema(
        &self,
        request: Request<v1::GetSchemaRequest>,
    ) -> Result<Response<v1::GetSchemaResponse>, Status> {
        self.ask_registry(request, RegistrySession::get_schema).await
    }

    async fn get_schema_version(
        &self,
        request: Request<v1::GetSchemaVersionRequest>,
    ) -> Result<Response<v1::GetSchemaVersionResponse>, Status> {
        self.ask_registry(request, RegistrySession::get_schema_version).await
    }

    async fn list_subjects(
        &self,
        request: Request<v1::ListSubjectsRequest>,
    ) -> Result<Response<v1::ListSubjectsResponse>, Status> {
        self.ask_registry(request, RegistrySession::list_subjects).await
    }

    async fn list_schema_versions(
        &self,
        request: Request<v1::ListSchemaVersionsRequest>,
    ) -> Result<Response<v1::ListSchemaVersionsResponse>, Status> {
        self.ask_registry(request, RegistrySession::list_schema_versions).await
    }

    async fn delete_schema_versions(
        &self,
        request: Request<v1::DeleteSchemaVersionsRequest>,
    ) -> Result<Response<v1::DeleteSchemaVersionsResponse>, Status> {
        self.ask_registry(request, RegistrySession::delete_schema_versions).await
    }

    async fn check_schema_compatibility(
        &self,
        request: Request<v1::CheckSchemaCompatibilityRequest>,
    ) -> Result<Response<v1::CheckSchemaCompatibilityResponse>, Status> {
        self.ask_registry(request, RegistrySession::check_schema_compatibility).await
    }

    async fn get_schema_settings(
        &self,
        request: Request<v1::GetSchemaSettingsRequest>,
    ) -> Result<Response<v1::GetSchemaSettingsResponse>, Status> {
        self.ask_registry(request, RegistrySession::get_schema_settings).await
    }

    async fn alter_schema_settings(
        &self,
        request: Request<v1::AlterSchemaSettingsRequest>,
    ) -> Result<Response<v1::AlterSchemaSettingsResponse>, Status> {
        self.ask_registry(request, RegistrySession::alter_schema_settings).await
    }

    async fn import_schemas(
        &self,
        request: Request<v1::ImportSchemasRequest>,
    ) -> Result<Response<v1::ImportSchemasResponse>, Status> {
        self.ask_registry(request, RegistrySession::import_schemas).await
    }
}

impl Api {
    /// A response can have megabytes of schemas, so it counts toward the memory for responses.
    async fn ask_registry<Q, A: prost::Message>(
        &self,
        request: Request<Q>,
        call: fn(RegistrySession, Q) -> Answer<A>,
    ) -> Result<Response<A>, Status> {
        let connection = ConnectionInfo::of(&request);
        let session = self.registry.session(self.session(&request).rights().clone()).map_err(status)?;
        let answer = call(session, request.into_inner()).await.map_err(status)?;
        let outbound = OutboundPermits::default();
        outbound.add(OutboundPermit::new(&self.outbound, answer.encoded_len(), connection.as_ref()));
        let mut response = Response::new(answer);
        response.extensions_mut().insert(outbound);
        Ok(response)
    }
}
