//! Tests who may do what: logins, rights, the audit log, and secrets.

mod access_control;
mod admin_socket;
mod audit_log;
mod changed_passwords;
mod hidden_names;
mod login_floods;
mod login_tokens;
mod peer_port;
mod secrets_in_logs;
mod strangers;
