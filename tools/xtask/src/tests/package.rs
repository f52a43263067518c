//! Unpacks the package and runs the server as the systemd unit does.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{fs, thread};

use services::{TempDir, free_port};

use crate::package::{MAINTAINER, MANUAL, changelog_text};
use crate::{cargo, package, root};

/// The gate does not build `starcite-bench`. Packaging only copies and strips it, as it does this.
const HARNESS: &str = "/bin/sh";

/// The debug build of the server, which the other tests use too, so that it is built once.
fn binary(root: &Path) -> PathBuf {
    let binary = cargo::target(root).join("debug/starcite");
    assert!(binary.is_file(), "{} is missing: run `cargo test --no-run`", binary.display());
    binary
}

/// A server that ends with the test.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A setting of the unit.
fn setting<'a>(unit: &'a str, name: &str) -> &'a str {
    let line = unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    line.unwrap_or_else(|| panic!("the unit has {name}="))
}

/// The variables of a file as systemd reads it.
fn variables(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let pair = |line: &str| {
        let (name, value) = line.split_once('=').expect("a variable and its value");
        (name.to_owned(), value.to_owned())
    };
    lines.map(pair).collect()
}

/// The status line of a response.
fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer.lines().next().unwrap_or_default().to_owned()
}

#[test]
#[ignore = "needs systemd-analyze"]
fn what_is_packed_runs_as_the_unit_says() {
    let root = root().expect("the top of the tree");
    let folder = TempDir::new();
    let (tree, installed) = (folder.path().join("tree"), folder.path().join("installed"));
    package::stage(&root, &binary(&root), Path::new(HARNESS), &tree).expect("it is laid out");
    let tar = package::tar(&tree, folder.path()).expect("it is packed");
    fs::create_dir(&installed).expect("a folder to install in");
    let mut unpack = Command::new("tar");
    unpack.args(["--extract", "--strip-components=1", "--file"]).arg(&tar);
    assert!(unpack.arg("--directory").arg(&installed).status().expect("tar runs").success());

    let unit = installed.join("usr/lib/systemd/system/starcite.service");
    let text = fs::read_to_string(&unit).expect("the unit is there");
    let at_root = |path: &str| installed.join(path.trim_start_matches('/'));
    let (program, words) =
        setting(&text, "ExecStart").split_once(' ').expect("a program and a word");
    let mut harness = Command::new(at_root(program).with_file_name("starcite-bench"));
    let status = harness.args(["-c", "exit 7"]).status().expect("it is beside the server");
    assert_eq!(status.code(), Some(7));
    let settings = at_root(setting(&text, "EnvironmentFile"));
    let mode = fs::metadata(&settings).expect("the settings are there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "secrets are for their owner");

    // The only change that a new installation needs; port and folder are specific to this test.
    let edited = fs::read_to_string(&settings).expect("it is text");
    let edited = edited.replace("#STARCITE_AUTH_MODE=", "STARCITE_AUTH_MODE=none");
    let (port, socket) = (free_port(), folder.path().join("notify"));
    let systemd = UnixDatagram::bind(&socket).expect("a socket");
    systemd.set_read_timeout(Some(Duration::from_secs(30))).expect("a time limit");
    let mut command = Command::new(at_root(program));
    command.args(words.split(' ')).env_clear().envs(variables(&edited));
    command.env("PORT", port.to_string()).env("STARCITE_BIND", "127.0.0.1");
    command.env("STARCITE_DATA_DIR", folder.path().join("data"));
    command.env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "900000");
    let mut server = Server(command.spawn().expect("it starts"));

    let await_notice = |part: &str| {
        let (began, mut buffer) = (Instant::now(), [0; 512]);
        loop {
            let length = systemd.recv(&mut buffer).expect("systemd is notified");
            if String::from_utf8_lossy(&buffer[..length]).contains(part) {
                return;
            }
            // The watchdog's notices keep the socket's timeout from expiring.
            assert!(began.elapsed() < Duration::from_secs(60), "no notice has {part}");
        }
    };
    await_notice("READY=1");
    assert_eq!(get(port, "/health/live"), "HTTP/1.1 200 OK");
    await_notice("STATUS=Serving");
    for _ in 0..3 {
        await_notice("WATCHDOG=1");
    }
    // The server is not ready while its disk stalls, which happens on a busy machine.
    let began = Instant::now();
    while !get(port, "/health/ready").contains("200") {
        assert!(began.elapsed() < Duration::from_secs(30), "it is ready again");
        thread::sleep(Duration::from_millis(50));
    }
    let pid = server.0.id().to_string();
    assert!(Command::new("kill").arg(&pid).status().expect("it runs").success());
    await_notice("STOPPING=1");
    assert!(server.0.wait().expect("it ends").success());

    let backup = at_root("/usr/share/starcite/starcite-backup");
    let units = [unit, backup.with_extension("service"), backup.with_extension("timer")];
    for unit in &units {
        let text = fs::read_to_string(unit).expect("the unit is there");
        let runnable = text.replace(program, &at_root(program).display().to_string());
        fs::write(unit, runnable).expect("it is the test's own");
    }
    let mut verify = Command::new("systemd-analyze");
    let verify = verify.args(["verify", "--man=no"]).args(&units).output();
    let verify = verify.expect("systemd-analyze runs: install systemd");
    let complaints = String::from_utf8_lossy(&verify.stderr);
    assert!(verify.status.success() && complaints.is_empty(), "{complaints}");
}

