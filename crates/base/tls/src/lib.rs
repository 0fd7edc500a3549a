//! Certificates, and TLS connections that identify their peers by certificate.
//!
//! ```text
//! Authority ─▶ issues certificates ─▶ PEM files ─▶ TlsFiles ─▶ Credentials ─▶ NodeTls: ServerStream, connect
//!                                                                         └─▶ ClientTls: connect
//! ```
//!
//! A certificate names its owner: a node by a URI such as `highwater://node/3`, a user by the subject. This
//! crate authenticates the peer of a connection, but does not authorize its requests.
//!
//! Invariants:
//! - A private key never appears in messages or debug output.
//! - New certificates replace the current ones only if they are valid. Otherwise, the current ones stay in use.

mod authority;
mod certificate_owner;
mod client;
mod connector;
mod credentials;
mod legacy_verifier;
mod node;
mod node_dial;
mod pem_source;
mod secret_file;
mod server_stream;
mod subject;
mod web_trust;

pub use authority::{Authority, Issued};
pub use certificate_owner::CertificateOwner;
pub use client::ClientTls;
pub use connector::TlsConnector;
pub use credentials::{Credentials, CredentialsError, TlsFiles};
pub use node::{Application, NodeTls, Reloaded};
pub use node_dial::NodeConnection;
pub use pem_source::PemSource;
pub use secret_file::{ExposedSecret, check_secret_file, contains_private_key};
pub use server_stream::{PeerOwner, PlainClients, ServerStream};
pub use subject::Subject;
pub use web_trust::WebTrust;
