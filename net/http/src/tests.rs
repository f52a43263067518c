//! Tests of the parts. `net` tests whole connections, since they need an API.

mod body;
mod chunks;
mod compress;
mod core_cells;
mod link;
mod memory;
mod metric;
mod params;
mod reply;
mod socket;
mod sse;
mod tenant_labels;
mod trace;
mod ws;
