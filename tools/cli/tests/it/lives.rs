//! Readers and writers of an id that is used again.
