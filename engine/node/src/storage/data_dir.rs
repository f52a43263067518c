//! The data directory of a node. One process at a time can lock it, and it is created only where
//! nothing exists yet.
//!
//! ```text
//! data directory/
//!   backups/      optional: the operator's backups, which the server never reads
//!   lock          held while a server runs; holds its process id, for people
//!   manifest      see the module of that name; durable only after all shards' directories
//!   origin        tells this directory from its copies, as `backup` does: see `provenance`
//!   shard-0000/   see `layout`
//! ```
//!
//! The manifest is written last. If it exists, every shard's directory must exist too. A shard's
//! directory without a manifest is either empty, left by an interrupted start, or the remains of
//! data that must not be overwritten.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use model::cluster::NodeName;
use model::config::{DATA_DIR, NODE_NAME, NUM_GROUPS, SHARDS};
use model::doubling::fits;
use model::error::Fatal;
use model::ids::{Placement, ShardId};
use rustix::process::geteuid;

use crate::storage::layout::{self, ShardDir};
use crate::storage::manifest::{Founding, Manifest, ManifestError};
use crate::storage::open::{OpenError, read_only};

mod discard;
pub(crate) mod lock;
pub mod provenance;

use lock::Lock;
use provenance::{BACKUP, ORIGIN, ORIGIN_TEMPORARY, Provenance};

/// The place for backups if the data directory is a mount point. Hard links cannot leave it.
pub const BACKUPS: &str = "backups";
pub(crate) const LOCK: &str = "lock";
pub(crate) const MANIFEST: &str = "manifest";
const MANIFEST_TEMPORARY: &str = "manifest.tmp";
/// A directory that file systems create in their root.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";
/// Larger than a manifest with the maximum number of shards.
const MANIFEST_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A data directory that this process has locked.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    manifest: Manifest,
    provenance: Provenance,
    lock: Lock,
}

/// The counts that a data directory should have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    /// The configured number of groups; `None` accepts any.
    pub groups: Option<u32>,
    /// Number of groups for a new directory if `groups` is `None`.
    pub groups_default: u32,
    /// Number of shards; `None` accepts any.
    pub shards: Option<u32>,
    /// Number of shards for a new directory if `shards` is `None`; limited to the number of groups.
    pub shards_default: u32,
}

impl DataDir {
    /// Checks whether [`DataDir::open`] would accept a directory, except for its lock: another
    /// process may hold it. Changes nothing. Returns `None` if there is no data directory yet.
    ///
    /// # Errors
    /// Those of [`DataDir::open`].
    pub fn examine(
        path: &Path,
        node: &NodeName,
        wanted: Wanted,
    ) -> Result<Option<Manifest>, OpenError> {
        let Some(mut manifest) = read_manifest(path)? else {
            if path.exists() {
                nothing_is_there(path)?;
            }
            return Ok(None);
        };
        // Before it joins a cluster, a directory holds no sessions. Joining stores the number.
        let shards = manifest.placement.shards();
        let groups = wanted.groups.unwrap_or(wanted.groups_default);
        if manifest.founding.is_none() && shards <= groups {
            manifest.placement = Placement::new(groups, shards);
        }
        compare(path, &manifest, wanted)?;
        belongs(path, &manifest, node)?;
        all_shards_exist(path, &manifest)?;
        Ok(Some(manifest))
    }

