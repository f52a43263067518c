//! A backup or an old data directory as a source of `restore`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use model::ids::Micros;
use model::intent::is_private;
use node::storage::offline::OfflineDir;
use serde::Deserialize;

use super::erasures::Erasure;
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;
use crate::client::redact::Receipt;
use crate::data::backup::series;
use crate::data::erased::redaction_line;
use crate::data::export;
use crate::data::export_format::GivenArchive;
use crate::data::import::{self, Marks, Parts, Sent, Target};
use crate::data::losses::Losses;
use crate::data::repeat::Deletion;

#[derive(Debug)]
pub(super) struct Source {
    /// Its path and its node, since each node may have a directory at that path.
    pub(super) name: String,
    dir: OfflineDir,
    /// The time of its newest event, change or deletion.
    changed_at: Micros,
    subscriptions: u64,
}

impl Source {
    /// Opens the directories, and adds their erasures to `erasures`. Returns the newest first,
    /// since the first source wins where two contradict each other.
    pub(super) fn open_all(
        given: &[PathBuf],
        erasures: &mut Vec<Erasure>,
    ) -> Result<Vec<Source>, Failure> {
        let mut paths = BTreeSet::new();
        for path in given {
            let unreadable =
                |error| Failure::configuration(format!("cannot read {}: {error}", path.display()));
            let path = fs::canonicalize(path).map_err(unreadable)?;
            match series::newest(&path)? {
                copies if copies.is_empty() => _ = paths.insert(path),
                copies => paths.extend(copies),
            }
        }
        let opened = paths.iter().map(|path| Source::open(path));
        let mut sources = opened.collect::<Result<Vec<_>, _>>()?;
        sources.iter_mut().try_for_each(|source| source.survey(erasures))?;
        sources.sort_by_key(|source| Reverse(source.changed_at));
        Ok(sources)
    }

    fn open(path: &Path) -> Result<Source, Failure> {
        let dir = OfflineDir::open(path)?;
        let name = format!("{} (node {})", path.display(), dir.manifest().node);
        Ok(Source { name, dir, changed_at: Micros(0), subscriptions: 0 })
    }

    /// The import names the damage that this skips.
    fn survey(&mut self, erasures: &mut Vec<Erasure>) -> Result<(), Failure> {
        output::note(&format!("reading the deletions and redactions of {}", self.name));
        let progress = Progress::new("restore");
        Losses::default().read(&self.dir, |_, _, sessions| {
            for session in sessions.iter() {
                self.changed_at = self.changed_at.max(session.changed_at());
                self.subscriptions += u64::from(net::is_subscription(session.id));
                let receipt = redaction_line(&session).map(Receipt::deserialize);
                erasures.extend(receipt.map(|it| Erasure::Redaction(it.expect("it is a receipt"))));
                progress.add(1, 0);
            }
            for stored in sessions.all_deletions() {
                let deletion = &stored.deletion;
                if is_private(deletion.session.as_str()) {
                    continue;
                }
                self.changed_at = self.changed_at.max(deletion.deleted_at);
                erasures.push(if stored.is_undone {
                    let id = deletion.session.as_str().to_owned();
                    Erasure::Undone { id, deleted_at: deletion.deleted_at }
                } else {
                    let generation = Some(stored.generation);
                    Erasure::Deletion { line: Deletion::of(deletion), generation }
                });
            }
            Ok(())
        })
    }

    /// Does what `export | import` does, but leaves the runs open. Also returns the damage whose
    /// extent is unknown.
    pub(super) fn import(
        &self,
        target: &Target,
        marks: &Marks<'_>,
        archive: Option<&GivenArchive>,
    ) -> Result<(Sent, Vec<String>), Failure> {
        let restrict = |restrictions| import::restrict(target, archive, restrictions);
        let (mut parts, mut refused) = (Parts::default(), Vec::new());
        let (mut sent, exported) =
            import::send(target, marks, &Progress::new("restore"), |give| {
                export::write(&self.dir, archive, Vec::new(), None, &mut |line: &str| {
                    parts.line(line).map_err(Failure::failed)?;
                    for damaged in parts.pass_on(&restrict, &mut *give)? {
                        output::note(&format!("{}; the session was not restored", damaged.why));
                        refused.push(damaged);
                    }
                    Ok(())
                })
            })?;
        let exported = exported?;

        // The export has named the sessions that it has truncated.
        let named: BTreeSet<&str> = exported.shortfalls.iter().map(|it| it.id.as_str()).collect();
        refused.retain(|it| it.session.as_ref().is_none_or(|id| !named.contains(id.as_str())));
        let mut damage = exported.losses.places;
        damage.extend(refused.into_iter().map(|it| format!("{}: {}", self.name, it.why)));
        sent.shortfalls.extend(exported.shortfalls);
        if archive.is_none() && self.subscriptions > 0 {
            output::note(&format!(
                "{} has {} subscriptions, which only an archive restores; create them again",
                self.name, self.subscriptions
            ));
        }
        Ok((sent, damage))
    }
}
