//! Lets a worker lose its message to another one, and return it after that one has returned it with a delay.

use std::time::Duration;

use highwater_checker::Violation;
use tokio::time::{Instant, timeout, timeout_at};

use super::model::Log;
use super::{Calls, PROMPT_WITHIN};
use crate::console::Order;

/// Longer than an election and most sessions.
const CUT_OFF_MS: u64 = 5000;
/// Until then, the node has usually reconnected.
const RETURN_AFTER: Duration = Duration::from_secs(8);
/// Ends well after the stale worker's return.
const DELAY: Duration = Duration::from_secs(10);

impl Calls<'_> {
    /// Finishes no message. Returns `None` if a fault has spoiled the situation, or if the delay has held.
    pub(super) async fn return_stale_message(&self, log: &Log, node: u64) -> Option<()> {
        let [cut_off, other] = [node, node % self.shared.load.nodes + 1]
            .map(|node| self.shared.client_of("mixed worker", std::iter::once(node)));
        let stale = timeout(PROMPT_WITHIN, cut_off.queue(&log.topic).get()).await.ok()?.ok()??;
        let (offset, returns_at) = (stale.message.record.offset, Instant::now() + RETURN_AFTER);
        self.shared
            .console
            .orders
            .lock()
            .push_back(Order::CutOff { index: node as usize - 1, for_ms: CUT_OFF_MS });
        let (mut consumer, mut held) = (other.queue(&log.topic).consumer(log.due().len() as u32), Vec::new());
        let mut receive_until = async |deadline| loop {
            let next = timeout_at(deadline, consumer.next()).await.ok()?.ok()?;
            if next.message.record.offset == offset {
                return Some(next);
            }
            held.push(next);
        };
        let taken_over = receive_until(Instant::now() + Duration::from_millis(CUT_OFF_MS)).await?;
        let ready_at = Instant::now() + DELAY;
        timeout(PROMPT_WITHIN, taken_over.requeue(DELAY)).await.ok()?.ok()?;
        // The other worker may have lost the message too, and its return then had no effect.
        receive_until(returns_at).await.is_none().then_some(())?;
        let _ = timeout(PROMPT_WITHIN, stale.requeue(Duration::ZERO)).await;
        receive_until((returns_at + 2 * PROMPT_WITHIN).min(ready_at - PROMPT_WITHIN)).await?;
        self.shared.add(
            Violation::TooEarly,
            format!("a stale worker has ended the delay of offset {offset} in {log}"),
        );
        Some(())
    }
}
