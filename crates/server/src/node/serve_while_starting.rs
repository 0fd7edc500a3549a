//! Responds to clients while the node is starting. Their calls fail with an error that explains why the node
//! is not serving requests yet.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::StreamExt as _;
use highwater_gateway::access::Login;
use highwater_grpc_api::starting_node;
use highwater_listener::Incoming;
use highwater_types::Clock;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use crate::bootstrap::Bootstrap;
use crate::cluster_service::Cluster;

/// Timeout for calls that are still in progress when the node becomes ready. Without it, an open stream would
/// delay the startup.
const HANDOVER_DEADLINE: Duration = Duration::from_millis(500);

/// Serves connections from `incoming` until `starting` completes. Then closes these connections, so that their
/// clients reconnect, and returns the result of `starting`. Later connections remain in `incoming`.
pub(super) async fn serve_while_starting<T>(
    incoming: &mut Incoming,
    bootstrap: Arc<Bootstrap>,
    clock: Arc<dyn Clock>,
    login: Login,
    starting: impl Future<Output = T>,
) -> T {
    let (connections, receiver) = mpsc::channel(1);
    let stopping = CancellationToken::new();
    let cluster = Cluster {
        broker: None,
        gateway: None,
        readers: None,
        bootstrap: Arc::clone(&bootstrap),
        stopping: stopping.clone(),
    };
    let (accepted, not_started) =
        (ReceiverStream::new(receiver).boxed(), Arc::new(move || bootstrap.unavailable()));
    let serving =
        starting_node::serve(accepted, cluster.into_routes(), not_started, clock, login, stopping.clone());
    let mut serving = tokio::spawn(serving);
    let mut starting = std::pin::pin!(starting);
    let pass_on = async {
        while let Some(accepted) = incoming.next().await {
            // Sending fails only if the server has stopped. The connection is then dropped, and the client
            // reconnects.
            if connections.send(accepted).await.is_err() {
                break;
            }
        }
        std::future::pending::<Infallible>().await
    };
    let started = {
        let mut pass_on = std::pin::pin!(pass_on);
        tokio::select! {
            started = &mut starting => started,
            never = &mut pass_on => match never {},
        }
    };
    stopping.cancel();
    drop(connections);
    if timeout(HANDOVER_DEADLINE, &mut serving).await.is_err() {
        serving.abort();
    }
    started
}
