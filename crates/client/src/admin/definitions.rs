//! Imports, exports and changes RabbitMQ's definitions. A change may still be applied after its future is dropped. Every
//! call can be repeated.

use std::time::Duration;

use highwater_proto::v1;

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;

/// An import answers when all its queues have leaders. The connection's pings notice a dead node much sooner.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(60 * 60);

impl Admin {
    /// Checks a definitions file, and applies it unless the response has problems.
    ///
    /// # Errors
    /// Returns an error if the client is no administrator, or if the import was interrupted.
    pub async fn import_definitions(
        &self,
        request: &v1::ImportDefinitionsRequest,
    ) -> Result<v1::ImportDefinitionsResponse, ClientError> {
        let call = |server: Server| async move { server.rabbitmq().import_definitions(request.clone()).await };
        self.cluster.find_live().await?;
        let connections = &self.cluster.connections;
        connections.call_at(&connections.current(), IMPORT_TIMEOUT, call).await
    }

    /// Returns a definitions file that RabbitMQ accepts.
    ///
    /// # Errors
    /// Returns an error if the client is no administrator, or if the virtual host does not exist.
    pub async fn export_definitions(
        &self,
        request: &v1::ExportDefinitionsRequest,
    ) -> Result<v1::ExportDefinitionsResponse, ClientError> {
        let call = |server: Server| async move { server.rabbitmq().export_definitions(request.clone()).await };
        self.cluster.connections.read_any(call).await
    }

    /// Lists the objects of one kind.
    ///
    /// # Errors
    /// Returns an error if the client may not see this kind, or if the virtual host does not exist.
    pub async fn list_definitions(
        &self,
        request: &v1::ListDefinitionsRequest,
    ) -> Result<v1::ListDefinitionsResponse, ClientError> {
        let call = |server: Server| async move { server.rabbitmq().list_definitions(request.clone()).await };
        self.cluster.connections.read_any(call).await
    }

    /// Creates or changes one object.
    ///
    /// # Errors
    /// Returns an error if the definition is invalid, or if the client lacks the right.
    pub async fn set_definition(
        &self,
        request: &v1::SetDefinitionRequest,
    ) -> Result<v1::SetDefinitionResponse, ClientError> {
        let call = |server: Server| async move { server.rabbitmq().set_definition(request.clone()).await };
        self.cluster.find_live().await?;
        self.cluster.connections.call_any(call).await
    }

    /// Deletes one object, if it exists.
    ///
    /// # Errors
    /// Returns an error if the client lacks the right, or if the object is protected.
    pub async fn delete_definition(
        &self,
        request: &v1::DeleteDefinitionRequest,
    ) -> Result<v1::DeleteDefinitionResponse, ClientError> {
        let call = |server: Server| async move { server.rabbitmq().delete_definition(request.clone()).await };
        self.cluster.find_live().await?;
        self.cluster.connections.call_any(call).await
    }
}
