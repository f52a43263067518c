//! The effect of installation, upgrade and removal on an operator's settings and data.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use services::TempDir;

use crate::{package, root};

const SETTINGS: &str = "etc/starcite/starcite.env";
const DATA: &str = "var/lib/starcite/manifest";

/// A simulated system in a folder, which is deleted with its handle.
struct System(TempDir);

impl System {
    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder can be made");
        fs::write(path, text).expect("a file can be written");
    }

    fn read(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.0.path().join(path)).ok()
    }

    /// Runs a maintainer script as dpkg does.
    fn run(&self, script: &str, word: &str) {
        let script = root().expect("the top of the tree").join("tools/package").join(script);
        let status = Command::new(&script).arg(word).env("DPKG_ROOT", self.0.path()).status();
        assert!(status.expect("it can be run").success(), "{} {word}", script.display());
    }

    /// Installs a version, or upgrades to it, and describes the result.
    fn install(&self, description: &str) {
        self.write("usr/share/starcite/starcite.env", description);
        self.run("postinst", "configure");
    }
}

#[test]
fn settings_outlive_upgrades_and_data_outlives_everything() {
    let system = System(TempDir::new());
    system.write(DATA, "events");
    system.install("first version");
    assert_eq!(system.read(SETTINGS).as_deref(), Some("first version"));
    let mode =
        fs::metadata(system.0.path().join(SETTINGS)).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "secrets are for their owner");
    system.write(SETTINGS, "edited");
    system.install("second version");
    assert_eq!(system.read(SETTINGS).as_deref(), Some("edited"));
    for word in ["upgrade", "remove"] {
        system.run("postrm", word);
        assert_eq!(system.read(SETTINGS).as_deref(), Some("edited"), "{word}");
    }
    system.run("postrm", "purge");
    system.run("postrm", "purge");
    assert!(!system.0.path().join("etc/starcite").exists(), "a purge takes settings along");
    assert_eq!(system.read(DATA).as_deref(), Some("events"));
}

#[test]
fn the_tar_is_unpacked_as_the_manual_says() {
    let manual = root().expect("the top of the tree").join("docs/start/install.md");
    let manual = fs::read_to_string(manual).expect("the page is there");
    let commands: Vec<&str> = manual.lines().filter(|line| line.starts_with("tar -xzf")).collect();
    let [install, upgrade] = commands[..] else { panic!("two commands: {commands:?}") };
    let (system, version) = (System(TempDir::new()), System(TempDir::new()));
    system.write(DATA, "events");
    let unpack = |command: &str, settings: &str| {
        version.write(SETTINGS, settings);
        version.write("usr/bin/starcite", settings);
        let packed = package::tar(version.0.path(), system.0.path()).expect("it is packed");
        let command = command.replace("starcite-*-linux.tar.gz", &packed.display().to_string());
        let command = command.replace("-C /", &format!("-C {}", system.0.path().display()));
        let status = Command::new("sh").args(["-c", &command]).status().expect("sh runs");
        assert!(status.success(), "{command}");
    };
    unpack(install, "first version");
    assert_eq!(system.read(SETTINGS).as_deref(), Some("first version"));
    system.write(SETTINGS, "edited");
    unpack(upgrade, "second version");
    assert_eq!(system.read(SETTINGS).as_deref(), Some("edited"));
    assert_eq!(system.read("usr/bin/starcite").as_deref(), Some("second version"));
    assert_eq!(system.read(DATA).as_deref(), Some("events"));
}
