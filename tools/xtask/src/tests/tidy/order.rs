use crate::tests::tidy::{fails, file, findings, findings_of, passes};

const CLIENT: &str = "tools/sim/src/clients/client.rs";

#[test]
fn a_folder_imports_from_lower_ones_and_itself() {
    passes(CLIENT, "use crate::base::dice::Dice;\nuse crate::clients::ground::Ground;");
    passes(CLIENT, "use crate::{base, options::{world, Options}};\nuse super::world;");
    passes(CLIENT, "use super::super::base;\npub(crate) fn f() {}\npub(super) fn g() {}");
    passes(CLIENT, "// crate::world\nlet a = \"crate::world\";\nuse other_crate::world;");
}

#[test]
fn every_form_of_a_path_upwards_is_found() {
    for (text, line) in [
        ("use crate::world::World;", 1),
        ("use crate::{\n    base::{dice, queue},\n    world,\n};", 3),
        ("fn f() {\n    crate::world::run::found();\n}", 2),
        ("macro_rules! m { () => { $crate::world::f() } }", 1),
        ("use super::super::world::World;", 1),
        ("use super::super::{base, world};", 1),
        ("mod inner {}\nuse super::super::world;", 2),
        ("mod inner {\n    use super::super::super::world;\n}", 2),
    ] {
        fails(CLIENT, text, line, "`clients` must not import `world`, which is above it");
    }
    passes(CLIENT, "mod inner {\n    use super::super::world;\n}");
    fails("tools/sim/src/clients.rs", "use super::world;", 1, "above it");
    assert_eq!(findings(CLIENT, "use crate::{scene, world};").len(), 2);
}

#[test]
fn paths_sideways_and_through_the_root_are_found() {
    fails("tools/sim/src/scene/audit.rs", "use crate::enumerate;", 1, "beside it");
    fails(CLIENT, "use crate::World;", 1, "in the crate's root");
    fails(CLIENT, "use crate::*;", 1, "in the crate's root");
}

#[test]
fn both_crates_of_the_archive_have_an_order() {
    fails("archive/objects/src/formats/keys.rs", "use crate::bucket::Bucket;", 1, "above it");
    fails("archive/src/browse/reader.rs", "use crate::archiver::Worker;", 1, "above it");
}

#[test]
fn subjects_of_black_box_tests_share_only_the_harness() {
    passes("tools/cli/tests/api/runs.rs", "use crate::harness::server::Server;");
    fails("tools/cli/tests/api/runs.rs", "use crate::storage::disk;", 1, "beside it");
    fails("tools/cli/tests/harness/server.rs", "use crate::api::runs;", 1, "above it");
    passes("tools/cli/tests/faults/kills.rs", "use crate::stage::Stage;");
}

#[test]
fn a_new_module_needs_a_place_in_the_order() {
    fails("tools/sim/src/extra.rs", "", 0, "`extra` is missing in tidy's ORDERS");
}

#[test]
fn roots_tests_and_crates_without_an_order_import_freely() {
    passes("tools/sim/src/main.rs", "#![forbid(unsafe_code)]\nuse crate::world;");
    for path in ["tools/sim/src/tests.rs", "tools/sim/src/base/tests/a.rs", "raft/src/log.rs"] {
        passes(path, "use crate::world;");
    }
}

#[test]
fn a_folder_holds_25_rust_files() {
    let mut files: Vec<_> = (0..25).map(|n| file(&format!("raft/src/f{n}.rs"), "")).collect();
    files.extend([file("raft/src/data.txt", ""), file("raft/src/f0/below.rs", "")]);
    assert_eq!(findings_of(&files), Vec::<String>::new());
    files.push(file("raft/src/f25.rs", ""));
    let expected = "raft/src: 26 Rust files; the limit is 25: group them by subject";
    assert_eq!(findings_of(&files), [expected]);
}
