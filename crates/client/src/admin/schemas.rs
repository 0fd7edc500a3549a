//! The schema registry. Each call but a deletion is retried, and waits for a leader of the registry's topic.
//!
//! The client passes schemas on as text, and never parses one.

use std::time::Duration;

use highwater_proto::v1;
use tokio::time::Instant;
use tonic::{Response, Status};

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;

/// No attempt starts later. It can be short, because a node itself waits for an election before it answers.
const RETRY_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Effect {
    /// Also goes to the next node if one is slow.
    Read,
    /// Goes to one node at a time.
    Change,
}

/// Defines a method for a call that is safe to repeat.
macro_rules! repeatable {
    ($(#[$doc:meta])* $kind:ident, $name:ident, $request:ty, $response:ty) => {
        $(#[$doc])*
        pub async fn $name(&self, request: &$request) -> Result<$response, ClientError> {
            let call = |server: Server| async move { server.schemas().$name(request.clone()).await };
            self.registry_call(Effect::$kind, call).await
        }
    };
}

impl Admin {
    repeatable!(
        /// Adds a schema to a subject, or returns the version that already has it. `is_new` can be false after a retry.
        ///
        /// Not cancel-safe: if the future is dropped, the schema may still be added.
        ///
        /// # Errors
        /// Returns an error if the schema is invalid or incompatible, or if the subject's mode allows no change.
        Change,
        register_schema,
        v1::RegisterSchemaRequest,
        v1::RegisterSchemaResponse
    );
    repeatable!(
        /// Returns the version of a subject that has a schema. Cancel-safe.
        ///
        /// # Errors
        /// Returns an error if there is no such subject, or if it does not have the schema.
        Read,
        find_schema,
        v1::FindSchemaRequest,
        v1::FindSchemaResponse
    );
    repeatable!(
        /// Returns a schema by its id or GUID. The answer never changes, so it can be cached. Cancel-safe.
        ///
        /// # Errors
        /// Returns an error if there is no such schema, or if the client may read none of its subjects.
        Read,
        get_schema,
        v1::GetSchemaRequest,
        v1::GetSchemaResponse
    );
    repeatable!(
        /// Returns one version of a subject. Cancel-safe.
        ///
        /// # Errors
        /// Returns an error if there is no such subject or version.
        Read,
        get_schema_version,
        v1::GetSchemaVersionRequest,
        v1::GetSchemaVersionResponse
    );
    repeatable!(
        /// Returns the reasons why a subject's compatibility level does not allow a schema, if any. Cancel-safe.
        ///
        /// # Errors
        /// Returns an error if the schema is invalid, or if the version to compare with does not exist.
        Read,
        check_schema_compatibility,
        v1::CheckSchemaCompatibilityRequest,
        v1::CheckSchemaCompatibilityResponse
    );
    repeatable!(
        /// Returns the settings of a subject or of the registry. Cancel-safe.
        ///
        /// # Errors
        /// Returns an error if the cluster rejects the request or is unreachable.
        Read,
        get_schema_settings,
        v1::GetSchemaSettingsRequest,
        v1::GetSchemaSettingsResponse
    );
    repeatable!(
        /// Changes the settings of a subject or of the registry. After a retry, `previous` can show the new ones.
        ///
        /// Not cancel-safe: if the future is dropped, the change may still be applied.
        ///
        /// # Errors
        /// Returns an error if a value is unknown.
        Change,
        alter_schema_settings,
        v1::AlterSchemaSettingsRequest,
        v1::AlterSchemaSettingsResponse
    );
    repeatable!(
        /// Stores versions of another registry with their ids. Stores none if the response lists conflicts.
        ///
        /// Not cancel-safe: if the future is dropped, the versions may still be stored.
        ///
        /// # Errors
        /// Returns an error unless their subjects are in the mode `IMPORT`.
        Change,
        import_schemas,
        v1::ImportSchemasRequest,
        v1::ImportSchemasResponse
    );

    /// Deletes one version or all of a subject, and returns their numbers. The request is sent only once, because a
    /// second one could delete other versions.
    ///
    /// Not cancel-safe: if the future is dropped, the versions may still be deleted.
    ///
    /// # Errors
    /// Returns an error if another schema refers to one of them, or if a permanent deletion does not follow a soft one.
    pub async fn delete_schema_versions(
        &self,
        request: &v1::DeleteSchemaVersionsRequest,
    ) -> Result<Vec<u32>, ClientError> {
        let call =
            |server: Server| async move { server.schemas().delete_schema_versions(request.clone()).await };
        self.cluster.find_live().await?;
        Ok(self.cluster.connections.call_once(&call).await?.versions)
    }

    /// Lists subjects by name, from the requested page to the last one. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_subjects(
        &self,
        request: &v1::ListSubjectsRequest,
    ) -> Result<Vec<v1::SubjectSummary>, ClientError> {
        let (mut next, mut subjects) = (request.clone(), Vec::new());
        loop {
            let request = &next;
            let call = |server: Server| async move { server.schemas().list_subjects(request.clone()).await };
            let page = self.registry_call(Effect::Read, call).await?;
            let last = page.subjects.last().map(|last| last.name.clone());
            subjects.extend(page.subjects);
            if !page.has_more {
                return Ok(subjects);
            }
            next.after_subject =
                last.ok_or_else(|| self.protocol("an empty page of subjects that is not the last"))?;
        }
    }

    /// Lists versions by subject and number, from the requested page to the last one. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the request names a subject or a schema that does not exist.
    pub async fn list_schema_versions(
        &self,
        request: &v1::ListSchemaVersionsRequest,
    ) -> Result<Vec<v1::SchemaVersion>, ClientError> {
        let (mut next, mut versions) = (request.clone(), Vec::new());
        loop {
            let request = &next;
            let call =
                |server: Server| async move { server.schemas().list_schema_versions(request.clone()).await };
            let page = self.registry_call(Effect::Read, call).await?;
            let last = page.versions.last().map(|last| (last.subject.clone(), last.version));
            versions.extend(page.versions);
            if !page.has_more {
                return Ok(versions);
            }
            (next.after_subject, next.after_version) =
                last.ok_or_else(|| self.protocol("an empty page of versions that is not the last"))?;
        }
    }

    async fn registry_call<T, F>(&self, kind: Effect, call: impl Fn(Server) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + RETRY_FOR.min(self.cluster.config.request_timeout);
        let mut backoff = self.cluster.config.leader_backoff();
        loop {
            let outcome = match kind {
                Effect::Read => self.cluster.connections.read_any(&call).await,
                Effect::Change => self.cluster.connections.call_any(&call).await,
            };
            let retry_at = Instant::now() + backoff.next_wait();
            if !outcome.as_ref().is_err_and(ClientError::is_retriable) || retry_at >= deadline {
                return outcome;
            }
            tokio::time::sleep_until(retry_at).await;
        }
    }
}
