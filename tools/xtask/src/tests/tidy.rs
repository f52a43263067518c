mod cited_tests;
mod harness;
mod json_values;
mod length;
mod links;
mod order;
mod width;

use crate::tidy;
use crate::tree::File;

fn file(path: &str, text: &str) -> File {
    File { path: path.to_owned(), bytes: text.len(), text: text.to_owned() }
}

/// The findings for one file, as lines.
fn findings(path: &str, text: &str) -> Vec<String> {
    findings_of(&[file(path, text)])
}

fn findings_of(files: &[File]) -> Vec<String> {
    tidy::check(files).iter().map(ToString::to_string).collect()
}

#[track_caller]
fn passes(path: &str, text: &str) {
    assert_eq!(findings(path, text), Vec::<String>::new(), "{path}: {text:?}");
}

/// Expects exactly one finding, at this line, that contains these words.
#[track_caller]
fn fails(path: &str, text: &str, line: usize, words: &str) {
    let found = findings(path, text);
    let place = if line == 0 { format!("{path}: ") } else { format!("{path}:{line}: ") };
    assert_eq!(found.len(), 1, "{path}: {text:?}: {found:?}");
    assert!(found[0].starts_with(&place), "{}", found[0]);
    assert!(found[0].contains(words), "{}", found[0]);
}

#[test]
fn large_files() {
    passes("docs/a.svg", &" ".repeat(512 * 1024));
    fails("docs/a.svg", &" ".repeat(512 * 1024 + 1), 0, "524289 bytes");
}

#[test]
fn places_at_the_top() {
    passes("README.md", "");
    passes(".ci/run", "");
    passes("tools/systemd/unit", "");
    fails("scripts/build", "", 0, "`scripts` is not allowed");
    fails("notes.md", "", 0, "`notes.md` is not allowed");
}

#[test]
fn unfinished_work() {
    let todo = concat!("TO", "DO");
    let fixme = concat!("FIX", "ME");
    fails("docs/a.md", &format!("a\n{todo} b"), 2, todo);
    fails("bench/src/a.rs", &format!("// {fixme}: b"), 1, fixme);
    fails("bench/src/a.rs", "fn f() {\n    todo!()\n}", 2, "todo!");
    fails("bench/src/a.rs", "unimplemented!();", 1, "unimplemented!");
    fails("bench/src/tests.rs", "#[ignore]", 1, "needs a reason");
    passes("bench/src/tests.rs", "#[ignore = \"slow\"]");
    passes("bench/src/a.rs", "// says todo!() in a comment\nlet a = \"#[ignore]\";");
}

#[test]
fn no_job_names_the_shard() {
    let path = |file| format!("engine/shard/src/shard/{file}.rs");
    for job in ["jobs", "jobs/scrub", "jobs/scrub/circle"].map(path) {
        fails(&job, "use crate::shard::{Options, Shard as All};", 1, "must not name `Shard`");
        fails(&job, "\nfn f(all: &mut super::Shard) {}", 2, "must not name `Shard`");
        fails(&job, "let it = machine.sessions.get_mut(slot);", 1, "through `Machine`");
        passes(&job, "// Shard\nuse crate::shard::Options;\nuse model::ids::ShardId;");
    }
    passes(&path("scheduler"), "impl Shard {}");
    passes(&path("jobs/tests"), "impl Shard {}");
}

#[test]
fn paths_of_one_machine() {
    for (path, folder) in
        [("docs/a.md", concat!("/wo", "rk/")), ("bench/src/a.rs", concat!("/tm", "p/"))]
    {
        fails(path, &format!("// see {folder}x"), 1, "path of a particular machine");
    }
    fails(".ci/run", concat!("cd /ho", "me/a"), 1, "path of a particular machine");
    passes("Cargo.lock", concat!("/tm", "p/"));
    passes("docs/a.md", "network/ and /var/lib/starcite");
}

#[test]
fn characters_beyond_ascii() {
    fails("bench/src/a.rs", "// a\n// \u{2192} b", 2, "\\u{2192}");
    passes("docs/a.md", "a \u{2192} b");
}

