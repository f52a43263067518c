//! `cargo test -p` reuses the build of the whole workspace only if it resolves the same features.

use std::collections::BTreeMap;

use crate::manifest::Manifest;
use crate::{cargo, root, tree};

/// The features of each package, by the section of a manifest that would enable them.
type Features = BTreeMap<(&'static str, String), String>;

const FOR_TARGET: &str = "[dependencies]";
const FOR_HOST: &str = "[build-dependencies]";

fn resolve(selection: &[&str]) -> Features {
    let mut command = cargo::command(&root().expect("it exists"), &["tree", "--frozen"]);
    // Without a target, the tree merges the packages of the host with those of the target.
    command.args(["--target=host-tuple", "--charset=ascii", "--color=never", "--format={p};{f};"]);
    parse(&cargo::output(command.args(selection)).expect("cargo resolves the workspace"))
}

fn parse(tree: &str) -> Features {
    let mut features = Features::new();
    // The indentation from which on the current branch is built for the host.
    let mut host_indent = None;
    for line in tree.lines() {
        let text = line.trim_start_matches(['|', '`', '-', ' ']);
        let indent = line.len() - text.len();
        host_indent = host_indent.filter(|start| indent >= *start);

        if let Some((package, rest)) = text.split_once(';') {
            let is_macro = package.contains("(proc-macro)");
            let section = if is_macro || host_indent.is_some() { FOR_HOST } else { FOR_TARGET };
            let (enabled, _) = rest.split_once(';').expect("the format has two separators");
            features.insert((section, package.to_owned()), enabled.to_owned());
            if is_macro {
                host_indent.get_or_insert(indent + 1);
            }
        } else if text == FOR_HOST {
            host_indent.get_or_insert(indent + 1);
        }
    }
    features
}

/// Names the packages whose features in this selection differ from those in the whole workspace.
fn differences(whole: &Features, selection: &[&str]) -> Vec<String> {
    let mut lines = Vec::new();
    for (key, enabled) in resolve(selection) {
        let (section, package) = &key;
        let expected = &whole[&key];
        if enabled != *expected {
            lines
                .push(format!("{selection:?}: {section} {package}: `{enabled}`, not `{expected}`"));
        }
    }
    lines
}

#[test]
fn the_tests_of_each_crate_have_the_features_of_the_whole_workspace() {
    let files = tree::read(&root().expect("it exists")).expect("it is readable");
    let whole = resolve(&["--workspace"]);

    let mut checked = 0;
    let mut lines = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with("/Cargo.toml")) {
        // `cargo test -p` builds nothing for a library without tests.
        if file.text.contains("\ntest = false\ndoctest = false\n")
            || file.text.contains("\ndoctest = false\ntest = false\n")
        {
            continue;
        }
        let package = format!("starcite-{}", Manifest::parse(&file.text).name);
        lines.extend(differences(&whole, &["--package", &package]));
        checked += 1;
    }

    assert!(checked > 0, "no manifest was found");
    let advice = "Enable the missing features in tools/features; see docs/internals/changing.md";
    assert!(lines.is_empty(), "{}\n{advice}", lines.join("\n"));
}

#[test]
fn the_demo_and_plain_cargo_test_have_the_features_of_the_whole_workspace() {
    let whole = resolve(&["--workspace"]);
    let lines = [differences(&whole, &["--edges=no-dev"]), differences(&whole, &[])].concat();
    let advice = "`cargo test` or the gate would build these again. Add them to tools/features";
    assert!(lines.is_empty(), "{}\n{advice}", lines.join("\n"));
}

#[test]
fn the_shipped_server_does_not_depend_on_the_crates_of_features() {
    let shipped = resolve(&["--package=starcite-cli", "--edges=no-dev"]);
    let has = |name: &str| shipped.keys().any(|(_, package)| package.starts_with(name));
    assert!(has("starcite-server "), "{shipped:?}");
    assert!(!has("starcite-features ") && !has("starcite-pure-features "), "{shipped:?}");
}

#[test]
fn macros_and_build_scripts_have_their_own_features() {
    let tree = "\
model v1;;
|-- derive v1 (proc-macro);;
|   `-- time v1;macros;
`-- time v1;std; (*)
[build-dependencies]
`-- cc v1;;
    `-- libc v1;std;
[dev-dependencies]
`-- libc v1;extra_traits;";
    let features = parse(tree);
    let of = |section, package: &str| features[&(section, package.to_owned())].as_str();
    assert_eq!([of(FOR_HOST, "time v1"), of(FOR_TARGET, "time v1")], ["macros", "std"]);
    assert_eq!([of(FOR_HOST, "libc v1"), of(FOR_TARGET, "libc v1")], ["std", "extra_traits"]);
}
