//! Decides what `grpc.health.v1` reports for each service.
//!
//! A load balancer that asks for a data service avoids a node that is out of touch with its cluster. The empty name
//! never depends on other nodes: liveness probes use it, and would restart the survivors of an outage.

use std::time::Duration;

use highwater_gateway::Gateway;
use highwater_proto::v1;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

/// Services that are of no use without a majority.
const DATA_SERVICES: [&str; 8] = [
    v1::group_service_server::SERVICE_NAME,
    v1::log_service_server::SERVICE_NAME,
    v1::multiplex_service_server::SERVICE_NAME,
    v1::queue_service_server::SERVICE_NAME,
    v1::record_service_server::SERVICE_NAME,
    v1::schema_service_server::SERVICE_NAME,
    v1::transaction_service_server::SERVICE_NAME,
    v1::work_service_server::SERVICE_NAME,
];
/// The whole node, and the services that an operator must still reach during an outage.
const OTHER_SERVICES: [&str; 6] = [
    "",
    v1::access_service_server::SERVICE_NAME,
    v1::admin_service_server::SERVICE_NAME,
    v1::backup_service_server::SERVICE_NAME,
    v1::monitor_service_server::SERVICE_NAME,
    v1::rabbit_mq_service_server::SERVICE_NAME,
];

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// After a pause of this process, the other nodes seem silent until their next ping. One failed check is not enough.
const FAILED_CHECKS_MAX: u32 = 4;

/// Sets the health now, and keeps it up to date. The returned token is cancelled once the watchers have been told of the
/// shutdown, so that their streams can end.
pub(crate) async fn start(
    reporter: HealthReporter,
    gateway: Gateway,
    stopping: CancellationToken,
) -> CancellationToken {
    let is_writable = gateway.cluster().read_only().is_none();
    report_all(&reporter, if is_writable { ServingStatus::Serving } else { ServingStatus::NotServing }).await;
    let stopped = CancellationToken::new();
    let reported = stopped.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = stopping.cancelled() => {}
            () = follow_majority(&reporter, gateway), if is_writable => {}
        }
        report_all(&reporter, ServingStatus::NotServing).await;
        reported.cancel();
    });
    stopped
}

pub(crate) async fn report_all(reporter: &HealthReporter, health: ServingStatus) {
    report(reporter, &DATA_SERVICES, health).await;
    report(reporter, &OTHER_SERVICES, health).await;
}

async fn report(reporter: &HealthReporter, services: &[&'static str], health: ServingStatus) {
    for &service in services {
        reporter.set_service_status(service, health).await;
    }
}

/// Looks at the contact between nodes and not at leaders, so an election changes nothing.
async fn follow_majority(reporter: &HealthReporter, gateway: Gateway) {
    let (mut failed_checks, mut reported) = (0_u32, ServingStatus::Serving);
    loop {
        sleep(CHECK_INTERVAL).await;
        failed_checks = if gateway.cluster().is_out_of_touch() { failed_checks.saturating_add(1) } else { 0 };
        let health =
            if failed_checks < FAILED_CHECKS_MAX { ServingStatus::Serving } else { ServingStatus::NotServing };
        if health != reported {
            report(reporter, &DATA_SERVICES, health).await;
            reported = health;
        }
    }
}
