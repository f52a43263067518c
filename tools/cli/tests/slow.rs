//! The black-box tests that plain `cargo test` does not build, because nearly all of them are
//! ignored. `it.rs` has the others.

#[cfg(test)]
mod ecosystem;
#[cfg(test)]
#[expect(dead_code, reason = "`it` uses the rest, and `tidy` finds what neither uses")]
mod harness;

#[cfg(test)]
mod cluster {
    mod console;
    mod cores;
    mod dns;
    mod doubling;
    mod ill_node;
    mod members;
    mod ops;
    mod read_rounds;
    mod runs_drill;
    mod sick;
    mod silent_leader;
    mod status;
    mod zones;
}

#[cfg(test)]
mod storage {
    mod archive_faults;
    mod archive_lives;
    mod archive_progress;
    mod disasters;
    mod evicting;
    mod footprint;
    mod layouts;
    mod restoring;
    mod space;
    mod test_archive;
    mod transfer;
}
