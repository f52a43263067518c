//! The hardware, the build and the settings of a report.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use rustix::fs::{major, minor};

use crate::options::{Common, Survey};
use crate::process::{kibibytes_of_status, version};
use crate::survey::plan::{PAYLOAD_BYTES, TOKEN_RATE};
use crate::survey::results::Facts;
use crate::survey::rig::{Place, append_threads, cpus, environment};
use crate::survey::subject::Peers;

/// The facts by heading. They never include the token, since reports are passed on.
pub(super) fn all(
    options: &Survey,
    common: &Common,
    place: &Place,
    peers: &Peers,
) -> Result<Vec<(&'static str, Facts)>, String> {
    let (mut hardware, mut settings) = (machine(), settings(options, common));
    let mut build = vec![("Harness", format!("starcite-bench {}", env!("CARGO_PKG_VERSION")))];
    match place {
        Place::Here(program) => {
            hardware.insert(0, ("Used by", "all servers and the load generator".to_owned()));
            hardware.extend(storage(&common.dir));
            build.extend([
                ("Server", version(program)?),
                ("Server's SHA-256", known(sha256(program))),
            ]);
            for (name, nodes) in [("One node", 1), ("Each of three nodes", 3)] {
                let all = environment(nodes).into_iter().map(|it| format!("{}={} ", it.0, it.1));
                let rest = "(TLS, tokens and an archive only for the chat product)";
                settings.push((name, all.collect::<String>() + rest));
            }
        }
        Place::Running(running) => {
            hardware.insert(0, ("Used by", "the load generator".to_owned()));
            build.push(("Server", known(running.version().map(|it| format!("starcite {it}")))));
            settings.extend(options.url.clone().map(|url| ("Running cluster", url)));
        }
    }
    build.extend(peers.installed.iter().map(|(peer, text)| (peer.name(), text.clone())));
    Ok(vec![("Hardware", hardware), ("Build", build), ("Settings", settings)])
}

fn settings(options: &Survey, common: &Common) -> Facts {
    let Survey { rates, answers, clients, seconds, warmup, minutes, .. } = options;
    let [rates, answers] = [rates, answers]
        .map(|loads| loads.iter().map(ToString::to_string).collect::<Vec<_>>().join(","));
    let rate_max = options.max_rate.map(|rate| format!(" --max-rate {rate}")).unwrap_or_default();
    let product = match options.url {
        Some(_) => String::new(),
        None => format!(" --product-seconds {}", options.product_seconds),
    };
    let words = format!(
        "--runs {} --minutes {minutes} --seconds {seconds} --warmup {warmup} --clients {clients} \
         --rates {rates} --answers {answers}{rate_max}{product}",
        common.runs
    );
    vec![
        ("Options", words),
        ("An append", format!("one event with a payload of {PAYLOAD_BYTES} bytes")),
        ("An answer", format!("{TOKEN_RATE} tokens a second, one writer and one reader")),
        ("Generator's threads", format!("{} for appends, 1 for answers", append_threads())),
    ]
}

fn machine() -> Facts {
    let cpu = read("/proc/cpuinfo").unwrap_or_default();
    let model = cpu.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let model = model.map_or(std::env::consts::ARCH, |it| it.1);
    let kind = if cpu.contains(" hypervisor") { ", in a virtual machine" } else { "" };
    let memory = read("/proc/meminfo").and_then(|text| kibibytes_of_status(&text, "MemTotal:"));
    vec![
        ("CPUs", format!("{} x {model}{kind}", cpus())),
        ("Memory", known(memory.map(|it| format!("{:.1} GiB", it as f64 / 1024.0 / 1024.0)))),
        ("Kernel", known(read("/proc/sys/kernel/osrelease"))),
    ]
}

fn storage(dir: &Path) -> Facts {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let mounts = read("/proc/self/mounts").unwrap_or_default();
    let mounts = mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    let mount = mounts.filter(|it| 4 <= it.len() && dir.starts_with(it[1].replace("\\040", " ")));
    let mount = mount.max_by_key(|it| it[1].len());
    let number = fs::metadata(&dir).map_or(0, |it| it.dev());
    let block = PathBuf::from(format!("/sys/dev/block/{}:{}", major(number), minor(number)));
    // A partition's directory is inside that of its disk.
    let of_disk =
        |file| known(read(block.join(file)).or_else(|| read(block.join("..").join(file))));
    vec![
        ("Directory", dir.display().to_string()),
        ("File system", known(mount.map(|it| format!("{} on {} ({})", it[2], it[0], it[3])))),
        ("Device's model", of_disk("device/model")),
        ("Device's cache", of_disk("queue/write_cache")),
    ]
}

fn sha256(file: &Path) -> Option<String> {
    let hash = digest(&SHA256, &fs::read(file).ok()?);
    Some(hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
}

fn read(file: impl AsRef<Path>) -> Option<String> {
    Some(fs::read_to_string(file).ok()?.trim().to_owned())
}

fn known(fact: Option<String>) -> String {
    fact.unwrap_or_else(|| "not reported".to_owned())
}
