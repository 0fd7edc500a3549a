//! Checks the encoding of frames, methods, tables and messages.
#![allow(clippy::unwrap_used)] // The helpers are test code too.

mod clients;
mod invalid_input;
mod round_trip;
mod specification;
mod support;
