//! Changes the directory that `init` wrote. Each change is checked before any file is written, and
//! returns the operator's next steps.

use std::path::Path;

use model::config::{self, NodeEntry};
use server::secret;

use super::authority::{Authority, Issued, NODE_DAYS, Role, add_hosts, bare};
use super::files::{self, Files, quoted};
use super::folder::{Folder, name_of};
use crate::base::failure::Failure;
use crate::base::output;

const UPDATE_OTHERS: &str = "Install each other node's starcite.env; it needs no restart.";

pub(super) struct Site<'a> {
    directory: &'a Path,
    folders: Vec<Folder>,
    /// Further hosts for the certificates that the change issues for clients.
    public_hosts: Vec<String>,
}

impl<'a> Site<'a> {
    pub(super) fn open(directory: &'a Path, public_hosts: Vec<String>) -> Result<Self, Failure> {
        Ok(Site { directory, folders: Folder::all(directory)?, public_hosts })
    }

    pub(super) fn add(mut self, entries: &[String]) -> Result<String, Failure> {
        let authority = Authority::open(self.directory)?;
        let template = self.folders[0].clone();
        let first = &template.name;
        let count = self.folders.len();
        for name in entries.iter().map(|entry| name_of(entry)) {
            if self.position(name).is_ok() {
                return Err(refused(format!(
                    "node {name} exists; --replace gives it a new machine"
                )));
            }
            self.folders.push(template.copy(name)?);
        }
        if self.folders.len() == 2 {
            return Err(refused("a single node grows to three or more; add two nodes".to_owned()));
        }
        let hosts = self.inherited_hosts(&authority, &template)?.unwrap_or_else(|| {
            output::note(&format!("{first} has a public certificate; new nodes may need one too"));
            self.public_hosts.clone()
        });
        let mut files = self.edit_nodes(&[], entries)?;
        let trusted = files::read(&self.directory.join(template.path("ca.pem")))?;
        for folder in &self.folders[count..] {
            files.push((folder.path("ca.pem"), trusted.clone()));
            for role in [Role::Peer, Role::Server] {
                files.extend(authority.issue(&folder.node()?, role, &hosts)?);
            }
        }
        self.save(&files)?;
        let steps = if count == 1 {
            format!(
                "Install {first}/starcite.env, and restart {first}.\n\
                 Install each new node's folder, and start the node. Then, on {first}:\n  \
                 starcite ops members wait"
            )
        } else {
            joining(&self.folders[count..])?
        };
        Ok(format!(
            "New nodes have the settings of {first}: review a zone or an address to bind.\n{steps}"
        ))
    }

    pub(super) fn replace(mut self, entry: &str) -> Result<String, Failure> {
        let authority = Authority::open(self.directory)?;
        let place = self.position(name_of(entry))?;
        let hosts = self.inherited_hosts(&authority, &self.folders[place])?;
        let mut files = self.edit_nodes(&[name_of(entry)], &[entry.to_owned()])?;
        let folder = &self.folders[place];
        let node = folder.node()?;
        files.extend(authority.issue(&node, Role::Peer, &[])?);
        match hosts {
            Some(hosts) => files.extend(authority.issue(&node, Role::Server, &hosts)?),
            None => note_kept(&folder.path(Role::Server.file())),
        }
        self.save(&files)?;
        if self.folders.len() == 1 {
            return Ok("Install the folder, restore the node's data, and start it.".to_owned());
        }
        joining(&self.folders[place..=place])
    }

    pub(super) fn remove(mut self, name: &str) -> Result<String, Failure> {
        let place = self.position(name)?;
        let factor = self.folders.remove(place).config()?.cluster.factor;
        if self.folders.len() < factor as usize {
            return Err(refused(format!(
                "the cluster needs {factor} nodes; add another one first"
            )));
        }
        let files = self.edit_nodes(&[name], &[])?;
        // The folder may hold the only key of a public certificate.
        let folder = self.directory.join(name);
        files::rename(&folder, &folder.with_extension("removed"))?;
        self.save(&files)?;
        Ok(format!(
            "Moved {name} to {name}.removed. On another node:\n  \
             starcite ops members remove {name}\n  starcite ops members wait\n{UPDATE_OTHERS}"
        ))
    }

