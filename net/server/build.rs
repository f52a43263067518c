//! Sets `cfg(optimized)` for a build whose speed is that of production. `debug_assertions` cannot
//! tell, because the profile `dev` turns them off. `starcite-bench` uses this script too.

use std::env;

fn main() {
    // Each profile runs the script anew, and no other file changes its result.
    println!("cargo::rerun-if-changed=Cargo.toml");
    println!("cargo::rustc-check-cfg=cfg(optimized)");

    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    // The profile `quick` inherits from `release`.
    let is_low = env::var("OPT_LEVEL").is_ok_and(|level| level == "0" || level == "1");
    if is_release && !is_low {
        println!("cargo::rustc-cfg=optimized");
    }
}
