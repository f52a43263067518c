//! The commands that use the operator's API of a running server.

pub(crate) mod ops;
pub(crate) mod status;
pub(crate) mod token;
