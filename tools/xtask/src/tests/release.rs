//! The release's workflow and its guards. Its steps need built packages, so only it runs them.

use std::fs;
use std::process::Command;

use crate::package::VERSION;
use crate::release::verify::check_glibc;
use crate::release::{check_tag, with_image};
use crate::root;

#[test]
#[ignore = "needs actionlint"]
fn the_workflows_pass_actionlint() {
    let program = services::conda_package("actionlint", "1.7.12").join("bin/actionlint");
    let workflows = root().expect("the top of the tree").join(".github/workflows");
    let files = fs::read_dir(workflows).expect("it is a folder");
    let mut actionlint = Command::new(program);
    // It would use these linters only on machines that have them.
    actionlint.args(["-shellcheck=", "-pyflakes="]);
    actionlint.args(files.map(|file| file.expect("it can be read").path()));

    let output = actionlint.output().expect("actionlint runs");

    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
}

#[test]
fn only_the_tag_of_this_version_is_released() {
    assert_eq!(check_tag(&format!("refs/tags/v{VERSION}")), Ok(()));
    assert_eq!(check_tag("refs/heads/main"), Ok(()));
    let error = check_tag("refs/tags/v0.0.1").expect_err("it is another version");
    assert!(error.contains("v0.0.1") && error.contains(VERSION), "{error}");
}

#[test]
fn a_program_for_a_newer_glibc_is_refused() {
    let cases = [
        ("2.2.5", true),
        ("2.4", true),
        ("2.35", true),
        ("2.36", false),
        ("2.100", false),
        ("ABI_DT_RELR", false),
    ];
    for (version, is_accepted) in cases {
        let versions = format!("Name: GLIBC_2.17  Flags: none\nName: GLIBC_{version}  Flags: none");
        assert_eq!(check_glibc(&versions).is_ok(), is_accepted, "{version}");
    }
    assert!(check_glibc("No version information found in this file.").is_err());
}

#[test]
fn the_released_chart_names_the_released_image() {
    let path = root().expect("the top of the tree").join("tools/package/helm/starcite/values.yaml");
    let values = fs::read_to_string(path).expect("it is shipped");

    let values = with_image(&values, "ghcr.io/owner/name").expect("it has the place");

    assert!(values.contains("\n  repository: ghcr.io/owner/name\n"), "{values}");
}
