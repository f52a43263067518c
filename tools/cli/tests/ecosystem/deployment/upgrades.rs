//! The manual's calls of `helm upgrade`, after `kubectl` has changed the release's objects.

use std::fs;
use std::os::unix::fs::symlink;

use services::ApiServer;

use super::operator::{PAGE, RESTORE};
use super::{output, source};
use crate::harness::authority::Authority;

const FLAGS: &str = "--server-side=true --force-conflicts";

/// Each call on one line. None waits, since no pod will run.
fn upgrades() -> Vec<String> {
    let pages = [PAGE, RESTORE].concat().replace("\\\n", "").replace(" --wait", "");
    let lines = pages.lines().map(str::trim).filter(|line| line.starts_with("helm upgrade "));
    let upgrades: Vec<String> = lines.map(str::to_owned).collect();
    assert!(!upgrades.is_empty(), "the pages have such calls");
    upgrades
}

#[test]
fn each_upgrade_overrules_kubectl() {
    upgrades().iter().for_each(|upgrade| assert!(upgrade.ends_with(FLAGS), "{upgrade}"));
}

#[test]
#[ignore = "needs the API server of Kubernetes"]
fn the_api_server_accepts_each_upgrade() {
    let authority = Authority::new("kubernetes");
    let api = ApiServer::start(&authority.issue("127.0.0.1"));
    symlink(source("tools"), api.directory().join("tools")).unwrap();
    fs::write(api.directory().join("values.yaml"), include_str!("values.yaml")).unwrap();
    let run = |commands: &str| output(&mut api.shell(commands));
    let scale = || run("kubectl scale statefulset starcite --replicas 1").unwrap();

    // Helm 3 has installed a release in this way.
    run("helm install starcite tools/package/helm/starcite -f values.yaml --server-side=false")
        .unwrap();
    let upgrades = upgrades();
    for upgrade in &upgrades {
        scale();
        run(upgrade).expect(upgrade);
        let replicas = run("kubectl get statefulset starcite -o jsonpath={.spec.replicas}");
        assert_eq!(replicas.unwrap(), "3", "{upgrade}");
    }

    scale();
    let refusal = run(&upgrades[0].replace(FLAGS, "")).unwrap_err();
    assert!(refusal.contains("conflict"), "{refusal}");
}
