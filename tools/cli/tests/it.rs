//! Black-box tests: they start the real binary on a new data directory and talk to it over HTTP and
//! WebSocket. They check the contract, not the implementation.
//!
//! Each subject imports from `harness`, and from no other subject. All subjects are one program,
//! because each further program would be linked separately.

#[cfg(test)]
mod api;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod ecosystem;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod program;
#[cfg(test)]
mod storage;
