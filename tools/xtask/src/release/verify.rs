//! Installs each file of a release outside the checkout, and appends an event with it.

use std::fs::OpenOptions;
use std::io::Write;
use std::net::TcpListener;
use std::path::Path;
use std::process::{self, Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use model::config::{AUTH_MODE, BIND, DATA_DIR, PORT, URL};

use crate::cargo;
use crate::package::{BINARY, HARNESS, call, put};
use crate::release::{Release, chart_file, deb_file, image_tag, machine, npm_file, wheel_file};

/// The glibc of Ubuntu 22.04.
const GLIBC_MAX: [u32; 3] = [2, 35, 0];
const START_TIMEOUT: Duration = Duration::from_secs(120);
const SESSION: &str = "ses_release";

pub(super) fn glibc(release: &Release) -> Result<(), String> {
    let tree = release.unpack()?;
    for program in [BINARY, HARNESS] {
        let mut readelf = release.command("readelf --version-info");
        let versions = cargo::output(readelf.arg(tree.join(program)).env("LC_ALL", "C"))?;
        check_glibc(&versions).map_err(|error| format!("{program} {error}"))?;
    }
    Ok(())
}

/// Checks the output of `readelf --version-info`.
///
/// # Errors
/// If it names a newer glibc, or a feature such as `GLIBC_ABI_DT_RELR`, which only newer ones have.
pub(crate) fn check_glibc(versions: &str) -> Result<(), String> {
    let words = versions.split_whitespace();
    let needed: Vec<&str> = words.filter_map(|word| word.strip_prefix("GLIBC_")).collect();
    if needed.is_empty() {
        return Err("names no version of glibc".to_owned());
    }

    for version in needed {
        let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
        if !numbers.is_ok_and(|numbers| numbers[..] <= GLIBC_MAX[..]) {
            let [major, minor, _] = GLIBC_MAX;
            return Err(format!("needs GLIBC_{version}, but must run with {major}.{minor}"));
        }
    }
    Ok(())
}

pub(super) fn tar(release: &Release) -> Result<(), String> {
    let tree = release.unpack()?;
    cargo::run(Command::new(tree.join(HARNESS)).arg("--version"))?;
    let (_server, url) = serve(release, &tree)?;
    append(client(&tree, &url))
}

/// Installs the package on this machine, and purges it. The data and the user stay.
pub(super) fn deb(release: &Release) -> Result<(), String> {
    const SETTINGS: &str = "/etc/starcite/starcite.env";
    const KEY: &str = "/etc/starcite/node.key";
    const DATA: &str = "/var/lib/starcite";
    const TIMER: &str = "/etc/systemd/system/timers.target.wants/starcite-backup.timer";
    let traces = ["/usr/bin/starcite", "/etc/starcite", DATA];
    if let Some(path) = traces.iter().find(|path| Path::new(path).exists()) {
        return Err(format!(
            "{path} exists: this step needs a disposable machine without Starcite"
        ));
    }

    let package = release.file(&deb_file(machine()?))?;
    cargo::run(release.command("apt-get install --yes").arg(package))?;
    let port = free_port()?;
    let lines = settings(port).map(|(name, value)| format!("{name}={value}\n")).concat();
    let file = OpenOptions::new().append(true).open(SETTINGS);
    file.and_then(|mut file| file.write_all(lines.as_bytes()))
        .map_err(|error| format!("{SETTINGS}: {error}"))?;

    let server = if Path::new("/run/systemd/system").exists() {
        cargo::run(&mut release.command("systemctl start starcite"))?;
        None
    } else {
        // Without a running systemd, as in a container, the package leaves this to the next boot.
        cargo::run(&mut release.command("systemd-tmpfiles --create starcite.conf"))?;
        let mut serve = release.command("setpriv --reuid=starcite --regid=starcite --init-groups");
        Some(Server::start(serve.args(["/usr/bin/starcite", "serve", "--env-file", SETTINGS]))?)
    };
    append(client(Path::new("/"), &url(port)))?;
    drop(server);

    put(KEY.as_ref(), b"", 0o600)?;
    cargo::run(&mut release.command("systemctl link /usr/share/starcite/starcite-backup.service"))?;
    cargo::run(&mut release.command("systemctl enable /usr/share/starcite/starcite-backup.timer"))?;
    let check = |path: &str, is_expected: bool| match Path::new(path).symlink_metadata() {
        Ok(_) if !is_expected => Err(format!("the purge has left {path}")),
        Err(error) if is_expected => Err(format!("{path}: {error}")),
        _ => Ok(()),
    };
    check(TIMER, true)?;
    let printed = cargo::output(&mut release.command("apt-get purge --yes starcite"))?;
    print!("{printed}");
    for (path, stays) in [(SETTINGS, false), (TIMER, false), (KEY, true), (DATA, true)] {
        check(path, stays)?;
    }
    contains(&printed, KEY)
}

pub(super) fn clients(release: &Release) -> Result<(), String> {
    let mut npm = release.command("npm install --no-audit --no-fund --prefix .");
    cargo::run(npm.arg(release.file(&npm_file())?))?;
    cargo::run(&mut release.command("python3 -m venv venv"))?;
    let python = || Command::new(release.scratch.join("venv/bin/python"));
    let wheel = release.file(&wheel_file())?;
    cargo::run(python().args(["-m", "pip", "install", "--quiet"]).arg(wheel))?;

    let tree = release.unpack()?;
    let (_server, url) = serve(release, &tree)?;
    let starcite = client(&tree, &url);
    create(&starcite)?;

    let script = format!(
        "import {{ Starcite }} from 'starcite'\n\
         await new Starcite('{url}').session('{SESSION}').append('message', {{ text: 'npm' }})"
    );
    cargo::run(release.command("node --input-type=module --eval").arg(script))?;
    let script = format!(
        "from starcite import Starcite\n\
         Starcite('{url}').session('{SESSION}').append('message', {{'text': 'wheel'}})"
    );
    cargo::run(python().args(["-I", "-c", &script]))?;
    is_stored(&starcite, "{\"text\":\"npm\"}\n{\"text\":\"wheel\"}\n")
}

pub(super) fn image(release: &Release) -> Result<(), String> {
    release.load_image(machine()?)?;
    let mut start = release.command("docker run --detach --pull=never --env");
    let id = cargo::output(start.arg(format!("{}=none", AUTH_MODE.name)).arg(image_tag()?))?;
    let id = id.trim();

    let outcome = append(|| release.command(&format!("docker exec {id} starcite")));
    let log = cargo::run(release.command("docker logs").arg(id));
    let removal = cargo::run(release.command("docker rm --force --volumes").arg(id));
    outcome.and(log).and(removal)
}

/// Installs the chart in a new cluster of `kind`, which has the image without a registry.
pub(super) fn chart(release: &Release) -> Result<(), String> {
    let (chart, image) = (release.file(&chart_file())?, image_tag()?);
    release.load_image(machine()?)?;
    // With a configuration of its own, no command can reach another cluster.
    let command = |line: &str| {
        let mut command = release.command(line);
        command.env("KUBECONFIG", release.scratch.join("kubeconfig"));
        command.env("KIND_CLUSTER_NAME", format!("starcite-{}", process::id()));
        command
    };
    cargo::run(&mut command("kind create cluster --wait 5m"))?;

    let mut install = command("helm install starcite --wait --timeout 5m --set replicas=1 --set");
    install.arg(format!("settings.{}=none", AUTH_MODE.name)).arg(chart);
    let outcome = cargo::run(command("kind load docker-image").arg(image))
        .and_then(|()| cargo::run(&mut install))
        .and_then(|()| append(|| command("kubectl exec starcite-0 -- starcite")));
    let log = cargo::run(&mut command("kubectl logs starcite-0"));
    let removal = cargo::run(&mut command("kind delete cluster"));
    outcome.and(log).and(removal)
}

/// A server that is killed when this is dropped.
struct Server(Child);

impl Server {
    fn start(command: &mut Command) -> Result<Server, String> {
        command.spawn().map(Server).map_err(|error| format!("{command:?}: {error}"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the server has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts the server of an unpacked tarball, and returns it with its URL.
fn serve(release: &Release, tree: &Path) -> Result<(Server, String), String> {
    let port = free_port()?;
    let mut command = Command::new(tree.join(BINARY));
    command.arg("serve").env_clear().envs(settings(port));
    command.env(DATA_DIR.name, release.scratch.join("data"));
    Ok((Server::start(&mut command)?, url(port)))
}

fn settings(port: u16) -> [(&'static str, String); 3] {
    [
        (AUTH_MODE.name, "none".to_owned()),
        (BIND.name, "127.0.0.1".to_owned()),
        (PORT.name, port.to_string()),
    ]
}

fn free_port() -> Result<u16, String> {
    let address = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    address.map(|address| address.port()).map_err(|error| format!("no free port: {error}"))
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// The program that is installed below `tree`, as a client of the server at `url`.
fn client(tree: &Path, url: &str) -> impl Fn() -> Command {
    move || {
        let mut command = Command::new(tree.join(BINARY));
        command.env_clear().env(URL.name, url);
        command
    }
}

/// Creates the session as soon as the server is ready.
fn create(starcite: impl Fn() -> Command) -> Result<(), String> {
    let began = Instant::now();
    loop {
        match call(starcite().args(["create", SESSION])) {
            Err(_) if began.elapsed() < START_TIMEOUT => thread::sleep(Duration::from_secs(1)),
            outcome => return outcome.map(drop),
        }
    }
}

fn append(starcite: impl Fn() -> Command) -> Result<(), String> {
    const PAYLOAD: &str = r#"{"text":"hello"}"#;
    create(&starcite)?;
    cargo::run(starcite().args(["append", SESSION, PAYLOAD]))?;
    is_stored(&starcite, PAYLOAD)
}

fn is_stored(starcite: impl Fn() -> Command, payloads: &str) -> Result<(), String> {
    let stored = cargo::output(starcite().args(["tail", SESSION, "--no-follow", "--payload"]))?;
    contains(&stored, payloads)
}

fn contains(output: &str, expected: &str) -> Result<(), String> {
    if output.contains(expected) {
        return Ok(());
    }
    Err(format!("expected {expected:?} in this output: {output:?}"))
}
