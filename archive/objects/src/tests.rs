//! Unit tests, with a bucket in memory where they need one.

mod access;
mod checks;
mod chunk;
mod conditions;
mod copying;
mod counters;
mod deletions;
mod disturbed;
mod event;
mod holds;
mod keys;
mod losses;
mod memory;
mod node;
mod ownership;
mod paced;
mod packed;
mod packing;
mod progress;
mod redactions;
mod repair_plans;
mod rollback;
mod trust;
mod windows;
