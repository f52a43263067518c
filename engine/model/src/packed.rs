//! Packed events: how commands, memory, chunks and snapshots hold a session's events.
//!
//! An event is `{"seq":N,` and a *fragment* and `,"inserted_at":"TIME"}`. Neighbours in a session
//! differ in a few bytes of their fragments. A [`Pack`] therefore stores a [`Form`] once: a sample
//! fragment with *holes* for the strings and numbers that change. Each further event of the form is
//! a *row* of its *lane*, with a time and the values of the holes that changed.
//!
//! ```text
//!  form   "type":"delta","payload":{"text":"____"},"actor":...,"producer_seq":__,...
//!  rows   +20114 us " blue"   +19876 us " sky"   ...         (the number counts up by itself)
//! ```
//!
//! An event without similar neighbours is *loose*, and only its envelope is shortened. Packing
//! treats events as bytes: any text comes back exactly, whether or not it is valid JSON.
//!
//! In reading order: [`Block`] is a range of events, and [`Packing`] builds blocks. `packer` writes
//! a pack, `pack` compresses it, and `reader` opens it. `docs/internals/format.md` has the layout.

mod block;
mod envelope;
mod form;
mod fragment;
mod pack;
mod packer;
mod packing;
mod reader;
mod short_rows;
mod stamps;
pub mod varint;

pub use block::{Block, Rendering};
pub use envelope::{Envelope, Shortened};
pub use form::Form;
pub use fragment::{Fragment, FragmentRef};
pub use pack::{Compressor, Decompressor, Expansion, Pack};
pub(crate) use packer::Packer;
pub use packing::Packing;
pub use reader::{Loose, OpenPack, Piece, Pieces, Rows};
pub use stamps::Stamps;

/// Why packed events cannot be read.
pub type Damage = &'static str;

const MALFORMED: Damage = "packed events are malformed";
const TOO_LARGE: Damage = "packed events would unpack beyond their bound";