    pub(super) fn renew(self) -> Result<String, Failure> {
        let authority = Authority::open(self.directory)?;
        let extended = authority.extended()?;
        let mut files = Files::new();
        for folder in &self.folders {
            for role in [Role::Peer, Role::Server] {
                let path = folder.path(role.file());
                let issued = authority.issued(&self.directory.join(&path))?;
                let Some(Issued { mut hosts, key }) = issued else {
                    note_kept(&path);
                    continue;
                };
                if role == Role::Server {
                    add_hosts(&mut hosts, &self.public_hosts);
                }
                files.push((path, authority.sign(&folder.node()?, role, hosts, &key)?));
            }
        }
        if files.is_empty() {
            return Err(Failure::failed("the CA in ca.pem has issued no node's certificate"));
        }
        let mut steps = format!(
            "The certificates expire in {NODE_DAYS} days. Install them; the nodes need no restart.\n\
             Leave out server.pem on a node that has a public certificate under that name."
        );
        if let Some(extended) = extended {
            for path in self.folders.iter().map(|folder| folder.path("ca.pem")) {
                // The node may trust further authorities.
                let others = files::read(&self.directory.join(&path))?.replace(&authority.pem, "");
                files.push((path, format!("{extended}{others}")));
            }
            files.push(("ca.pem".into(), extended));
            steps += "\nThe CA was renewed too: give clients the new ca.pem.";
        }
        self.save(&files)?;
        Ok(steps)
    }

    pub(super) fn change_secret(mut self) -> Result<String, Failure> {
        let secret = secret::generate()?;
        let mut files = Files::new();
        for folder in &mut self.folders {
            folder.set(&config::SECRET_KEY_BASE, &secret)?;
            files.push(folder.file()?);
        }
        self.save(&files)?;
        let steps = "Stop all nodes, install each node's starcite.env, and start them.\n\
                     All tokens of the cluster then fail: issue new ones with `starcite token`.";
        Ok(steps.to_owned())
    }

    fn position(&self, name: &str) -> Result<usize, Failure> {
        let names: Vec<&str> = self.folders.iter().map(|folder| folder.name.as_str()).collect();
        let place = names.iter().position(|known| *known == name);
        place.ok_or_else(|| refused(format!("{name} is none of the nodes {}", names.join(", "))))
    }

    /// The hosts of a node's certificate for clients, without the node's own; `None` if the
    /// certificate is a public one.
    fn inherited_hosts(
        &self,
        authority: &Authority,
        folder: &Folder,
    ) -> Result<Option<Vec<String>>, Failure> {
        let file = self.directory.join(folder.path(Role::Server.file()));
        let Some(Issued { mut hosts, .. }) = authority.issued(&file)? else { return Ok(None) };
        let own = bare(&folder.node()?.host);
        hosts.retain(|host| *host != own);
        add_hosts(&mut hosts, &self.public_hosts);
        Ok(Some(hosts))
    }

    fn edit_nodes(&mut self, removed: &[&str], added: &[String]) -> Result<Files, Failure> {
        let mut files = Files::new();
        for folder in &mut self.folders {
            folder.edit_nodes(removed, added)?;
            files.push(folder.file()?);
        }
        match shared_address(&self.folders[0].config()?.cluster.nodes) {
            Some(why) => Err(refused(why)),
            None => Ok(files),
        }
    }

    fn save(&self, files: &Files) -> Result<(), Failure> {
        files::replace(self.directory, files)?;
        files.iter().try_for_each(|(path, _)| {
            output::escaped_line(&format!("Wrote {}", self.directory.join(path).display()))
        })
    }
}

/// Names two nodes that could not both listen.
pub(super) fn shared_address(nodes: &[NodeEntry]) -> Option<String> {
    nodes.iter().enumerate().find_map(|(place, NodeEntry { name, host, port })| {
        let other = nodes[..place].iter().find(|it| it.host == *host && it.port == *port)?;
        Some(format!("{} and {name} both have the address {host}:{port}", other.name))
    })
}

/// The steps that bring new machines into a running cluster.
fn joining(folders: &[Folder]) -> Result<String, Failure> {
    let mut steps = "On a running node:\n".to_owned();
    for folder in folders {
        let NodeEntry { name, host, port } = folder.node()?;
        if folder.config()?.cluster.write.contains(&name) {
            let entry = quoted(&format!("{name}@{host}:{port}"));
            steps += &format!("  starcite ops members add {entry}\n");
        } else {
            return Ok("Install all folders, and restart the nodes one at a time.".to_owned());
        }
    }
    Ok(format!(
        "{steps}Install each new machine's folder, start it, and run there:\n  \
         starcite ops members wait\n{UPDATE_OTHERS}"
    ))
}

fn note_kept(path: &Path) {
    output::note(&format!("{} is kept, because another authority has issued it", path.display()));
}

fn refused(why: String) -> Failure {
    Failure::configuration(why)
}
