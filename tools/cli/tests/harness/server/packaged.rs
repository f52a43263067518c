//! A machine on which a server's settings are where the packages put them.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::server::Server;

/// Shows the test's settings, and hides a node that the real machine may have.
const MOUNTS: &str = "mount -t overlay overlay -o lowerdir=$PWD/etc:/etc /etc || exit
[ ! -d /var/lib/starcite ] || mount -t tmpfs tmpfs /var/lib/starcite || exit
";

/// Writes a server's present settings to the file that [`shell`] shows in `/etc/starcite`.
pub(crate) fn write_settings(server: &Server) -> PathBuf {
    let command = server.command();
    let lines = command
        .get_envs()
        .filter(|(name, _)| *name != "PATH")
        .filter_map(|(name, value)| Some(format!("{}='{}'\n", name.display(), value?.display())));

    let folder = server.directory().join("etc/starcite");
    fs::create_dir_all(&folder).expect("a directory can be created");
    let file = folder.join("starcite.env");
    fs::write(&file, String::from_iter(lines)).expect("a file can be written");
    file
}

/// Root's shell on that machine, without any variable of the server. Its `PATH` begins with the
/// folder `bin` in the server's directory.
pub(crate) fn shell(server: &Server, script: &str) -> Command {
    let script = format!("{MOUNTS}{script}");
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "bash", "-o", "pipefail", "-c", &script]);
    shell.current_dir(server.directory()).stdin(Stdio::null());
    shell.env_clear().env("PATH", format!("{}/bin:{path}", server.directory().display()));
    shell
}