#[test]
fn unsafe_code() {
    fails("raft/src/log.rs", "fn f() {\n  unsafe { g() }\n}", 2, "unsafe code");
    fails("bench/src/http.rs", "unsafe fn f() {}", 1, "unsafe code");
    fails("bench/src/http/rt.rs", "unsafe fn f() {}", 1, "unsafe code");
    passes("engine/runtime/src/ring.rs", "unsafe fn f() {}");
    passes("raft/src/log.rs", "// unsafe\nlet unsafe_code = \"unsafe\";");
}

#[test]
fn roots_forbid_unsafe_code() {
    passes("raft/src/lib.rs", "//! A.\n#![forbid(unsafe_code)]");
    fails("raft/src/lib.rs", "//! #![forbid(unsafe_code)]", 0, "forbid(unsafe_code)");
    fails("tools/cli/src/main.rs", "fn main() {}", 0, "forbid(unsafe_code)");
    fails("net/src/lib.rs", "//! A.", 0, "forbid(unsafe_code)");
    passes("engine/runtime/src/lib.rs", "");
    passes("raft/src/log.rs", "");
}

#[test]
fn names_have_one_home() {
    let cases = [
        ("engine/model/src/error.rs", "\"session_not_found\""),
        ("engine/model/src/metric.rs", "\"starcite_events_append_total\""),
        ("engine/model/src/config.rs", "\"STARCITE_NUM_GROUPS\""),
        ("engine/model/src/config/variables.rs", "\"STARCITE_NUM_GROUPS\""),
    ];
    for (home, literal) in cases {
        passes(home, literal);
        fails("bench/src/http.rs", &format!("\n{literal}"), 2, "names a");
        passes("bench/src/tests/http.rs", literal);
        passes("bench/src/tests.rs", literal);
        passes("bench/src/http.rs", &format!("// {literal}"));
    }
    passes("bench/src/http.rs", "\"session_id\"");
}

#[test]
fn edges_between_crates() {
    let manifest = |name: &str, rest: &str| {
        let text =
            format!("[package]\nname = \"starcite-{name}\"\n{rest}\n[lints]\nworkspace = true\n");
        file(&format!("{}/Cargo.toml", if name == "raft" { "raft" } else { "net" }), &text)
    };
    let check = |rest: &str| {
        let files = [manifest("raft", ""), manifest("shard", rest)];
        tidy::check(&files).iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert!(check("[dependencies]\nraft.workspace = true\nbytes.workspace = true").is_empty());
    let files =
        [manifest("raft", "[dev-dependencies]\nshard.workspace = true"), manifest("shard", "")];
    let found = tidy::check(&files);
    assert_eq!(found.len(), 1);
    assert!(found[0].to_string().contains("`raft` must not depend on `shard`"));

    let findings_with = |name: &str| {
        let shard = manifest("shard", &format!("[dev-dependencies]\n{name}.workspace = true"));
        findings_of(&[manifest(name, ""), shard]).len()
    };
    assert_eq!([findings_with("pure-features"), findings_with("features")], [0, 1]);
}

#[test]
fn manifests_are_known_and_take_the_lints() {
    fails("net/Cargo.toml", "[package]\nname = \"starcite-net\"", 0, "[lints]");
    let unknown = "[package]\nname = \"starcite-extra\"\n[lints]\nworkspace = true";
    fails("tools/extra/Cargo.toml", unknown, 0, "missing in tidy's EDGES");
}

#[test]
fn documents_follow_the_tables() {
    let texts = [("docs/reference/errors.md", "new".to_owned())];
    let stale = |files: &[File]| tidy::documents(files, &texts).len();
    assert_eq!(stale(&[file("docs/reference/errors.md", "new")]), 0);
    assert_eq!(stale(&[file("docs/reference/errors.md", "old")]), 1);
    assert_eq!(stale(&[file("docs/other.md", "new")]), 1);
}
