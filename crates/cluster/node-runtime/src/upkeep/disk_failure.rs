//! Signals disk failures to the node.

use tokio::sync::watch;

/// Reported disk failure, if any. The node must stop after a failure instead of retrying the sync. A retry can
/// succeed even though the kernel has dropped the unsynced pages (R2).
#[derive(Default)]
pub struct DiskFailure(watch::Sender<Option<String>>);

impl DiskFailure {
    pub(super) fn report(&self, reason: String) {
        self.0.send_replace(Some(reason));
    }

    /// Waits for a failure and returns the reason. Cancel-safe.
    pub async fn wait(&self) -> String {
        let mut reported = self.0.subscribe();
        match reported.wait_for(Option::is_some).await.map(|reason| reason.clone()) {
            Ok(Some(reason)) => reason,
            // Unreachable: the sender lives as long as `self`, and only a reported failure ends the wait.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }
}
