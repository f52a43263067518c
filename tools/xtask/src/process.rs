//! Ends or measures a child process together with its descendants.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The unit of CPU times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// The CPU time of a child and of the descendants that it has waited for; `None` while it runs. The
/// kernel forgets the time when the caller waits for the child.
pub(crate) fn final_cpu_time(child: &Child) -> Option<Duration> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
    let fields = stat.rsplit_once(") ")?.1.strip_prefix("Z ")?.split(' ');
    let ticks: u32 = fields.skip(10).take(4).flat_map(str::parse::<u32>).sum();
    Some(ticks * TICK)
}

/// Kills a child and all its descendants. They have no process group of their own, so that Ctrl-C
/// reaches them.
pub(crate) fn kill_tree(child: &mut Child) {
    let mut pids = vec![child.id().to_string()];
    let mut next = 0;
    while let Some(pid) = pids.get(next) {
        // A stopped process starts no further child.
        signal("STOP", pid);
        let children = children(pid);
        pids.extend(children);
        next += 1;
    }
    for pid in &pids {
        signal("KILL", pid);
    }
    let _ = child.wait();
}

/// The kernel lists a child at the thread that has started it.
fn children(pid: &str) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let lists: Vec<String> = threads
        .filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok())
        .collect();
    lists.iter().flat_map(|list| list.split_whitespace()).map(str::to_owned).collect()
}

fn signal(name: &str, pid: &str) {
    // The shell has `kill` built in. It fails if the process has ended already.
    let mut shell = Command::new("sh");
    let _ = shell.args(["-c", "kill -s $0 $1", name, pid]).stderr(Stdio::null()).status();
}
