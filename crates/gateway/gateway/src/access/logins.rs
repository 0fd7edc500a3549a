//! Caches the last successful login on a connection, so that the password or token is checked only for the
//! first call.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use http::HeaderValue;
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

use super::Rights;

/// Password and token logins on one connection. Clones share their state.
#[derive(Clone, Default)]
pub struct Logins(Arc<State>);

#[derive(Default)]
struct State {
    /// `authorization` header of the last successful login, and the client's rights.
    last: Mutex<Option<(HeaderValue, Rights)>>,
    turn: tokio::sync::Mutex<()>,
    is_known: AtomicBool,
    user: Mutex<Option<String>>,
}

impl Logins {
    /// Returns the client's rights if `header` is the one that was last checked successfully, and the user's password was not
    /// set again since.
    pub(crate) fn find(&self, header: &HeaderValue) -> Option<Rights> {
        let last = self.0.last.lock();
        let (checked, rights) = last.as_ref()?;
        (checked == header && !rights.is_password_replaced()).then(|| rights.clone())
    }

    /// Stores a header that was checked successfully.
    pub(crate) fn add(&self, header: HeaderValue, rights: Rights) {
        self.set_user(rights.user());
        *self.0.last.lock() = Some((header, rights));
        self.set_known();
    }

    /// Notes who has logged in, for the list of connections.
    pub fn set_user(&self, user: Option<&str>) {
        *self.0.user.lock() = user.map(str::to_owned);
    }

    /// Returns who has logged in last.
    pub fn user(&self) -> Option<String> {
        self.0.user.lock().clone()
    }

    /// Marks the client as known: it has logged in or, if it needs no login, has sent a request.
    pub fn set_known(&self) {
        self.0.is_known.store(true, Relaxed);
    }

    /// Returns whether [`Logins::set_known`] was called.
    pub fn is_known(&self) -> bool {
        self.0.is_known.load(Relaxed)
    }

    /// Ensures that only one login at a time is checked for this connection. Other checks wait until the
    /// returned guard is dropped.
    pub(crate) async fn turn(&self) -> MutexGuard<'_, ()> {
        self.0.turn.lock().await
    }
}

impl std::fmt::Debug for Logins {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Logins")
    }
}
