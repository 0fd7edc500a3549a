//! Administration of users, their certificates and access rules. All calls are safe to retry.

use highwater_proto::v1::{
    AccessRule, ChangeAccessRulesRequest, CheckPasswordRequest, CreateConsoleLinkRequest, DeleteUserRequest,
    ListAccessRulesRequest, ListUsersRequest, RevokeCertificatesRequest, SetUserRequest,
};
use highwater_types::TimestampMs;

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;

impl Admin {
    /// Returns a link to the web console that logs a browser in as this client's user. It works once, within five minutes.
    ///
    /// # Errors
    /// Returns an error if the console is off, or if the cluster is unreachable.
    pub async fn console_link(&self) -> Result<String, ClientError> {
        let call = |server: Server| async move {
            server.access().create_console_link(CreateConsoleLinkRequest {}).await
        };
        Ok(self.cluster.connections.read_any(call).await?.url)
    }

    /// Creates a user, or replaces the password of an existing one. Logins with another password end.
    ///
    /// Not cancel-safe: if the future is dropped, the change may still be applied.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn set_user(&self, name: &str, password: &str) -> Result<(), ClientError> {
        let request = SetUserRequest { name: name.to_owned(), password: password.to_owned() };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.access().set_user(request).await }
        };
        self.cluster.find_live().await?;
        let response = self.cluster.connections.call_any(call).await?;
        self.cluster.saw_metadata_version(response.metadata_version);
        Ok(())
    }

    /// Returns whether a user has this password. Needs the right to set it. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn has_password(&self, name: &str, password: &str) -> Result<bool, ClientError> {
        let request = CheckPasswordRequest { name: name.to_owned(), password: password.to_owned() };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.access().check_password(request).await }
        };
        Ok(self.cluster.connections.call_any(call).await?.is_current)
    }

    /// Deletes a user.
    ///
    /// Not cancel-safe: if the future is dropped, the change may still be applied.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn delete_user(&self, name: &str) -> Result<(), ClientError> {
        self.send_user_deletion(name, false).await.map(drop)
    }

    /// Like [`Admin::delete_user`], and also removes the user's quota and the rules that allow it something. Returns the
    /// number of its deny rules, which stay.
    ///
    /// # Errors
    /// Also returns an error if the node is older than 0.7.0, and has deleted only the password.
    pub async fn delete_user_with_rights(&self, name: &str) -> Result<u32, ClientError> {
        self.send_user_deletion(name, true).await?.ok_or_else(|| ClientError::Protocol {
            server: "the node".to_owned(),
            what: "it has deleted only the password; repeat this once all nodes are upgraded",
        })
    }

    async fn send_user_deletion(&self, name: &str, with_rights: bool) -> Result<Option<u32>, ClientError> {
        let request = DeleteUserRequest { name: name.to_owned(), with_rights };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.access().delete_user(request).await }
        };
        self.cluster.find_live().await?;
        let response = self.cluster.connections.call_any(call).await?;
        self.cluster.saw_metadata_version(response.metadata_version);
        Ok(response.kept_deny_rules)
    }

    /// Returns the certificates of the cluster's authorities in PEM format, or an empty text without TLS. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn authorities(&self) -> Result<String, ClientError> {
        let call = |server: Server| async move { server.access().list_users(ListUsersRequest {}).await };
        Ok(self.cluster.connections.call_any(call).await?.authorities)
    }

    /// Revokes all certificates issued to a user so far. If this client logs in with one of the user's certificates,
    /// that certificate stays valid and only older ones are revoked. Returns the cutoff: certificates issued to the
    /// user before that time are revoked.
    ///
    /// Not cancel-safe: if the future is dropped, the change may still be applied.
    ///
    /// # Errors
    /// Returns an error if this client uses a certificate of the same user that is more than an hour old. Also returns
    /// an error if the cluster rejects the request or is unreachable.
    pub async fn revoke_certificates(&self, user: &str) -> Result<TimestampMs, ClientError> {
        let request = RevokeCertificatesRequest { user: user.to_owned() };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.access().revoke_certificates(request).await }
        };
        self.cluster.find_live().await?;
        let response = self.cluster.connections.call_any(call).await?;
        self.cluster.saw_metadata_version(response.metadata_version);
        Ok(TimestampMs(response.issued_before_ms))
    }

    /// Returns the names of all users with a password. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_users(&self) -> Result<Vec<String>, ClientError> {
        let call = |server: Server| async move { server.access().list_users(ListUsersRequest {}).await };
        Ok(self.cluster.connections.read_any(call).await?.names)
    }

    /// Removes and adds access rules. Removals are applied first.
    ///
    /// Not cancel-safe: if the future is dropped, the change may still be applied.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn change_access_rules(
        &self,
        add: Vec<AccessRule>,
        remove: Vec<AccessRule>,
    ) -> Result<(), ClientError> {
        let request = ChangeAccessRulesRequest { add, remove };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.access().change_access_rules(request).await }
        };
        self.cluster.find_live().await?;
        let response = self.cluster.connections.call_any(call).await?;
        self.cluster.saw_metadata_version(response.metadata_version);
        Ok(())
    }

    /// Returns all access rules. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the request or is unreachable.
    pub async fn list_access_rules(&self) -> Result<Vec<AccessRule>, ClientError> {
        let call =
            |server: Server| async move { server.access().list_access_rules(ListAccessRulesRequest {}).await };
        Ok(self.cluster.connections.read_any(call).await?.rules)
    }
}
