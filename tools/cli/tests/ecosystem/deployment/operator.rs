//! Enters the commands of `containers.md` and `restore.md` in `docs/operating`. Bash runs each
//! block, and passes its calls of `kubectl` and `helm` to the stand-in for Kubernetes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use serde_json::{Map, Value};

use super::in_own_network;
use super::kubernetes::Kubernetes;
use super::release::{CHART, Release};

pub(super) const PAGE: &str = include_str!("../../../../../docs/operating/containers.md");
pub(super) const RESTORE: &str = include_str!("../../../../../docs/operating/restore.md");

/// The backup that the page names as an example.
pub(super) const BACKUP: &str = "/mnt/backups/monday";

/// Each call prints its number of words and the words, and waits for a line.
const FUNCTIONS: &str = r#"
call() { printf '%s\0' $# "$@"; read -r _; }
kubectl() { call kubectl "$@"; }
helm() { call helm "$@"; }
"#;

pub(super) struct Operator {
    pub(super) cluster: Kubernetes,
    /// The file `values.yaml`.
    values: String,
}

/// The blocks of commands below a heading of either page.
pub(super) fn blocks(heading: &str) -> Vec<&'static str> {
    let line = format!("## {heading}\n");
    let (_, section) = PAGE.split_once(&line).or(RESTORE.split_once(&line)).expect(heading);
    let section = section.split("\n##").next().unwrap_or_default();
    section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect()
}

impl Operator {
    /// Runs a test in a network of its own, where the chart is installed but has no pod yet.
    pub(super) fn run(values: String, test: impl FnOnce(&mut Operator) + Send) {
        // The first rendering may install its programs, which needs the machine's network.
        let release = Release::render(&values, &[]).expect("the values are valid");
        in_own_network(|| test(&mut Operator { cluster: Kubernetes::install(release), values }));
    }

    /// Runs commands, all of which must succeed. Returns what the pods have printed.
    pub(super) fn enter(&mut self, commands: &str) -> String {
        let mut bash = Command::new("bash");
        bash.args(["-euc", &format!("{FUNCTIONS}{commands}")]);
        let mut bash = bash.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("bash");
        let mut replies = bash.stdin.take().expect("it is piped");
        let mut words = BufReader::new(bash.stdout.take().expect("it is piped"))
            .split(0)
            .map(|word| String::from_utf8(word.expect("a pipe can be read")).expect("it is text"));

        let mut printed = String::new();
        while let Some(count) = words.next() {
            let call: Vec<String> = words.by_ref().take(count.parse().expect("a count")).collect();
            printed += &self.perform(&call.iter().map(String::as_str).collect::<Vec<_>>());
            writeln!(replies).expect("bash waits for the reply");
        }
        assert!(bash.wait().expect("bash ends").success(), "{commands}");
        printed
    }

    /// Runs the commands below a heading in a pod. `backup` replaces the page's example.
    pub(super) fn enter_in(&mut self, pod: &str, heading: &str, backup: &str) -> String {
        let commands = blocks(heading)[0].replace(BACKUP, backup);
        self.enter(&commands.replace("\nstarcite ", &format!("\nkubectl exec {pod} -- starcite ")))
    }

    fn perform(&mut self, call: &[&str]) -> String {
        let cluster = &mut self.cluster;
        let succeeded = |result: Result<String, String>| {
            result.unwrap_or_else(|log| panic!("{call:?} has failed: {log}"))
        };
        match call {
            ["kubectl", "exec", pod, "--", words @ ..] => {
                return succeeded(cluster.exec(ordinal(pod), None, words));
            }
            ["kubectl", "exec", pod, "-c", container, "--", words @ ..] => {
                return succeeded(cluster.exec(ordinal(pod), Some(container), words));
            }
            ["kubectl", "logs", pod, "-c", container] => {
                return cluster.log(ordinal(pod), Some(container));
            }
            ["kubectl", "delete", "pvc", claims @ .., "--wait=false"] => {
                claims.iter().for_each(|claim| cluster.delete_claim(claim));
            }
            ["kubectl", "delete", "pod", "-l", selector] => {
                let pairs = selector.split(',').map(|pair| pair.split_once('=').expect("a label"));
                let labels: Map<_, _> =
                    pairs.map(|(name, value)| (name.to_owned(), value.into())).collect();
                assert!(cluster.release().is_selected_by(&Value::Object(labels)), "{selector}");
                cluster.delete(&cluster.ordinals());
                cluster.create_pods();
            }
            // Its host has taken the pod with its volume.
            ["kubectl", "delete", "pod", pod] => {
                assert!(!cluster.ordinals().contains(&ordinal(pod)), "{pod} is lost");
                cluster.create_pods();
            }
            ["kubectl", "rollout", "status", "statefulset/starcite"] => cluster.await_available(),
            ["helm", "upgrade", "starcite", CHART, "-f", "values.yaml", "--set", value, ..] => {
                cluster.upgrade(Release::render(&self.values, &[value]).expect(value));
            }
            _ => panic!("the stand-in does not know {call:?}"),
        }
        String::new()
    }
}

fn ordinal(pod: &str) -> u64 {
    pod.strip_prefix("starcite-").and_then(|number| number.parse().ok()).expect(pod)
}
