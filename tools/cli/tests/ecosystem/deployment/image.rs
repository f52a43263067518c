//! A stand-in for a container engine. It follows the last stage of the Dockerfile, and runs
//! commands in the resulting root, each with its own mounts and process ids. Like an engine with
//! default settings, it refuses io_uring and allows little locked memory.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

use super::{shipped, source};
use crate::harness::confined;
use crate::harness::directory::Directory;
use crate::harness::wait::until;

pub(super) struct Image {
    root: Directory,
    working_directory: String,
    pub(super) entry_point: Vec<String>,
    pub(super) command: Vec<String>,
    pub(super) health_check: Vec<String>,
}

/// What the options of `docker run`, or a pod's specification, set.
#[derive(Debug, Clone, Default)]
pub(super) struct Options {
    pub(super) environment: Vec<(String, String)>,
    /// The directory that is mounted at `/data`.
    pub(super) volume: Option<PathBuf>,
    pub(super) mounts: Vec<Mount>,
    pub(super) hosts: Option<PathBuf>,
    pub(super) memory_bytes: Option<u64>,
    /// Runs the command without root and capabilities, on a read-only root.
    pub(super) user: Option<User>,
}

#[derive(Debug, Clone)]
pub(super) struct Mount {
    pub(super) source: PathBuf,
    pub(super) target: String,
    pub(super) is_read_only: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct User {
    pub(super) id: u64,
    pub(super) group: u64,
}

/// A running command, which ends with this handle.
pub(super) struct Container {
    engine: Child,
    pid: Pid,
    place: Directory,
}

impl Image {
    pub(super) fn build() -> Image {
        let mut image = Image {
            root: base(),
            working_directory: "/".to_owned(),
            entry_point: Vec::new(),
            command: Vec::new(),
            health_check: Vec::new(),
        };
        let dockerfile = shipped("Dockerfile").replace("\\\n", "");
        let (_, stage) = dockerfile.rsplit_once("\nFROM ").expect("there are two stages");
        let words = |json: &str| serde_json::from_str(json).expect("a list of words");
        for line in stage.lines().skip(1).filter(|line| !line.starts_with('#')) {
            match line.split_once(' ').expect("an instruction has arguments") {
                ("RUN", script) if script.starts_with("apt-get") => {}
                // The stand-in's `/usr` is read-only while a command runs.
                ("RUN", script) if script.starts_with("chmod 755 /usr/") => {
                    let file = image.path(script.trim_start_matches("chmod 755 "));
                    fs::set_permissions(file, fs::Permissions::from_mode(0o755)).expect(script);
                }
                ("RUN", script) => {
                    image.run(&Options::default(), &["sh", "-c", script]).expect(script);
                }
                ("COPY", arguments) => image.copy(arguments),
                ("WORKDIR", directory) => directory.clone_into(&mut image.working_directory),
                ("ENTRYPOINT", json) => image.entry_point = words(json),
                ("CMD", json) => image.command = words(json),
                ("HEALTHCHECK", arguments) => {
                    image.health_check = words(arguments.split_once("CMD").expect("a command").1);
                }
                ("VOLUME", "/data") | ("EXPOSE", "4000") | ("STOPSIGNAL", "SIGTERM") => {}
                _ => panic!("this engine does not know `{line}`"),
            }
        }
        image
    }

    fn copy(&self, arguments: &str) {
        let paths = arguments.trim_start_matches("--from=build ");
        let [from, to] = paths.split(' ').collect::<Vec<_>>()[..] else {
            panic!("the classic builder takes `--from` and two paths: {arguments}");
        };
        let to = self.path(to);
        fs::create_dir_all(to.parent().expect("a folder")).expect("a folder can be created");
        if from == "/starcite" {
            return fs::hard_link(env!("CARGO_BIN_EXE_starcite"), to).expect("one file system");
        }

        let original = source(from.trim_start_matches("/source/"));
        if original.is_dir() {
            let status = Command::new("cp").arg("--recursive").arg(original).arg(to).status();
            assert!(status.expect("there is cp").success(), "{from}");
            return;
        }

        // An archive of the sources need not keep a file's mode.
        fs::write(to, fs::read(original).expect(from)).expect("a file can be written");
    }

    /// Where a file of the image is on this machine.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    /// Passes arguments to the entry point, in this thread's network.
    pub(super) fn start(&self, options: &Options, arguments: &[impl AsRef<str>]) -> Container {
        let entry_point = self.entry_point.iter().map(String::as_str);
        let words: Vec<&str> = entry_point.chain(arguments.iter().map(AsRef::as_ref)).collect();
        self.spawn(options, &words)
    }

