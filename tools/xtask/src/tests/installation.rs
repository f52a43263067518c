//! The effect of installation, upgrade and removal on an operator's settings and data.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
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

    /// Runs a maintainer script as dpkg does, and returns its output.
    fn run(&self, script: &str, word: &str) -> String {
        let script = root().expect("the top of the tree").join("tools/package").join(script);
        let mut command = Command::new(&script);
        let output = package::call(command.arg(word).env("DPKG_ROOT", self.0.path()));
        String::from_utf8(output.expect(word)).expect("it prints text")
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
fn a_purge_disables_the_timer_and_names_the_keys_that_it_keeps() {
    let system = System(TempDir::new());
    system.install("settings");
    system.write("etc/starcite/node.key", "key");
    system.write("etc/systemd/system/timers.target.wants/other.timer", "another program's");
    let units = system.0.path().join("etc/systemd/system");
    let links = [
        units.join("starcite-backup.service"),
        units.join("starcite-backup.timer"),
        units.join("timers.target.wants/starcite-backup.timer"),
    ];
    for link in &links {
        let name = link.file_name().expect("a name").display();
        symlink(format!("/usr/share/starcite/{name}"), link).expect("a link can be created");
    }

    let output = system.run("postrm", "purge");

    assert!(links.iter().all(|link| !link.is_symlink()));
    assert!(units.join("timers.target.wants/other.timer").exists());
    assert_eq!(system.read("etc/starcite/node.key").as_deref(), Some("key"));
    assert!(output.contains("/etc/starcite/node.key"), "{output}");
}

#[test]
#[ignore = "needs root"]
fn the_servers_user_can_read_the_settings_after_a_boot() {
    let system = System(TempDir::new());
    system.write("etc/passwd", "root:x:0:0::/root:/bin/sh\nstarcite:x:997:997::/:/bin/sh\n");
    system.write("etc/group", "root:x:0:\nstarcite:x:997:\n");
    system.install("settings");
    let rules = root().expect("the top of the tree").join("tools/package/tmpfiles.conf");

    let mut boot = Command::new("systemd-tmpfiles");
    boot.arg(format!("--root={}", system.0.path().display())).args(["--create", "-"]);
    package::call(boot.stdin(fs::File::open(rules).expect("it is shipped"))).expect("it runs");

    let settings = fs::metadata(system.0.path().join(SETTINGS)).expect("it is there");
    assert_eq!((settings.uid(), settings.gid(), settings.mode() & 0o777), (0, 997, 0o640));
}

#[test]
fn a_clone_on_windows_has_an_entry_point_that_linux_runs() {
    const SCRIPT: &str = "tools/package/entrypoint";
    let top = root().expect("the top of the tree");
    let clone = System(TempDir::new());
    for path in [".gitattributes", SCRIPT] {
        clone.write(path, &fs::read_to_string(top.join(path)).expect(path));
    }
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        // A hook's variables would name the developer's own repository.
        git.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        git.current_dir(clone.0.path()).args(["-c", "core.autocrlf=true"]);
        package::call(git.args(words)).expect("git runs");
    };

    git(&["init"]);
    git(&["add", "."]);
    fs::remove_file(clone.0.path().join(SCRIPT)).expect("it was written");
    git(&["checkout-index", "--all", "--force"]);

    assert!(clone.read(SCRIPT).expect("it is checked out").starts_with("#!/bin/sh\n"));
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
