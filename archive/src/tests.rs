//! Unit tests that need no archive.

mod blocking;
mod columns;
mod directory;
mod requests;
