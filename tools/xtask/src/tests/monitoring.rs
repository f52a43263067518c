//! Checks the alert rules with Prometheus itself.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use services::apt;

use crate::monitoring::rules;

#[test]
fn prometheus_takes_the_alert_rules() {
    services::needs("promtool");
    let folder = env::temp_dir().join(format!("starcite-rules-{}", std::process::id()));
    fs::create_dir_all(&folder).expect("a folder for the test");
    let mut promtool = PathBuf::from("promtool");
    if Command::new(&promtool).arg("--version").output().is_err() {
        // Unpacked, not installed: the package would start a server.
        let fetched = apt(&folder, &["download", "prometheus"], || false);
        fetched.expect("promtool is there, or can be fetched");
        let unpack = ["-c", "dpkg -x prometheus_*.deb ."];
        let unpacked = Command::new("sh").args(unpack).current_dir(&folder).status();
        assert!(unpacked.is_ok_and(|status| status.success()), "dpkg unpacks it");
        promtool = folder.join("usr/bin/promtool");
    }
    let file = folder.join("alerts.yaml");
    fs::write(&file, rules()).expect("the folder is the test's own");
    let checked = Command::new(&promtool).args(["check", "rules"]).arg(&file).output();
    let checked = checked.expect("promtool runs");
    let said = String::from_utf8_lossy(&[checked.stdout, checked.stderr].concat()).into_owned();
    let _ = fs::remove_dir_all(&folder);
    assert!(checked.status.success() && said.contains("9 rules found"), "{said}");
}
