//! The password with which an account has logged in.
//!
//! Tools store an unchanged password again as a hash with a new salt. Only the password can tell such a hash from that of
//! another one, so a login keeps it. It never leaves the node's memory, and debug output omits it.

use std::fmt;
use std::sync::Arc;

use highwater_access::PasswordHash;
use parking_lot::Mutex;

/// A password that has matched a hash. Clones share their state, and only clones are equal.
#[derive(Clone)]
pub(super) struct ProvenPassword(Arc<Proof>);

struct Proof {
    password: String,
    /// The last hash that has matched. A login is checked for each message, which must not cost a digest.
    matched: Mutex<PasswordHash>,
}

impl ProvenPassword {
    /// Returns `None` if the password is wrong.
    pub(super) fn new(password: &str, hash: &PasswordHash) -> Option<Self> {
        let proof = || Proof { password: password.to_owned(), matched: Mutex::new(hash.clone()) };
        hash.matches(password).then(|| Self(Arc::new(proof())))
    }

    pub(super) fn matches(&self, hash: &PasswordHash) -> bool {
        let mut matched = self.0.matched.lock();
        if *matched != *hash {
            if !hash.matches(&self.0.password) {
                return false;
            }
            *matched = hash.clone();
        }
        true
    }
}

impl PartialEq for ProvenPassword {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ProvenPassword {}

impl fmt::Debug for ProvenPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProvenPassword")
    }
}
