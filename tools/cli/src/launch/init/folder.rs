//! The settings in a node's folder. An edit keeps the operator's other lines and comments.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use model::config::{self, Environment, NodeEntry, ServeConfig, Variable};

use super::files::{self, SETTINGS, quoted};
use crate::base::failure::Failure;
use crate::settings::env_file;

#[derive(Clone)]
pub(super) struct Folder {
    /// The name of the folder and of its node.
    pub(super) name: String,
    text: String,
}

impl Folder {
    /// The folders of all nodes, in the order of their names; at least one.
    ///
    /// # Errors
    /// If settings are invalid, or list other nodes than those that have folders.
    pub(super) fn all(directory: &Path) -> Result<Vec<Folder>, Failure> {
        let mut folders = Vec::new();
        for entry in fs::read_dir(directory).map_err(|error| files::unread(directory, &error))? {
            let entry = entry.map_err(|error| files::unread(directory, &error))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let file = entry.path().join(SETTINGS);
            // No node has a dot in its name.
            if !name.contains('.') && file.exists() {
                folders.push(Folder { name, text: files::read(&file)? });
            }
        }
        if folders.is_empty() {
            return Err(Failure::failed(format!(
                "{} has no node's folder; name the directory that `init --nodes` wrote",
                directory.display()
            )));
        }
        folders.sort_by(|a, b| a.name.cmp(&b.name));
        let names: Vec<&str> = folders.iter().map(|folder| folder.name.as_str()).collect();
        for folder in &folders {
            let nodes = folder.config()?.cluster.nodes;
            let listed: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            if listed != names {
                return Err(folder.invalid(format!(
                    "{} lists {}, but the directory has folders for {}",
                    config::CLUSTER_NODES.name,
                    listed.join(", "),
                    names.join(", ")
                )));
            }
        }
        Ok(folders)
    }

    /// The same settings for another node.
    pub(super) fn copy(&self, name: &str) -> Result<Folder, Failure> {
        let mut copy = self.clone();
        copy.set(&config::NODE_NAME, name)?;
        Ok(Folder { name: name.to_owned(), ..copy })
    }

    pub(super) fn config(&self) -> Result<ServeConfig, Failure> {
        Ok(ServeConfig::read(&self.settings(), None).map_err(|why| self.invalid(why))?.0)
    }

    pub(super) fn node(&self) -> Result<NodeEntry, Failure> {
        let mut nodes = self.config()?.cluster.nodes.into_iter();
        let node = nodes.find(|node| node.name.as_str() == self.name);
        node.ok_or_else(|| self.invalid("it does not list its own node"))
    }

    /// Removes the entries with these names from the lists of nodes, and adds others.
    pub(super) fn edit_nodes(&mut self, removed: &[&str], added: &[String]) -> Result<(), Failure> {
        for variable in [config::CLUSTER_NODES, config::WRITE_NODE_IDS] {
            let list = self.settings().remove(variable.name).unwrap_or_default();
            let mut entries: Vec<&str> = list.split(',').map(str::trim).collect();
            entries.retain(|entry| !entry.is_empty());
            let count = entries.len();
            entries.retain(|entry| !removed.contains(&name_of(entry)));
            // An empty list of data nodes means all nodes, and a replaced router stays a router.
            if count == 0 || (!removed.is_empty() && entries.len() == count) {
                continue;
            }
            let has_hosts = variable == config::CLUSTER_NODES;
            entries
                .extend(added.iter().map(|it| if has_hosts { it.as_str() } else { name_of(it) }));
            self.set(&variable, &entries.join(","))?;
        }
        Ok(())
    }

    pub(super) fn set(&mut self, variable: &Variable, value: &str) -> Result<(), Failure> {
        let mut expected = self.settings();
        expected.insert(variable.name.to_owned(), value.to_owned());
        let start = format!("{}=", variable.name);
        let new = format!("{start}{}\n", quoted(value));
        let lines = self.text.split_inclusive('\n');
        self.text =
            lines.map(|it| if it.starts_with(&start) { new.as_str() } else { it }).collect();
        if self.settings() != expected {
            return Err(self.invalid(format!("it must have `{start}VALUE` on one line")));
        }
        Ok(())
    }

    /// The path and the text of the settings, if a server would accept them.
    pub(super) fn file(&self) -> Result<(PathBuf, String), Failure> {
        self.config()?;
        Ok((self.path(SETTINGS), self.text.clone()))
    }

    /// The path of a file within the cluster's directory.
    pub(super) fn path(&self, file: &str) -> PathBuf {
        Path::new(&self.name).join(file)
    }

    fn settings(&self) -> Environment {
        // The lines that a server warns about stay as they are.
        env_file::parse(&self.text, |_, _| {}).into_iter().collect()
    }

    fn invalid(&self, why: impl Display) -> Failure {
        Failure::configuration(format!("{}: {why}", self.path(SETTINGS).display()))
    }
}

/// The name in `NAME@HOST`.
pub(super) fn name_of(entry: &str) -> &str {
    entry.split_once('@').map_or(entry, |(name, _)| name)
}
