//! Queries the log start offset and the high watermark of partitions. Neither may ever decrease, and the high
//! watermark must cover every record known to be committed before the request.

use std::sync::Arc;
use std::time::Duration;

use highwater_client::v1::OffsetPlace;
use tokio::time::{sleep, timeout};

use super::{CALL_TIMEOUT, Shared};

/// Queries random partitions until the load ends.
pub(super) async fn run(shared: Arc<Shared>, number: u32) {
    let name = format!("prober {number}");
    let chance = shared.chance(&name);
    let client = shared.client(&name);
    let admin = client.admin();
    let partitions = shared.load.partitions();
    while shared.is_loading() {
        sleep(Duration::from_millis(chance.within(20..200))).await;
        let partition = chance.pick(&partitions);
        let floor = shared.history.lock().floor(partition);
        let index = [partition.partition];
        let ask = |end| timeout(CALL_TIMEOUT, admin.offsets(&partition.topic, &index, end));
        if let Ok(Ok(reported)) = ask(OffsetPlace::Latest).await
            && let Some(Some(reported)) = reported.first().copied()
        {
            shared.history.lock().high_watermark_reported(partition, reported, floor);
        }
        if let Ok(Ok(reported)) = ask(OffsetPlace::Earliest).await
            && let Some(Some(reported)) = reported.first().copied()
        {
            shared.history.lock().log_start_reported(partition, reported, floor);
        }
    }
}
