//! Runs the commands of `docs/operating/disasters.md` on the nodes of a [`Site`].
//!
//! A comment line names the nodes for the commands below it. Commands that manage the machine act
//! on the test's processes and settings. All other commands run in a shell, with the node's paths.

use std::fs;
use std::process::Command;

use super::site::{AFFECTED, NODES, Site};

const PAGE: &str = include_str!("../../../../../docs/operating/disasters.md");

/// What the commands of a section have printed.
#[derive(Debug, Default)]
pub(super) struct Transcript {
    text: String,
    /// The commands whose exit status was not 0.
    failed: Vec<String>,
}

impl Transcript {
    #[track_caller]
    pub(super) fn succeeded(self) {
        assert!(self.failed.is_empty(), "{}", self.text);
    }

    /// Checks that only `export` has failed, and that it has named exactly these sessions.
    #[track_caller]
    pub(super) fn skipped(self, sessions: &[&str]) {
        let is_export = matches!(&self.failed[..], [command] if command.contains(" export "));
        assert!(is_export, "{}", self.text);
        let lines = self.text.lines();
        let mut named: Vec<&str> = lines
            .filter_map(|line| line.split_once(" was not exported: ")?.0.rsplit(' ').next())
            .collect();
        let mut expected = sessions.to_vec();
        named.sort_unstable();
        expected.sort_unstable();
        assert_eq!(named, expected, "{}", self.text);
    }
}

/// Runs the section with this heading.
pub(super) fn follow(site: &mut Site, heading: &str) -> Transcript {
    let mut transcript = Transcript::default();
    for (nodes, commands) in steps(heading) {
        for node in nodes {
            commands.iter().for_each(|command| run(site, node, command, &mut transcript));
        }
    }
    transcript
}

/// Runs commands on the affected node, in the shell that the page has prepared.
pub(super) fn enter(site: &mut Site, commands: &str) -> Transcript {
    let mut transcript = Transcript::default();
    commands.lines().for_each(|command| run(site, AFFECTED, command, &mut transcript));
    transcript
}

/// The commands of a section, each on one line.
pub(super) fn commands(heading: &str) -> String {
    let (_, section) = PAGE.split_once(&format!("## {heading}\n")).expect("the page has it");
    let section = section.split("\n##").next().unwrap_or_default().replace("\\\n", "");
    let blocks = section.split("\n```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix("sh\n")).collect::<Vec<_>>().join("\n")
}

/// The nodes and the commands of each step.
fn steps(heading: &str) -> Vec<(Vec<usize>, Vec<String>)> {
    let mut steps: Vec<(Vec<usize>, Vec<String>)> = Vec::new();
    for line in commands(heading).lines() {
        match line.strip_prefix("# On ") {
            Some("every node" | "each node in turn") => steps.push(((0..NODES).collect(), vec![])),
            Some("one node" | "the affected node" | "the surviving node") => {
                steps.push((vec![AFFECTED], vec![]));
            }
            Some(other) => panic!("which nodes are {other}?"),
            None if line.is_empty() => {}
            None => steps.last_mut().expect("a comment names the nodes").1.push(line.to_owned()),
        }
    }
    assert!(!steps.is_empty(), "{heading} has commands");
    steps
}

fn run(site: &mut Site, node: usize, line: &str, transcript: &mut Transcript) {
    let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
    transcript.text += &format!("{node}$ {line}\n");
    match (command.trim_end(), comment) {
        ("systemctl stop starcite", _) => site.stop(node),
        ("systemctl start starcite", _) => site.start(node),
        ("systemctl restart starcite", _) => {
            site.stop(node);
            site.start(node);
        }
        ("editor /etc/starcite/starcite.env", "name an empty archive") => site.change_archive(node),
        ("apt install --allow-downgrades ./starcite_0.7.0*.deb", _) => site.downgrade(node),
        (command, _) => {
            let output = shell(site, node, command).output().expect("there is a shell");
            transcript.text += &String::from_utf8_lossy(&[output.stdout, output.stderr].concat());
            transcript.failed.extend((!output.status.success()).then(|| command.to_owned()));
        }
    }
}

/// A shell without credentials, in which the page's paths lead to the test's directories.
fn shell(site: &Site, node: usize, command: &str) -> Command {
    let server = site.node(node);
    let installed = server.directory().join("bin");
    fs::create_dir_all(&installed).expect("a directory can be created");
    let _ = fs::remove_file(installed.join("starcite"));
    std::os::unix::fs::symlink(&server.binary, installed.join("starcite")).expect("a link");
    let place = |word: &str| {
        let places = [
            ("/var/lib/starcite", server.data()),
            ("/etc/starcite", server.directory()),
            ("/usr/bin", &installed),
            ("/mnt", site.mounts()),
        ];
        let known = places.iter().find_map(|(shown, real)| {
            Some(format!("'{}'{}", real.display(), word.strip_prefix(shown)?))
        });
        assert!(known.is_some() || !word.starts_with('/'), "the test has no place for {word}");
        known.unwrap_or_else(|| word.to_owned())
    };
    let script = format!("{}\n{command}", commands("Before you begin"));
    let words: Vec<String> = script.split(' ').map(place).collect();
    let settings = server.command();
    let settings = settings
        .get_envs()
        .filter_map(|(name, value)| Some(format!("{}='{}'\n", name.display(), value?.display())));
    fs::write(server.directory().join("starcite.env"), String::from_iter(settings))
        .expect("a file");
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = Command::new("bash");
    shell.args(["-o", "pipefail", "-c", &words.join(" ")]).current_dir(server.directory());
    shell.env_clear().env("PATH", format!("{}:{path}", installed.display()));
    shell
}