    /// Runs a command without the entry point, as `docker exec` does, and returns its output.
    pub(super) fn run(
        &self,
        options: &Options,
        words: &[impl AsRef<str>],
    ) -> Result<String, String> {
        let mut container = self.spawn(options, words);
        if container.wait().success() { Ok(container.log()) } else { Err(container.log()) }
    }

    /// Starts a command without the entry point.
    pub(super) fn spawn(&self, options: &Options, words: &[impl AsRef<str>]) -> Container {
        let place = Directory::new();
        let mut engine = Command::new("prlimit");
        engine.args(["--memlock=65536", "unshare"]);
        engine.args(["--mount", "--pid", "--fork", "sh", "-c", include_str!("container.sh"), "sh"]);
        engine.arg(self.root.path()).arg(place.path());
        for path in [&options.volume, &options.hosts] {
            engine.arg(path.as_deref().unwrap_or(Path::new("")));
        }
        engine.arg(options.memory_bytes.map_or("max".to_owned(), |bytes| bytes.to_string()));
        engine.args([if options.user.is_some() { "ro" } else { "rw" }, &self.working_directory]);
        let line = |Mount { source, target, is_read_only }: &Mount| {
            format!("{} {target} {}\n", if *is_read_only { "ro" } else { "rw" }, source.display())
        };
        engine.arg(options.mounts.iter().map(line).collect::<String>());
        if let Some(User { id, group }) = options.user {
            engine.args(["setpriv", "--no-new-privs", "--bounding-set=-all", "--clear-groups"]);
            engine.args([format!("--reuid={id}"), format!("--regid={group}")]);
        }
        engine.args(words.iter().map(AsRef::as_ref));
        engine.env_clear().env("PATH", "/usr/sbin:/usr/bin").envs(options.environment.clone());
        let log = File::create(place.path().join("log")).expect("a log can be created");
        engine.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        let engine = spawn_without_io_uring(&mut engine);
        let read_pid = || {
            let line = fs::read_to_string(place.path().join("pid")).ok()?;
            Pid::from_raw(line.strip_suffix('\n')?.parse().ok()?)
        };
        until("the container has a process", || read_pid().is_some());
        Container { engine, pid: read_pid().expect("it was just read"), place }
    }
}

/// Starts a command under a seccomp filter that refuses io_uring, as an engine's default one does.
fn spawn_without_io_uring(command: &mut Command) -> Child {
    let filter = confined::filter(confined::rings(), libc::EPERM);
    let spawn = || {
        // The filter applies to this short-lived thread and to its child.
        seccompiler::apply_filter(&filter).expect("the kernel has seccomp");
        command.spawn().expect("there is prlimit")
    };
    thread::scope(|scope| scope.spawn(spawn).join().expect("the command starts"))
}

/// The root of the base image, without the content of `/usr`.
fn base() -> Directory {
    let root = Directory::new();
    for folder in ["dev", "etc", "proc", "sys", "usr", "var/lib"] {
        fs::create_dir_all(root.path().join(folder)).expect("a folder can be created");
    }
    for link in ["bin", "lib", "lib64", "sbin"] {
        symlink(format!("usr/{link}"), root.path().join(link)).expect("a link can be created");
    }
    for (name, content) in [
        ("passwd", "root:x:0:0::/root:/bin/sh\n"),
        ("group", "root:x:0:\n"),
        ("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n"),
        ("login.defs", ""),
        ("hosts", ""),
    ] {
        fs::write(root.path().join("etc").join(name), content).expect("a file can be written");
    }
    root
}

impl Container {
    /// The exit status; `None` while the command runs.
    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        self.engine.try_wait().expect("a child has a status")
    }

    pub(super) fn wait(&mut self) -> ExitStatus {
        until("the container ends", || self.status().is_some());
        self.status().expect("it has ended")
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        if self.status().is_none() {
            // The process may end at this moment.
            let _ = kill_process(self.pid, signal);
        }
    }

    /// A field of the process's `/proc/PID/status`.
    pub(super) fn process_field(&self, name: &str) -> String {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid.as_raw_nonzero()));
        let status = status.expect("the process runs");
        let field = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        field.expect(name).trim().to_owned()
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.place.path().join("log")).expect("the log is text")
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.engine.wait();
        if thread::panicking() {
            println!("container:\n{}", self.log());
        }
    }
}
