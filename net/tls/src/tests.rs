//! Tests of certificates. Connections are tested where they are served.

mod expiry;
