//! Requests of clients, and the commands that a leader proposes on its own.

mod attempts;
mod contexts;
mod damaged_records;
pub(super) mod deadlines;
mod growth;
mod held;
mod id_reuse;
mod imports;
mod listing;
mod parked;
pub(crate) mod proposals;
mod receipts;
mod reconciling;
pub(crate) mod requests;
mod summarizing;
mod watermarks;

/// Requests that wait before they can be handled.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    id_reuse: id_reuse::IdReuse,
    held: held::Held,
    parked: parked::Parked,
}
