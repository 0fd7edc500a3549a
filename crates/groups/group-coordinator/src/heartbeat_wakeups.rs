//! Wakes tasks when there is an update for a group member, such as a new assignment.
//!
//! While a member's request is pending on this node, the task that handles the request is registered here. It
//! responds as soon as it is woken. A member without a pending request gets the update in its next heartbeat
//! response.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use highwater_consumer_groups::Wake;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Tasks waiting for updates, keyed by group member.
#[derive(Default)]
pub(crate) struct Wakeups {
    waiting: Mutex<BTreeMap<Wake, Weak<Notify>>>,
}

impl Wakeups {
    /// Registers a task to be woken when there is an update for this member. If another task is already
    /// registered for the member, that task is woken and replaced.
    pub(crate) fn wait_for(self: &Arc<Self>, member: Wake) -> HeartbeatWakeup {
        let notify = Arc::new(Notify::new());
        let before = self.waiting.lock().insert(member.clone(), Arc::downgrade(&notify));
        if let Some(before) = before.and_then(|before| before.upgrade()) {
            before.notify_one();
        }
        HeartbeatWakeup { wakes: Arc::clone(self), member, notify }
    }

    /// Wakes the task registered for this member, if there is one.
    pub(crate) fn wake(&self, member: &Wake) {
        if let Some(notify) = self.waiting.lock().get(member).and_then(Weak::upgrade) {
            notify.notify_one();
        }
    }

    /// Wakes all waiting tasks, because there may be an update for any member.
    pub(crate) fn wake_all(&self) {
        self.waiting.lock().values().filter_map(Weak::upgrade).for_each(|notify| notify.notify_one());
    }
}

/// Lets a task wait for updates for one member. Dropping this value unregisters the task.
pub struct HeartbeatWakeup {
    wakes: Arc<Wakeups>,
    member: Wake,
    notify: Arc<Notify>,
}

impl HeartbeatWakeup {
    /// Waits until there is an update for the member. The update itself is in the response to the member's next
    /// request. Several wake-ups since the previous call count as one. Cancel-safe.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }
}

impl Drop for HeartbeatWakeup {
    fn drop(&mut self) {
        let mut waiting = self.wakes.waiting.lock();
        let is_own = |known: &Weak<Notify>| std::ptr::eq(known.as_ptr(), Arc::as_ptr(&self.notify));
        if waiting.get(&self.member).is_some_and(is_own) {
            waiting.remove(&self.member);
        }
    }
}
