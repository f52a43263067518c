//! `starcite init`, and the page that leads from it to a first append.

mod changes;
mod machine;
mod runbooks;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::harness::directory::Directory;
use crate::harness::server::{free_port, starcite};
use crate::harness::wait::until;
use machine::{Machine, shell, succeeds};

const PAGE: &str = include_str!("../../../../docs/operating/production.md");

/// The first block of commands in a section. A step's number may precede the title.
fn block(page: &'static str, title: &str) -> &'static str {
    let has_title = |section: &&str| section.lines().next().is_some_and(|it| it.ends_with(title));
    let section = page.split("\n## ").find(has_title).expect(title);
    section.split_once("```sh\n").unwrap().1.split_once("\n```").unwrap().0
}

fn follow_the_page(names: &[&str]) {
    let titles = ["Write the files", "Start each node", "Append"];
    let [init, start, append] = titles.map(|title| block(PAGE, title));
    assert!([init, start, append].join("\n").replace("\\\n", "").lines().count() <= 5);
    let site = Directory::for_server();
    let nodes: Vec<_> = names.iter().map(|it| format!("{it}@127.0.0.1:{}", free_port())).collect();
    let init = format!("{}--nodes {}", init.split_once("--nodes ").unwrap().0, nodes.join(","));
    let printed = succeeds(&mut shell(site.path(), &init));
    assert!(start.lines().chain(append.lines()).all(|line| printed.contains(line)), "{printed}");
    // That variable would replace the public authorities of a backend's other libraries.
    assert!(!printed.contains("SSL_CERT_FILE") && !PAGE.contains("SSL_CERT_FILE"));

    let mut machines: Vec<_> = names.iter().map(|it| Machine::new(site.path(), it)).collect();
    for machine in &mut machines {
        machine.run(&start.replace(" a/", " $NODE/"));
    }
    for machine in &machines {
        let mut wait = machine.shell("starcite ops wait-ready");
        until("the node is ready", || wait.output().unwrap().status.success());
    }
    for (machine, count) in machines.iter().zip(1..) {
        let script = format!("{append}\nstarcite tail first --no-follow");
        let events = succeeds(&mut machine.shell(&script));
        let is_hello = |line: &&str| line.contains("Hello") && line.contains("service:backend");
        assert_eq!(events.lines().filter(is_hello).count(), count, "{events}");
    }
    let anonymous =
        machines[0].shell(&append.replace("STARCITE_TOKEN", "UNUSED")).output().unwrap();
    assert!(String::from_utf8_lossy(&anonymous.stderr).contains("401"), "{anonymous:?}");
}

#[test]
fn the_page_leads_to_an_append_on_three_nodes() {
    follow_the_page(&["a", "b", "c"]);
}

#[test]
fn the_page_leads_to_an_append_on_one_node() {
    follow_the_page(&["a"]);
}

#[test]
fn the_files_are_private_and_never_overwritten() {
    let site = Directory::for_server();
    let keys = "STARCITE_S3_ACCESS_KEY_ID=id\nSTARCITE_S3_SECRET_ACCESS_KEY='a \"$b\\'\n";
    fs::write(site.path().join("keys.env"), keys).unwrap();
    let words = "init out --nodes a@a.test,b@b.test,c@[::1] --cores 64 --archive s3://bucket/chats \
                 --env-file keys.env";
    let mut init = starcite();
    let printed = succeeds(init.args(words.split(' ')).current_dir(site.path()));
    let out = site.path().join("out");
    let read = |name: &str| fs::read_to_string(out.join(name)).unwrap();
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    let (settings, key) = (read("b/starcite.env"), read("ca.key"));
    assert_eq!([mode(&out), mode(&out.join("ca.key"))], [0o700, 0o600]);
    for file in ["a", "b", "c"].iter().flat_map(|node| out.join(node).read_dir().unwrap()) {
        let path = file.unwrap().path();
        assert!(mode(&path) == 0o600 && !fs::read_to_string(&path).unwrap().contains(&key));
    }
    for line in [
        "NODE_NAME=b",
        "STARCITE_BIND=::",
        "STARCITE_OPS_BIND=127.0.0.1",
        "STARCITE_NUM_GROUPS=2048",
        "STARCITE_S3_PREFIX=chats",
        r#"STARCITE_S3_SECRET_ACCESS_KEY="a \"\$b\\""#,
    ] {
        assert!(settings.lines().any(|it| it == line), "{line}: {settings}");
    }
    assert!(!settings.contains("STARCITE_ARCHIVE_LAYOUT"), "it would switch an existing archive");
    let secret = settings.lines().find_map(|line| line.strip_prefix("SECRET_KEY_BASE=")).unwrap();
    assert!(secret.len() == 64 && !printed.contains(secret));

    assert_eq!(init.output().unwrap().status.code(), Some(1));
    assert_eq!((read("b/starcite.env"), read("ca.key")), (settings, key));
}
