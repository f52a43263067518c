//! The commands that read or move stored data: a data directory, an archive or an export.

pub(crate) mod archive;
pub(crate) mod backup;
pub(crate) mod erased;
pub(crate) mod export;
pub(crate) mod export_format;
pub(crate) mod import;
pub(crate) mod inspect;
mod losses;
pub(crate) mod repeat;
pub(crate) mod restore;
mod shortfall;
