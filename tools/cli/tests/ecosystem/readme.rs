//! Runs the README's example against the demo, as it is written but with another port, and
//! compares the output that the README shows.

use std::fs;
use std::process::Command;

use crate::harness::demo::Demo;
use crate::harness::directory::Directory;

const README: &str = include_str!("../../../../README.md");

#[test]
#[ignore = "needs Node.js"]
fn the_readmes_program_streams_an_answer() {
    let demo = Demo::start("demo");
    let [program, script, shown] = blocks("Stream an answer", &demo);
    let folder = Directory::new();
    fs::write(folder.path().join("chat.mjs"), program).expect("the file can be written");

    let output = shell(&script).current_dir(folder.path()).output().expect("there is a shell");

    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(Vec::from_iter(printed.lines().map(str::trim_end)), Vec::from_iter(shown.lines()));
}

/// The code blocks of a section, with the demo's port.
fn blocks<const COUNT: usize>(heading: &str, demo: &Demo) -> [String; COUNT] {
    let (_, rest) = README.split_once(&format!("\n## {heading}\n")).expect("the section exists");
    let (section, _) = rest.split_once("\n## ").expect("another section follows");
    let address = format!("127.0.0.1:{}", demo.port);
    let blocks = section.split("\n```").skip(1).step_by(2).map(|block| {
        let (_, code) = block.split_once('\n').expect("a language, then code");
        code.replace("127.0.0.1:4000", &address)
    });
    Vec::from_iter(blocks).try_into().expect("the test covers every block of the section")
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    // Without the caller's environment, curl uses no proxy.
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    shell.args(["-ec", script]);
    shell
}
