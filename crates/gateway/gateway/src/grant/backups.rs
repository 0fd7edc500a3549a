//! What a client may do with backups. A restore can reveal any record and create any user, so it needs the highest right.

use highwater_broker::{
    BackupStatus, BrokerError, PointChoice, PointKind, RequestedPoint, RestoreMode, RestoreTopic, Restored,
    SavedCluster, Verified,
};
use highwater_types::TimestampMs;

use super::Grant;
use crate::delegate::delegate;
use crate::to;

impl<'a> Grant<'a, to::DescribeCluster> {
    delegate! { backups: Backups =>
        async fn backup_status() -> Option<BackupStatus>;
        async fn saved_clusters(wanted: Option<String>) -> Result<Vec<SavedCluster>, BrokerError>;
    }
}

impl<'a> Grant<'a, to::AlterCluster> {
    delegate! { backups: Backups =>
        async fn backup_status() -> Option<BackupStatus>;
        fn own_name() -> String;
        async fn take_over() -> Result<(), BrokerError>;
        async fn create_point(since: Option<TimestampMs>, kind: PointKind) -> Result<RequestedPoint, BrokerError>;
        async fn verify(choice: PointChoice, skipped: usize) -> Result<Verified, BrokerError>;
        async fn restore_cluster(choice: PointChoice, mode: RestoreMode) -> Result<Restored, BrokerError>;
    }

    /// Restores a topic. Under another name, other rules apply to its records, so the client must be able to read them.
    pub async fn restore_topic(&self, request: RestoreTopic) -> Result<Restored, BrokerError> {
        if request.new_name != request.name {
            self.session.rights.require(to::Consume, &request.name)?;
        }
        self.broker().backups().restore_topic(request).await
    }
}
