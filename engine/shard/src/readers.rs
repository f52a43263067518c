//! Serves readers from the applied state: tails, pages and watches.

mod activity;
pub(crate) mod block_pages;
pub(crate) mod pages;
pub(crate) mod tails;
pub(crate) mod watches;
