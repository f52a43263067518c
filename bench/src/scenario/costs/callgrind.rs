//! Counts a server's user-space instructions with Valgrind, which needs no hardware counters.

use std::fs;
use std::path::Path;
use std::process::Command;

use model::config;

use crate::process::Process;

/// The command that runs a server. Valgrind writes its files to `dir`.
pub(super) fn command(program: &Path, dir: &Path) -> Command {
    let mut command = Command::new("valgrind");
    // An idle server executes so little that it would notice a request of `vgdb` late.
    command.args(["--tool=callgrind", "--vgdb-poll=500", "--fair-sched=yes"]);
    // The thread of the metrics renders them every few seconds. That would count toward whichever
    // operation runs at the time.
    command.args(["--toggle-collect=*::meters::exposition::serve", "--collect-atstart=yes"]);
    command.arg(format!("--callgrind-out-file={}/callgrind-%p", dir.display()));
    command.arg(prefix(dir)).arg(program);
    // Valgrind runs one thread at a time, and a thread that waits in io_uring may block the others.
    command.env(config::IO.name, "plain");
    command
}

/// The instructions of all threads so far.
pub(super) fn instructions(process: &Process, dir: &Path) -> Result<f64, String> {
    // Valgrind begins each line with `==PID==`.
    let log = fs::read_to_string(process.log()).map_err(|error| error.to_string())?;
    let pid = log.split("==").nth(1).ok_or("Valgrind has not named its process")?;
    let output = Command::new("vgdb")
        .args([prefix(dir), format!("--pid={pid}")])
        .args(["--max-invoke-ms=0", "status", "internal"])
        .output()
        .map_err(|error| format!("vgdb cannot be run: {error}"))?;

    let status = String::from_utf8_lossy(&output.stdout);
    let threads = status.lines().filter_map(|line| line.strip_prefix("events-")?.split_once(':'));
    // The lines of call frames have a second number in their names.
    let totals = threads.filter(|(thread, _)| !thread.contains('-'));
    let counts = totals.filter_map(|(_, count)| count.trim().parse::<f64>().ok());
    counts.reduce(|sum, count| sum + count).ok_or_else(|| {
        format!("vgdb has returned no counts: {}", String::from_utf8_lossy(&output.stderr))
    })
}

fn prefix(dir: &Path) -> String {
    format!("--vgdb-prefix={}/vgdb", dir.display())
}
