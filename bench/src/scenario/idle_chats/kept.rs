//! A node that outlasts a run, since ten million chats take long to write.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::Node;
use crate::options::IdleChats;

/// The file with the number of the node's chats and the prefix of their ids.
const RECORD: &str = "chats";
/// The directory of all nodes.
const NODES: &str = "nodes";

pub(super) struct Kept {
    dir: PathBuf,
    /// The number and the prefix from an earlier run.
    earlier: Option<(usize, String)>,
}

impl Kept {
    /// # Errors
    /// If the directory has an incomplete node, or more chats than the first size to measure.
    pub(super) fn open(dir: &Path, options: &IdleChats) -> Result<Kept, String> {
        let failed = |error: io::Error| format!("{}: {error}", dir.display());
        fs::create_dir_all(dir).map_err(failed)?;
        let record = fs::read_to_string(dir.join(RECORD)).unwrap_or_default();
        let earlier = record.split_once(' ');
        let earlier = earlier.and_then(|(chats, ids)| Some((chats.parse().ok()?, ids.to_owned())));
        let first = options.chats.first().map_or(0, |chats| chats.get() as usize);
        match earlier {
            None if dir.join(NODES).exists() => Err(format!(
                "{} is left from an incomplete run; remove it",
                dir.join(NODES).display()
            )),
            Some((chats, _)) if first < chats => Err(format!(
                "{} has {chats} chats already; --chats must begin at that number or above",
                dir.display()
            )),
            _ => Ok(Kept { dir: std::path::absolute(dir).map_err(failed)?, earlier }),
        }
    }

    pub(super) fn start(&self, program: PathBuf, session_memory: &str) -> Result<Node, String> {
        let mut node = Node::start(program, self.dir.join(NODES), session_memory)?;
        if let Some(earlier) = self.earlier.clone() {
            (node.chats, node.target.prefix) = earlier;
        }
        Ok(node)
    }

    /// Lets a later run continue with the node's chats.
    pub(super) fn record(&self, node: &Node) -> Result<(), String> {
        let record = format!("{} {}", node.chats, node.target.prefix);
        fs::write(self.dir.join(RECORD), record).map_err(|error| self.failed(&error))
    }

    /// Keeps later runs from using a node whose number of chats is about to change.
    pub(super) fn forget(&self) -> Result<(), String> {
        match fs::remove_file(self.dir.join(RECORD)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.failed(&error)),
            _ => Ok(()),
        }
    }

    pub(super) fn remove(self) -> Result<(), String> {
        fs::remove_dir_all(self.dir.join(NODES)).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("{}: {error}", self.dir.display())
    }
}