/// All files below a folder, as relative paths.
fn files(folder: &Path) -> Vec<PathBuf> {
    let (mut found, mut left) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(next) = left.pop() {
        for entry in fs::read_dir(next).expect("it is a folder") {
            let path = entry.expect("it can be read").path();
            if path.is_dir() {
                left.push(path);
            } else {
                found.push(path.strip_prefix(folder).expect("it lies below").to_owned());
            }
        }
    }
    found
}

/// The Debian package lists folders of the tree, so a new file could be missing unnoticed.
#[track_caller]
fn is_in_debian_package(root: &Path, tree: &Path) {
    let manifest = fs::read_to_string(root.join("tools/cli/Cargo.toml")).expect("it is there");
    for file in files(tree) {
        let folder = file.parent().expect("it lies in a folder").display().to_string();
        // These are installed by other settings.
        let is_special = folder.ends_with("systemd/system") || file.ends_with("LICENSE");
        let pattern = match file.strip_prefix(MANUAL) {
            Ok(page) if page.starts_with("docs") => format!("{MANUAL}/docs/**/*"),
            Ok(_) => file.display().to_string(),
            Err(_) => format!("{folder}/*"),
        };
        let asset = format!("target/package/tree/{pattern}\"");
        assert!(is_special || manifest.contains(&asset), "{} is left out", file.display());
    }
    assert!(manifest.contains(MAINTAINER), "the package and its changelog name the same one");
    let text = changelog_text(root).expect("it has a date");
    assert!(text.starts_with("starcite (") && text.contains(" -- The"), "{text}");
}

#[test]
fn every_shell_has_completions_and_every_command_a_page() {
    let root = root().expect("the top of the tree");
    let folder = TempDir::new();
    let tree = folder.path().join("tree");
    package::stage(&root, &binary(&root), Path::new(HARNESS), &tree).expect("it is laid out");
    is_in_debian_package(&root, &tree);
    for file in ["usr/share/starcite/alerts.yaml", "usr/share/starcite/grafana.json"] {
        assert!(tree.join(file).exists(), "{file}");
    }
    for file in ["README.md", "docs/operating/troubleshooting.md", "docs/operating/console.png"] {
        assert!(tree.join(MANUAL).join(file).is_file(), "{file}");
    }
    assert!(!tree.join(MANUAL).join("docs/examples").exists());
    let help = package::call(Command::new(tree.join(package::BINARY)).arg("--help"));
    assert!(String::from_utf8_lossy(&help.expect("it runs")).contains(MANUAL));
    for file in [
        "usr/share/bash-completion/completions/starcite",
        "usr/share/zsh/vendor-completions/_starcite",
        "usr/share/fish/vendor_completions.d/starcite.fish",
        "usr/share/man/man1/starcite.1",
        "usr/share/man/man1/starcite-serve.1",
    ] {
        let text = fs::read_to_string(tree.join(file)).expect(file);
        assert!(text.contains("doctor") || text.contains("STARCITE"), "{file}");
    }
}
