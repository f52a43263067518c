//! Measures the [operations] of binaries in turns. Each binary's node is filled once, unless all
//! begin with the data of an earlier release. The operations change the data, so each round works
//! on a copy.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{Node, operations};
use crate::options::{Common, IdleChats};
use crate::report::Report;
use crate::scenario::{binaries, short_chats};
use crate::server;

/// A stopped node with all chats.
#[derive(Clone)]
struct Filled {
    dir: PathBuf,
    /// The beginning of its chats' ids.
    prefix: String,
}

pub(super) fn measure(
    scratch: &Path,
    options: &IdleChats,
    common: &Common,
    report: &mut Report,
) -> Result<(), String> {
    let chats = options.chats.last().map_or(0, |chats| chats.get() as usize);
    let fill = |program: PathBuf, name: &str, session_memory: &str| {
        let dir = scratch.join(format!("filled-{name}"));
        let node = Node::start(program, dir.clone(), session_memory)?;
        short_chats::fill(&node.target, 0..chats)?;
        node.rest()?;
        node.server.process.stop()?;
        Ok::<_, String>(Filled { dir, prefix: node.target.prefix })
    };
    let earlier =
        |from| fill(server::program(Some(from))?, "earlier", &options.versus_session_memory);
    let earlier = options.from.as_deref().map(earlier).transpose()?;
    let budgets = [&options.session_memory, &options.versus_session_memory];
    let mut nodes = Vec::new();
    for ((name, program), memory) in
        binaries(common, options.versus.as_deref())?.into_iter().zip(budgets)
    {
        let own = || fill(program.clone(), &nodes.len().to_string(), memory);
        let filled = earlier.clone().map_or_else(own, Ok)?;
        nodes.push((format!("{chats} chats, {name}"), program, memory, filled));
    }
    let dir = scratch.join("round");
    let failed = |error| format!("{}: {error}", dir.display());
    for (case, program, memory, filled) in (0..common.runs.get()).flat_map(|_| &nodes) {
        copy_durably(&filled.dir, &dir).map_err(failed)?;
        let mut node = Node::start(program.clone(), dir.clone(), memory)?;
        (node.chats, node.target.prefix) = (chats, filled.prefix.clone());
        if earlier.is_some() {
            operations::measure_repacking(&node, case, report)?;
        }
        node.await_writes()?;
        operations::measure(node, options, case, report)?;
        fs::remove_dir_all(&dir).map_err(failed)?;
    }
    Ok(())
}

/// Copies a directory. Without the syncs, the kernel would write the files during the round.
fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    fs::set_permissions(to, from.metadata()?.permissions())?;
    for entry in from.read_dir()? {
        let entry = entry?;
        let (kind, copy) = (entry.file_type()?, to.join(entry.file_name()));
        if kind.is_dir() {
            copy_durably(&entry.path(), &copy)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), &copy)?;
            fs::File::open(&copy)?.sync_all()?;
        }
    }
    Ok(())
}
