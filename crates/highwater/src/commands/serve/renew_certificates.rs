//! Reloads the certificates of a starting or running node when its configuration contains new ones.

use std::time::Duration;

use highwater_server::{NodeCertificates, Reloaded};
use highwater_types::{Clock as _, SystemClock};
use tokio::signal::unix::Signal;
use tokio::time::{Instant, interval};

use super::ServeArgs;

/// Interval at which the configuration is reread. SIGHUP makes the node reread it immediately.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Remaining validity of a certificate at which the node starts to log warnings.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Interval between two warnings about the same certificate.
const WARN_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Checks for new certificates until the process ends. If the configuration or the new certificates are
/// invalid, logs the problem once and keeps the current certificates.
pub(super) async fn renew_certificates(
    certificates: Option<NodeCertificates>,
    args: &ServeArgs,
    mut hangup: Signal,
) -> ! {
    let Some(certificates) = certificates else { std::future::pending().await };
    let mut checks = interval(CHECK_INTERVAL);
    let mut has_moved = None;
    let (mut problem, mut warned) = (None, None::<Instant>);
    let data = args.resolve().map(|effective| effective.config.node.data).ok();
    loop {
        tokio::select! {
            _ = checks.tick() => {}
            _ = hangup.recv() => {}
        }
        let reloaded = match args.resolve() {
            Ok(effective) => {
                let (found, tls) = (effective.config.node.data, effective.config.node.tls);
                if data.as_ref().is_some_and(|data| *data != found) && has_moved.as_ref() != Some(&found) {
                    tracing::warn!(
                        data.dir = %found.display(),
                        "the configuration now names another data directory; after a restart, the node would \
                         start without its data"
                    );
                    has_moved = Some(found);
                }
                certificates.reload(&tls).map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        let expires_at = certificates.expires_at();
        if let Ok(Reloaded::Replaced) = reloaded {
            warned = None;
            tracing::info!(expires = %expires_at.date(), "the node uses its new certificate from now on");
        }
        let found = reloaded.err();
        if found.is_some() && found != problem {
            tracing::warn!(
                problem = found,
                "cannot reload the certificates; the node keeps using the current ones"
            );
        }
        problem = found;
        let left = u64::try_from(expires_at.0.saturating_sub(SystemClock.now().0)).unwrap_or_default();
        let is_due = warned.is_none_or(|warned| warned.elapsed() >= WARN_INTERVAL);
        if is_due && Duration::from_millis(left) < WARN_BEFORE {
            warned = Some(Instant::now());
            tracing::warn!(
                expires = %expires_at.date(),
                "the certificate of this node expires soon; after that, other nodes and clients will reject \
                 it; renew it with `highwater cluster prepare --renew`"
            );
        }
    }
}
