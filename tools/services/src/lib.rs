//! Real servers for tests: [`Postgres`], [`PgBouncer`], a [`Proxy`], an [`ApiServer`] and
//! [`Seaweed`], an S3 store; and packages of Debian, conda-forge, PyPI and npm.
//!
//! A test that uses one of them has the attribute `ignore`, and `cargo xtask full` runs it.
//! Packages of PyPI and npm are installed once, in the build directory. A server listens on unused
//! ports of the loopback address. It ends with the test's process, even if that is killed. A test
//! fails if its server cannot be installed or started.
//!
//! Hosted services cannot run in a test, so [`MemoryStore`] and [`KeyIssuer`] imitate them. These
//! two need no installation, so every test may use them, like [`free_port`], [`TempDir`] and
//! [`watch_test`].
#![forbid(unsafe_code)]

mod api_server;
mod faketime;
mod faulty_gateway;
mod gate;
mod http;
mod install;
mod key_issuer;
mod memory_disk;
mod memory_store;
mod namespace;
mod pgbouncer;
mod ports;
mod postgres;
mod process;
mod prometheus;
mod proxy;
mod seaweed;
mod temp_dir;
mod watchdog;

pub use api_server::ApiServer;
pub use faketime::FakeClock;
pub use faulty_gateway::{Fault, FaultyGateway};
pub use gate::{lock, profile_directory, released_binary};
pub use http::publish;
pub use install::{
    apt, conda_package, node_packages, node_project, python_package, python_requirements,
};
pub use key_issuer::KeyIssuer;
pub use memory_disk::in_memory_or;
pub use memory_store::{Conditions, Lists, MemoryStore, Rate, Rules, Versioning};
pub use namespace::Namespace;
pub use pgbouncer::PgBouncer;
pub use ports::{free_address, free_port, stop_listening};
pub use postgres::{Postgres, Transaction};
pub use prometheus::Prometheus;
pub use proxy::{Proxy, ProxyKind, RunningProxy};
pub use seaweed::{Bucket, Seaweed};
pub use temp_dir::TempDir;
pub use watchdog::watch_test;
