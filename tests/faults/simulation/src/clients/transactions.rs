//! Runs the load of transactions, together with producers that use Kafka's older protocol.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_transaction_load::{Leaders, Ledger, TransactionLoad};

use super::{FINISH_TIMEOUT, Phase, Shared, older_producer};

const PAUSE_MAX: Duration = Duration::from_millis(60);

pub(super) async fn run(shared: Arc<Shared>) {
    let ledger = Arc::new(Ledger::default());
    let load = TransactionLoad::start(
        shared.client("transactions"),
        Arc::clone(&ledger),
        shared.seed,
        PAUSE_MAX,
        Leaders::Moved,
    );
    tokio::select! {
        biased;
        () = shared.reach(Phase::Settle) => {}
        _ = join_all((0..3).map(|number| older_producer::run(&shared, &ledger, number))) => {}
    }
    match load.finish(FINISH_TIMEOUT).await {
        Ok(count) => shared.trace.note(format_args!("{count} transactions were committed and copied")),
        Err((violation, what)) => shared.add(violation, what),
    }
    shared.in_flight.send_modify(|count| *count -= 1);
}
