//! The marks of archives. A new cluster remembers no deletions and no redactions, so only these
//! marks keep a backup from bringing deleted sessions and redacted text back.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::sync::OnceLock;

use archive::Redactions;
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::redaction::Redaction;
use net::{MarkedLife, MarkedRange};

use super::Target;
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::export_format::GivenArchive;

/// Decides about a life, with its generation, before its first part is sent.
pub(crate) trait Admission: Sync + fmt::Debug {
    /// # Errors
    /// If the server takes no requests.
    fn admits(&self, life: &Life, generation: u64) -> Result<bool, Failure>;
}

/// The marks of the command's archive and of the server's, read when they are first needed.
#[derive(Debug)]
pub(crate) struct Marks<'a> {
    given: Option<&'a GivenArchive>,
    /// Whether the sessions come from `given`, which offers no marked life.
    is_source: bool,
    /// Only `restore` has one.
    admission: Option<&'a dyn Admission>,
    lives: OnceLock<Result<Lives, Failure>>,
}

#[derive(Debug, Default)]
struct Lives {
    deleted: HashSet<MarkedLife>,
    redacted: BTreeMap<Life, Redactions>,
}

impl<'a> Marks<'a> {
    pub(crate) fn of_import(given: Option<&'a GivenArchive>) -> Marks<'a> {
        Marks { given, is_source: false, admission: None, lives: OnceLock::new() }
    }

    pub(crate) fn of_restore(source: &'a GivenArchive) -> Marks<'a> {
        Marks { given: Some(source), is_source: true, admission: None, lives: OnceLock::new() }
    }

    /// For `restore`, which also fails if it cannot read the marks of the given archive.
    pub(crate) fn with_admission(self, admission: &'a dyn Admission) -> Marks<'a> {
        Marks { admission: Some(admission), ..self }
    }

    /// See [`Admission::admits`].
    pub(super) fn admits(&self, life: &Life, generation: u64) -> Result<bool, Failure> {
        self.admission.map_or(Ok(true), |admission| admission.admits(life, generation))
    }

    /// # Errors
    /// If the server takes no requests.
    pub(super) fn has(&self, target: &Target, life: &MarkedLife) -> Result<bool, Failure> {
        Ok(self.lives(target)?.deleted.contains(life))
    }

    /// # Errors
    /// If the server takes no requests.
    pub(super) fn redactions(&self, target: &Target, life: &Life) -> Result<Redactions, Failure> {
        Ok(self.lives(target)?.redacted.get(life).cloned().unwrap_or_default())
    }

    fn lives(&self, target: &Target) -> Result<&Lives, Failure> {
        self.lives.get_or_init(|| self.read(target)).as_ref().map_err(Failure::clone)
    }

    /// The generation with which a marked life returns. If it has returned before, the archive has
    /// that generation.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub(super) fn next_generation(&self, life: &Life) -> Result<u64, Failure> {
        let given = self.given.filter(|_| !self.is_source);
        let archived = given.and_then(|given| given.browser.attachment(&life.session).ok()?);
        if let Some(archived) = archived.filter(|it| it.row.created_at == life.created_at) {
            return Ok(archived.generation);
        }
        let random = getrandom::u64();
        Ok(random.map_err(|error| Failure::failed(format!("no random number: {error}")))?.max(1))
    }

    /// An archive that is lost must not block the way back from a backup.
    fn read(&self, target: &Target) -> Result<Lives, Failure> {
        let unread = |place: &str, why: &str| {
            output::note(&format!(
                "cannot read the marks of the archive ({place}), so deleted sessions \
                 and redacted events may return: {why}"
            ));
        };
        let mut lives = Lives::default();
        if let Some(given) = self.given.filter(|_| !self.is_source) {
            let browser = &given.browser;
            match browser.all_deletions().and_then(|it| Ok((it, browser.all_redactions()?))) {
                Ok((deletions, redactions)) => {
                    lives
                        .deleted
                        .extend(deletions.iter().map(|mark| MarkedLife::of(&mark.incarnation)));
                    lives.redacted = Redactions::by_incarnation(redactions);
                }
                Err(why) if self.admission.is_some() => {
                    let text = format!("cannot read the marks of the archive ({})", given.place);
                    return Err(Failure::failed(format!("{text}: {why}")));
                }
                Err(why) => unread(&given.place, &why.to_string()),
            }
        }
        let other = target.archive()?.filter(|own| !self.given.is_some_and(|given| own.is(given)));
        if let Some(other) = other {
            match target.marked_lives().and_then(|it| Ok((it, target.marked_ranges()?))) {
                Ok((deleted, ranges)) => {
                    lives.deleted.extend(deleted);
                    ranges.into_iter().for_each(|range| lives.add(range));
                }
                Err(why) => unread(&other.place, &why.to_string()),
            }
        }
        Ok(lives)
    }
}

impl Lives {
    fn add(&mut self, MarkedRange { life, from, to, redacted_at }: MarkedRange) {
        let Some(session) = SessionId::new(life.session) else { return };
        let life = Life { session, created_at: Micros(life.created_at) };
        let redaction = Redaction { from: Seq(from), to: Seq(to), at: Micros(redacted_at) };
        self.redacted.entry(life).or_default().0.push(redaction);
    }
}
