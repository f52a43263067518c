//! Faults of time: processes that stand still, and clocks that jump.

mod clocks;
mod pauses;
