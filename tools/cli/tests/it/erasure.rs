//! Erasure and its receipts.
