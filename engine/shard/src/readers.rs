//! Serves readers from the applied state: tails, pages, lists and watches.

mod activity;
pub(crate) mod block_pages;
pub(crate) mod lists;
pub(crate) mod pages;
pub(crate) mod tails;
pub(crate) mod watches;
