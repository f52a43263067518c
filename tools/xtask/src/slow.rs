//! The slow tests, by the beginnings of their names. `target/gate/times.tsv` has the times.

use std::collections::BTreeSet;
use std::time::Duration;

/// The tests that need only Rust, but that `ci` leaves to `full`.
const LEFT_TO_FULL: &[&str] = &[
    "doc::",
    "it::api::auth::table::",
    "it::api::contexts::sockets::no_message_is_missed",
    "it::api::contexts::the_examples_hold_on_three",
    "it::api::contexts::tokens_are_counted",
    "it::api::hostile::http::slow_senders",
    "it::api::hostile::load::",
    "it::api::http2::a_stream_that_takes_nothing",
    "it::api::openai::deletions::a_list_works",
    "it::api::rest::append::b17_ten_thousand",
    "it::api::rest::list::a_list_just_after_a_start",
    "it::api::rights::the_table_holds_without",
    "it::api::subscriptions::feed",
    "it::api::tail::slow::",
    "it::cluster::cores::",
    "it::cluster::dns::",
    "it::cluster::doubling::",
    "it::cluster::members::",
    "it::cluster::ops::",
    "it::cluster::runs_drill::",
    "it::cluster::status::",
    "it::cluster::zones::",
    "it::ecosystem::",
    "it::program::shutdown::stops_under_load",
    "it::storage::archive_faults::",
    "it::storage::archive_lives::",
    "it::storage::backup::",
    "it::storage::disasters::",
    "it::storage::disk::",
    "it::storage::drill::killed_at_random",
    "it::storage::erasure::a_receipt_names_all_forks",
    "it::storage::evicting::",
    "it::storage::footprint::",
    "it::storage::idle_sessions::",
    "it::storage::io_paths::black_box_tests",
    "it::storage::layouts::",
    "it::storage::memory::",
    "it::storage::release::the_chunks",
    "it::storage::restoring::",
    "it::storage::space::a_full_node_that_is_far_behind_recovers_once",
    "it::storage::transfer::",
    "shard::tests::disk::tables::forks::a_family_is_loaded",
];

/// Rough times in seconds, so that a fresh clone begins with its longest tests. The first match
/// counts.
const ESTIMATES: &[(&str, u64)] = &[
    // Drills run one after another, so they must begin first.
    ("faults::", 600),
    ("it::ecosystem::clients::", 200),
    ("it::api::durable_streams::", 100),
    ("bench::tests::smoke::", 50),
    ("it::storage::io_paths::", 50),
    ("it::ecosystem::", 20),
    ("it::", 5),
];

pub(crate) fn is_left_to_full(test: &str) -> bool {
    LEFT_TO_FULL.iter().any(|prefix| test.starts_with(prefix))
}

/// The time of a test that has not run yet.
pub(crate) fn estimate(test: &str) -> Duration {
    let found = ESTIMATES.iter().find(|(prefix, _)| test.starts_with(prefix));
    Duration::from_secs(found.map_or(0, |(_, seconds)| *seconds))
}

/// The entries that match no test. A renamed slow test would otherwise return to `ci` unnoticed.
pub(crate) fn unmatched(tests: &BTreeSet<&str>) -> Vec<&'static str> {
    let prefixes = LEFT_TO_FULL.iter().copied().chain(ESTIMATES.iter().map(|(prefix, _)| *prefix));
    prefixes.filter(|prefix| !tests.iter().any(|test| test.starts_with(prefix))).collect()
}
