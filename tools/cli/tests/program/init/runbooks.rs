//! Runs the tasks of the manual's pages about a cluster on real nodes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use super::block;
use super::machine::{Machine, shell, succeeds};
use crate::harness::authority::Authority;
use crate::harness::directory::Directory;
use crate::harness::operator::is_healthy;
use crate::harness::server::free_port;
use crate::harness::wait::until;

const PAGES: &str = concat!(
    include_str!("../../../../../docs/operating/cluster.md"),
    include_str!("../../../../../docs/operating/production.md"),
);
const THREE: &str = "a@10.0.0.1,b@10.0.0.2,c@10.0.0.3";

struct Site {
    machines: BTreeMap<String, Machine>,
    directory: Directory,
    /// The page's addresses, and the ports of this machine that replace them.
    addresses: [(&'static str, u16); 5],
    token: String,
}

impl Site {
    fn new(nodes: &str) -> Site {
        let hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.9"];
        let mut site = Site {
            machines: BTreeMap::new(),
            directory: Directory::for_server(),
            addresses: hosts.map(|host| (host, free_port())),
            token: String::new(),
        };
        let small = "STARCITE_NUM_GROUPS=8\nSTARCITE_SHUTDOWN_DRAIN_TIMEOUT_MS=1000\n";
        fs::write(site.directory.path().join("small"), small).unwrap();
        site.run(
            "your machine",
            &format!("starcite init cluster --env-file small --nodes {nodes}"),
        );
        site
    }

    /// Starts nodes, and writes a chat.
    fn start(mut self, place: &str) -> Site {
        self.run(place, "install -t /etc/starcite $NODE/*\nsystemctl start starcite");
        self.run(place, "starcite ops wait-ready 1min");
        self.token = self.run("a", "starcite token --tenant acme --name backend");
        succeeds(&mut self.client("a", "starcite run first -- echo Hello"));
        self
    }

    /// Returns the last line of the output.
    fn run(&mut self, place: &str, commands: &str) -> String {
        let mut commands =
            commands.replace("10min", "1min").replace("members wait", "members wait 1min");
        for (host, port) in self.addresses {
            commands = commands.replace(host, &format!("127.0.0.1:{port}"));
        }
        assert!(commands.split('@').skip(1).all(|it| it.starts_with("127.")), "{commands}");
        let site = self.directory.path();
        let names: Vec<String> = match place {
            "your machine" => return last_line(&succeeds(&mut shell(site, &commands))),
            "every node" => self.machines.keys().cloned().collect(),
            _ => place.split(" and ").map(str::to_owned).collect(),
        };
        let mut printed = String::new();
        for name in names {
            let machine = self.machines.entry(name).or_insert_with_key(|it| Machine::new(site, it));
            printed = machine.run(&commands);
        }
        last_line(&printed)
    }

    /// Runs a section of the pages until the cluster is healthy. Returns the last printed line.
    fn follow(&mut self, title: &str) -> String {
        let mut printed = String::new();
        for step in block(PAGES, title).split("# On ").skip(1) {
            let (place, commands) = step.split_once('\n').unwrap();
            printed = self.run(place, commands);
        }
        self.await_status(&[&format!(": {} node", self.machines.len())]);
        until("the cluster is healthy", || is_healthy(&self.status("--json")));
        printed
    }

    fn status(&self, flags: &str) -> String {
        let output = self.machines["a"].shell(&format!("starcite status {flags}")).output();
        let status = String::from_utf8(output.unwrap().stdout).unwrap();
        println!("{status}");
        status
    }

    fn await_status(&self, parts: &[&str]) {
        until(&format!("the status has {parts:?}"), || {
            let status = self.status("");
            parts.iter().all(|part| status.contains(part))
        });
    }

    fn client(&self, node: &str, command: &str) -> Command {
        let settings = "STARCITE_URL=https://localhost:4000 STARCITE_CA_FILE=/etc/starcite/ca.pem";
        let mut client = self.machines[node].shell(&format!("{settings} {command}"));
        client.env("STARCITE_TOKEN", &self.token);
        client
    }

    #[track_caller]
    fn serves_the_chat(&self, node: &str) {
        let events = succeeds(&mut self.client(node, "starcite tail first --no-follow"));
        assert!(events.contains("Hello"), "{events}");
    }

    /// Follows a section that ends the backend's token and prints the next one.
    fn changes_the_token(&mut self, title: &str, node: &str) {
        let token = self.follow(title);
        until("the old token fails", || {
            let output = self.client(node, "starcite list").output().unwrap();
            String::from_utf8_lossy(&output.stderr).contains("status 401")
        });
        self.token = token;
        self.serves_the_chat(node);
    }
}

fn last_line(text: &str) -> String {
    text.lines().next_back().unwrap_or_default().to_owned()
}

#[test]
#[ignore = "slow"]
fn one_node_grows_to_four_and_changes_its_secret() {
    let mut site = Site::new("a@10.0.0.1").start("a");
    site.follow("From one node to three");
    site.follow("Add a node");
    let replicas = "for group in 0 1 2 3 4 5 6 7; do starcite ops group-replicas $group; done";
    assert!(succeeds(&mut site.machines["b"].shell(replicas)).contains('d'));
    site.serves_the_chat("d");
    site.changes_the_token("Change the secret", "d");
}

#[test]
#[ignore = "slow"]
fn a_dead_machine_is_replaced() {
    let mut site = Site::new(THREE).start("a and b and c");
    site.machines.remove("c");
    site.await_status(&["no sign of life"]);
    site.follow("Replace a node");
    // The quorum now needs the new machine.
    site.machines.remove("a");
    site.serves_the_chat("c");
}

#[test]
fn a_token_is_revoked() {
    Site::new("a@10.0.0.1").start("a").changes_the_token("Revoke a token", "a");
}

#[test]
#[ignore = "slow"]
fn the_timer_keeps_the_last_good_backup() {
    let mut site = Site::new("a@10.0.0.1").start("a");
    site.follow("Back up every night");
    let series = site.machines["a"].root.join("var/lib/starcite-backup");
    let names = || succeeds(&mut shell(&series, "ls"));
    let first = names();
    let old = "2001-01-01T030000.000000Z\n2001-01-02T030000.000000Z\n";
    for name in old.lines() {
        succeeds(&mut shell(&series, &format!("cp -al {} {name}", first.trim())));
    }
    for name in ["own", "unfinished"] {
        fs::create_dir_all(series.join(name).join("shard")).unwrap();
    }
    let failed = shell(&series, "starcite backup --keep 1 --data-dir lost .").output().unwrap();
    assert!(!failed.status.success());
    assert_eq!(names(), format!("{old}{first}own\n"));

    site.run("a", "starcite backup --keep 3 /var/lib/starcite-backup");
    let left = names();
    assert!(left.starts_with(&format!("2001-01-02T030000.000000Z\n{first}")), "{left}");
    assert_eq!((left.lines().count(), last_line(&left).as_str()), (4, "own"));

    site.run("a", "systemctl start starcite-backup");
    let only = names().replace("own\n", "");
    assert!(only.lines().count() == 1 && !left.contains(&only), "{only}");

    // The backups of a node that has lost its disk do not displace that one.
    site.run("a", "systemctl stop starcite\nrm -r data\nsystemctl start starcite");
    site.run("a", "starcite ops wait-ready 1min\nsystemctl start starcite-backup");
    assert_eq!(names().lines().count(), 3);

    site.run("a", "systemctl stop starcite\nrm -r data");
    site.run("a", &format!("cp -a /var/lib/starcite-backup/{} data", only.trim()));
    site.run("a", "systemctl start starcite\nstarcite ops wait-ready 1min");
    site.serves_the_chat("a");
}

/// Lets the CA, and the certificate that `a` shows to other nodes, expire in three days.
fn age(cluster: &Path) {
    let key = |file: &str| KeyPair::from_pem(&fs::read_to_string(cluster.join(file)).unwrap());
    let mut peer = CertificateParams::new(vec!["a".to_owned()]).unwrap();
    peer.not_after = (SystemTime::now() + Duration::from_hours(72)).into();
    let mut own = peer.clone();
    own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    own.distinguished_name.push(DnType::CommonName, "Starcite cluster CA");
    let text = own.self_signed(&key("ca.key").unwrap()).unwrap().pem();
    for folder in [".", "a", "b", "c"] {
        fs::write(cluster.join(folder).join("ca.pem"), &text).unwrap();
    }
    let issuer = Issuer::new(own, key("ca.key").unwrap());
    let peer = peer.signed_by(&key("a/peer.key").unwrap(), &issuer).unwrap();
    fs::write(cluster.join("a/peer.pem"), peer.pem()).unwrap();
}

#[test]
#[ignore = "slow"]
fn only_a_successful_renewal_ends_the_warnings() {
    let site = Site::new(THREE);
    age(&site.directory.path().join("cluster"));
    let mut site = site.start("a and b and c");
    let public = Authority::new("public");
    let [certificate, key, _] = public.issue("localhost");
    let installed = site.machines["b"].root.join("etc/starcite/server.pem");
    fs::copy(&certificate, &installed).unwrap();
    fs::copy(key, installed.with_extension("key")).unwrap();
    // These last two years, but belong to other keys.
    site.run("a", "cp ../cluster/b/peer.pem ../cluster/b/server.pem /etc/starcite");
    site.await_status(&[
        "degraded",
        "other nodes a certificate that expires in 2 days",
        "a CA certificate that expires in 2 days",
        "next start: etc/starcite/peer.key",
        "next start: etc/starcite/server.key",
    ]);

    site.follow("Renew the certificates");
    assert_eq!(fs::read(installed).unwrap(), fs::read(certificate).unwrap());
    // Only new connections verify the new certificates.
    site.run("a", "systemctl restart starcite\nstarcite ops wait-ready 1min");
    site.serves_the_chat("a");
}
