//! The part of `starcite-features` that the pure crates need. It is separate, so that their tests
//! build no runtime, HTTP or TLS.
#![forbid(unsafe_code)]
