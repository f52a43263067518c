//! Histories: the operations of clients and their responses, and checks of their consistency. The
//! simulator and the tests of real processes record histories of sessions and compare them with the
//! final logs.
//!
//! In reading order: [`history`] is the data, [`checker`] and [`tail_checker`] check it,
//! [`linearize`] is a second implementation that tests the first checker, [`verdict`] lists the
//! violations; [`stored_text`] searches files for erased text; [`time`] and [`dice`] are helpers.
#![forbid(unsafe_code)]

pub mod checker;
pub mod dice;
pub mod history;
pub mod linearize;
pub mod stored_text;
pub mod tail_checker;
pub mod time;
pub mod verdict;

#[cfg(test)]
mod tests;
