//! Runs the commands of `docs/operating/restore.md` on the nodes of a [`Site`].
//!
//! A comment line names the nodes for the commands below it. Commands that manage the machine act
//! on the test's processes and settings. All other commands run in a shell, with the node's paths.

use std::fs;
use std::process::Command;

use super::site::{AFFECTED, NODES, Site};
use crate::harness::server::packaged;

const PAGE: &str = include_str!("../../../../../docs/operating/restore.md");
const EDIT: &str = "editor /etc/starcite/starcite.env";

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

    /// Checks that runs with `--more` have met damage, and that the last run has made up for it.
    #[track_caller]
    pub(super) fn succeeded_at_last(self) {
        assert!(self.text.contains("has a damaged block"), "{}", self.text);
        assert!(self.failed.iter().all(|command| command.contains(" --more ")), "{}", self.text);
    }

    /// Checks that only `restore` has failed, and that it has named exactly these sessions.
    #[track_caller]
    pub(super) fn missed(self, sessions: &[&str]) {
        let is_restore = matches!(&self.failed[..], [command] if command.contains(" restore "));
        assert!(is_restore, "{}", self.text);
        let lines = self.text.lines();
        let mut named: Vec<&str> = lines
            .filter_map(|line| line.strip_prefix("not restored: session ")?.split(':').next())
            .collect();
        let mut expected = sessions.to_vec();
        named.sort_unstable();
        expected.sort_unstable();
        assert_eq!(named, expected, "{}", self.text);
    }
}

/// Runs the commands for systemd below a heading.
pub(super) fn follow(site: &mut Site, heading: &str) -> Transcript {
    enter(site, &blocks(heading).concat())
}

/// Starts a new cluster, and runs the commands below a heading.
pub(super) fn restore(site: &mut Site, heading: &str) -> Transcript {
    follow(site, "With systemd").succeeded();
    follow(site, heading)
}

/// The blocks of commands for systemd below a heading.
pub(super) fn blocks(heading: &str) -> Vec<&'static str> {
    let (_, section) = PAGE.split_once(&format!("## {heading}\n")).expect(heading);
    let section = section.split("\n##").next().unwrap_or_default();
    let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    blocks.filter(|block| block.starts_with("# On ")).collect()
}

/// Runs each step on its nodes.
pub(super) fn enter(site: &mut Site, steps: &str) -> Transcript {
    assert!(steps.starts_with("# On "), "a comment names the nodes");
    let mut transcript = Transcript::default();
    for step in steps.replace("\\\n", "").split("# On ").skip(1) {
        let (place, commands) = step.split_once('\n').expect("a step has commands");
        let nodes = match place {
            "every node" | "each node in turn" => 0..NODES,
            "every node but the last" => 0..NODES - 1,
            "the last node" => NODES - 1..NODES,
            "one node" | "the affected node" | "the surviving node" => AFFECTED..AFFECTED + 1,
            other => panic!("which nodes are {other}?"),
        };
        for node in nodes {
            let commands = commands.lines().filter(|line| !line.is_empty());
            commands.for_each(|command| run(site, node, command, &mut transcript));
        }
    }
    transcript
}

fn run(site: &mut Site, node: usize, line: &str, transcript: &mut Transcript) {
    let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
    transcript.text += &format!("{node}$ {line}\n");
    match (command.trim_end(), comment) {
        ("systemctl stop starcite", _) => site.stop(node),
        ("systemctl start starcite" | "systemctl enable --now starcite", _) => site.start(node),
        ("systemctl restart starcite", _) => {
            site.stop(node);
            site.start(node);
        }
        (EDIT, "name an empty archive") => site.change_archive(node, "second-archive"),
        (EDIT, "name the copy") => site.change_archive(node, "archive-copy"),
        ("apt install --allow-downgrades ./starcite_OLD_VERSION*.deb", _) => site.downgrade(node),
        (command, _) => {
            let output = shell(site, node, command).output().expect("there is a shell");
            transcript.text += &String::from_utf8_lossy(&[output.stdout, output.stderr].concat());
            transcript.failed.extend((!output.status.success()).then(|| command.to_owned()));
        }
    }
}

/// Root's shell, in which the page's paths lead to the test's directories.
fn shell(site: &Site, node: usize, command: &str) -> Command {
    let server = site.node(node);
    let installed = server.directory().join("bin");
    fs::create_dir_all(&installed).expect("a directory can be created");
    let _ = fs::remove_file(installed.join("starcite"));
    std::os::unix::fs::symlink(&server.binary, installed.join("starcite")).expect("a link");
    let place = |word: &str| {
        let places = [
            ("/var/lib/starcite", server.data()),
            ("/usr/bin", &installed),
            ("/root", server.directory()),
            ("/mnt", site.mounts()),
        ];
        let known = places.iter().find_map(|(shown, real)| {
            Some(format!("'{}'{}", real.display(), word.strip_prefix(shown)?))
        });
        assert!(known.is_some() || !word.starts_with('/'), "the test has no place for {word}");
        known.unwrap_or_else(|| word.to_owned())
    };

    // A wait must end before the test's own timeout.
    let command = command.replace("wait-ready 1h", "wait-ready 10min").replace("10min", "1min");
    let words: Vec<String> = command.split(' ').map(place).collect();
    packaged::write_settings(server);
    packaged::shell(server, &words.join(" "))
}