    /// Locks a node's data directory, and creates it if nothing exists yet.
    ///
    /// # Errors
    /// If another process holds the lock, if the directory has other counts or belongs to another
    /// node, if it cannot be decoded, or if the operating system refuses.
    pub fn open(path: &Path, node: &NodeName, wanted: Wanted) -> Result<DataDir, OpenError> {
        make_dirs(path).map_err(|error| refused("make", path, &error))?;
        let lock = Lock::create(path)?;
        let manifest = match DataDir::examine(path, node, wanted)? {
            Some(manifest) => manifest,
            None => make(path, node, wanted).map_err(|error| refused("set up", path, &error))?,
        };
        let provenance = provenance::find(path, manifest.incarnation)
            .map_err(|error| refused("read", path, &error))?;
        if provenance == Provenance::Original && !provenance::is_named(path) {
            // Directories of earlier versions lack the file `origin`. If the disk is full, the next
            // start creates it.
            let _ = provenance::make_original(path);
        }
        Ok(DataDir { path: path.to_owned(), manifest, provenance, lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Whether the directory is a copy. A copy lacks the votes and acknowledgements that its node
    /// has given since.
    pub fn provenance(&self) -> Provenance {
        self.provenance
    }

    /// Whether any group in the directory has another member than this node. For a directory
    /// without a running server.
    ///
    /// # Errors
    /// Files that cannot be read or decoded.
    pub fn names_others(&self) -> Result<bool, OpenError> {
        let own = self.manifest.member();
        if self.manifest.founding.as_ref().is_some_and(|founding| founding.members != [own]) {
            return Ok(true);
        }
        for shard in (0..self.manifest.placement.shards()).map(ShardId) {
            if read_only(&self.path, &self.manifest, shard)?.opening.names_others() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Declares a copy to be the original: its node has voted and acknowledged nothing since.
    ///
    /// # Errors
    /// If the operating system refuses; the directory may then be either.
    pub fn make_original(&mut self) -> Result<(), OpenError> {
        provenance::make_original(&self.path)
            .map_err(|error| refused("write to", &self.path, &error))?;
        self.provenance = Provenance::Original;
        Ok(())
    }

    /// Makes a manifest with which a copy becomes a new member under the same node name. Its time
    /// of creation is later than that of the old member.
    ///
    /// # Errors
    /// If the operating system has no random numbers.
    pub fn draw_successor(&self) -> io::Result<Manifest> {
        let made_at = now().max(self.manifest.made_at + 1);
        let mut incarnation = draw_incarnation()?;
        while incarnation == self.manifest.incarnation {
            incarnation = draw_incarnation()?;
        }
        Ok(Manifest { incarnation, made_at, ..self.manifest.clone() })
    }

    /// Turns a copy into the new member, durably. The same write invalidates the mark of a backup.
    ///
    /// # Errors
    /// Those of [`DataDir::make_original`].
    ///
    /// # Panics
    /// If the manifest is not a successor of this directory's.
    pub fn succeed(&mut self, successor: Manifest) -> Result<(), OpenError> {
        let Manifest { incarnation, made_at, .. } = self.manifest;
        assert!(successor.incarnation != incarnation && made_at < successor.made_at, "a successor");
        write_manifest(&self.path, &successor)
            .map_err(|error| refused("write the manifest of", &self.path, &error))?;
        self.manifest = successor;
        self.make_original()
    }

    /// Makes the directory part of a cluster, durably. It holds no sessions yet, so it takes the
    /// cluster's number of groups.
    ///
    /// # Errors
    /// If the cluster has fewer groups than the directory has shards. If the operating system
    /// refuses; the directory may then be part of the cluster or not.
    ///
    /// # Panics
    /// If it is part of a cluster already.
    pub fn join(&mut self, founding: Founding) -> Result<(), OpenError> {
        assert!(self.manifest.founding.is_none(), "a directory joins once");
        let (groups, shards) = (founding.groups, self.manifest.placement.shards());
        if groups < shards {
            let message = format!(
                "{} was made with {shards} shards, but the cluster began with {groups} groups; \
                 empty the directory and set {}={groups}",
                self.path.display(),
                NUM_GROUPS.name
            );
            return Err(OpenError::new(Fatal::Configuration, message));
        }
        let placement = Placement::new(groups, shards);
        let joined = Manifest { founding: Some(founding), placement, ..self.manifest.clone() };
        write_manifest(&self.path, &joined)
            .map_err(|error| refused("write the manifest of", &self.path, &error))?;
        self.manifest = joined;
        Ok(())
    }
}

/// Reads the manifest of a directory, which another process may have locked; `None` if there is
/// none.
///
/// # Errors
/// If the file cannot be read or is damaged.
pub fn read_manifest(path: &Path) -> Result<Option<Manifest>, OpenError> {
    let file = path.join(MANIFEST);
    let mut text = String::new();
    let read = File::open(&file).and_then(|f| f.take(MANIFEST_BYTES_MAX).read_to_string(&mut text));
    match read {
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == ErrorKind::InvalidData => text.clear(),
        Err(error) => return Err(refused("read", &file, &error)),
    }
    Manifest::decode(&text).map(Some).map_err(|error| {
        let fatal = match error {
            ManifestError::Version(_) => Fatal::Configuration,
            ManifestError::Damaged(_) => Fatal::Corruption,
        };
        OpenError::new(fatal, format!("{} cannot be used: {error}", file.display()))
    })
}

/// Creates a directory and its missing parents, each readable by its owner alone, and makes their
/// names durable.
pub(crate) fn make_dirs(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    for dir in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(dir) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        match dir.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => layout::sync_dir(parent)?,
            Some(_) | None => layout::sync_dir(Path::new("."))?,
        }
    }
    Ok(())
}

/// The error for a directory without a manifest.
pub(crate) fn no_manifest(path: &Path) -> OpenError {
    let message = format!("{} is no data directory: no manifest", path.display());
    OpenError::new(Fatal::Failed, message)
}

/// Compares the counts. They determine where every session is stored, so the configuration cannot
/// change them.
fn compare(path: &Path, manifest: &Manifest, wanted: Wanted) -> Result<(), OpenError> {
    let have = manifest.placement;
    let groups_fit = fits(wanted.groups, have.groups());
    let counts = [
        (NUM_GROUPS.name, "groups", have.groups(), wanted.groups.filter(|_| !groups_fit)),
        (SHARDS.name, "shards", have.shards(), wanted.shards),
    ];
    for (name, what, have, wanted) in counts {
        if let Some(wanted) = wanted.filter(|wanted| *wanted != have) {
            let path = path.display();
            let message =
                format!("{path} was made with {have} {what}, not {wanted}; set {name}={have}");
            return Err(OpenError::new(Fatal::Configuration, message));
        }
    }
    Ok(())
}

/// Checks the node's name. Under another name the directory would be another member, which is not
/// bound by the votes and acknowledgements of this one.
fn belongs(path: &Path, manifest: &Manifest, node: &NodeName) -> Result<(), OpenError> {
    if manifest.node == *node {
        return Ok(());
    }
    let (path, owner, name) = (path.display(), &manifest.node, NODE_NAME.name);
    let message = format!("{path} belongs to node {owner}, not {node}; set {name}={owner}");
    Err(OpenError::new(Fatal::Configuration, message))
}

fn all_shards_exist(path: &Path, manifest: &Manifest) -> Result<(), OpenError> {
    let missing = (0..manifest.placement.shards())
        .map(|shard| ShardDir::new(path, ShardId(shard)))
        .find(|dir| !dir.log().is_dir());
    match missing {
        None => Ok(()),
        Some(dir) => Err(corrupt(format!(
            "{} is missing, but the manifest beside it names it; restore it from a backup",
            dir.log().display()
        ))),
    }
}

/// Checks that there is no data. Without a manifest, data could only be overwritten by a new start.
fn nothing_is_there(path: &Path) -> Result<(), OpenError> {
    let entries = fs::read_dir(path).map_err(|error| refused("read", path, &error))?;
    for entry in entries {
        let entry = entry.map_err(|error| refused("read", path, &error))?;
        let name = entry.file_name();
        let known =
            [LOCK, MANIFEST_TEMPORARY, LOST_AND_FOUND, ORIGIN, ORIGIN_TEMPORARY, BACKUP, BACKUPS];
        let is_log_end = name.to_string_lossy().starts_with(layout::LOG_END);
        if is_log_end || known.iter().any(|known| name == *known) {
            continue;
        }
        if !name.to_string_lossy().starts_with(layout::SHARD) {
            let message = format!(
                "{} is no data directory and not empty: it holds {}; name another",
                path.display(),
                name.display()
            );
            return Err(OpenError::new(Fatal::Configuration, message));
        }
        let empty = holds_no_file(&entry.path());
        if !empty.map_err(|error| refused("read", &entry.path(), &error))? {
            return Err(corrupt(format!(
                "{} holds data, but {} is missing; restore it from a backup",
                entry.path().display(),
                path.join(MANIFEST).display()
            )));
        }
    }
    Ok(())
}

fn holds_no_file(dir: &Path) -> io::Result<bool> {
    if !dir.is_dir() {
        return Ok(false);
    }
    for entry in fs::read_dir(dir)? {
        if !holds_no_file(&entry?.path())? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn make(path: &Path, node: &NodeName, wanted: Wanted) -> io::Result<Manifest> {
    let groups = wanted.groups.unwrap_or(wanted.groups_default);
    let shards = wanted.shards.unwrap_or(wanted.shards_default.clamp(1, groups));
    let logs: io::Result<Vec<u64>> = (0..shards).map(|_| random_id()).collect();
    let manifest = Manifest {
        node: node.clone(),
        incarnation: draw_incarnation()?,
        made_at: now(),
        placement: Placement::new(groups, shards),
        logs: logs?,
        founding: None,
    };
    for shard in 0..shards {
        ShardDir::new(path, ShardId(shard)).create()?;
    }
    write_manifest(path, &manifest)?;
    Ok(manifest)
}

/// Replaces the manifest, durably and atomically.
pub(crate) fn write_manifest(path: &Path, manifest: &Manifest) -> io::Result<()> {
    let temporary = path.join(MANIFEST_TEMPORARY);
    layout::replace(&path.join(MANIFEST), &temporary, manifest.encode().as_bytes())
}

/// The wall clock in microseconds. A time before 1970 is read as 1970.
fn now() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).expect("five hundred thousand years")
}

fn draw_incarnation() -> io::Result<u32> {
    Ok(u32::try_from(random_id()? >> 32).expect("the upper half").max(1))
}

/// A random number other than zero, which people read as "none".
pub fn random_id() -> io::Result<u64> {
    loop {
        let number = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        if number != 0 {
            return Ok(number);
        }
    }
}

fn refused(operation: &str, path: &Path, error: &io::Error) -> OpenError {
    let mut message = format!("cannot {operation} {}: {error}", path.display());
    if error.kind() == ErrorKind::PermissionDenied {
        let user = geteuid().as_raw();
        message += &format!(
            "; this process runs as user {user}, and must run as the owner of the data directory ({})",
            DATA_DIR.name
        );
    }
    OpenError::new(Fatal::Failed, message)
}

fn corrupt(message: String) -> OpenError {
    OpenError::new(Fatal::Corruption, message)
}
