//! Tests of certificates and proxies. Connections are tested where they are served.

mod expiry;
mod proxy;
