//! The client's tests, against servers and proxies on 127.0.0.1.

mod tunnel;
