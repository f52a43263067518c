//! Measures the [operations] of binaries in turns. Each binary's node is filled once. The
//! operations change the data, so each round works on a copy.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{Node, operations};
use crate::options::{Common, IdleChats};
use crate::report::Report;
use crate::scenario::{binaries, short_chats};

/// A stopped node with all chats.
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
    let memory = &options.session_memory;
    let mut nodes = Vec::new();
    for (name, program) in binaries(common, options.versus.as_deref())? {
        let dir = scratch.join(format!("filled-{}", nodes.len()));
        let node = Node::start(program.clone(), dir.clone(), memory)?;
        short_chats::fill(&node.target, 0..chats)?;
        node.rest()?;
        node.server.process.stop()?;
        let filled = Filled { dir, prefix: node.target.prefix };
        nodes.push((format!("{chats} chats, {name}"), program, filled));
    }

    let dir = scratch.join("round");
    let failed = |error| format!("{}: {error}", dir.display());
    for (case, program, filled) in (0..common.runs.get()).flat_map(|_| &nodes) {
        copy_durably(&filled.dir, &dir).map_err(failed)?;
        let mut node = Node::start(program.clone(), dir.clone(), memory)?;
        (node.chats, node.target.prefix) = (chats, filled.prefix.clone());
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
