//! Runs the README's examples against the demo, as they are written but with another port, and
//! compares the output that the README shows.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::harness::TIMEOUT;
use crate::harness::demo::Demo;
use crate::harness::directory::Directory;

const README: &str = include_str!("../../../../README.md");

#[test]
#[ignore = "needs other programs"]
fn the_readmes_requests_append_and_follow_an_event() {
    let demo = Demo::start("demo");
    let [script, shown] = blocks("Append an event", &demo);

    // The last command follows the session until the server ends.
    let mut shell = shell(&script).stdout(Stdio::piped()).spawn().expect("there is a shell");
    let lines = BufReader::new(shell.stdout.take().expect("it is piped")).lines();
    let start = Instant::now();
    let mut output = String::new();
    // Keep-alive comments wake this loop if the output never matches.
    for line in lines.map_while(Result::ok).take_while(|_| start.elapsed() < TIMEOUT) {
        output.push_str(&line);
        if contains_in_order(&output, &shown) {
            break;
        }
    }
    drop(demo);
    shell.wait().expect("the shell ends with the server");

    assert!(contains_in_order(&output, &shown), "shown: {shown}\nprinted: {output}");
}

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

/// Whether the output has all parts of the text, which `...` and line breaks separate.
fn contains_in_order(output: &str, shown: &str) -> bool {
    let mut parts = shown.lines().flat_map(|line| line.split("..."));
    parts.try_fold(output, |rest, part| rest.split_once(part).map(|(_, after)| after)).is_some()
}
