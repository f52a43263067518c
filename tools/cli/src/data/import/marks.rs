//! The deletion marks of archives. A new cluster remembers no deletions, so only these marks keep a
//! backup from bringing deleted sessions back.

use std::collections::HashSet;
use std::sync::OnceLock;

use model::life::Life;
use net::MarkedLife;

use super::Target;
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::export_format::GivenArchive;

/// The marks of the command's archive and of the server's, read when they are first needed.
#[derive(Debug)]
pub(crate) struct Marks<'a> {
    given: Option<&'a GivenArchive>,
    /// Whether the sessions come from `given`, which offers no marked life.
    is_source: bool,
    lives: OnceLock<Result<HashSet<MarkedLife>, Failure>>,
}

impl<'a> Marks<'a> {
    pub(crate) fn of_import(given: Option<&'a GivenArchive>) -> Marks<'a> {
        Marks { given, is_source: false, lives: OnceLock::new() }
    }

    pub(crate) fn of_restore(source: &'a GivenArchive) -> Marks<'a> {
        Marks { given: Some(source), is_source: true, lives: OnceLock::new() }
    }

    /// # Errors
    /// If the server takes no requests.
    pub(super) fn has(&self, target: &Target, life: &MarkedLife) -> Result<bool, Failure> {
        let lives = self.lives.get_or_init(|| self.read(target));
        Ok(lives.as_ref().map_err(Failure::clone)?.contains(life))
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
    fn read(&self, target: &Target) -> Result<HashSet<MarkedLife>, Failure> {
        let unread = |place: &str, why: &str| {
            output::note(&format!(
                "cannot read the deletion marks of the archive ({place}), so deleted sessions may \
                 return: {why}"
            ));
        };
        let mut lives = HashSet::new();
        if let Some(given) = self.given.filter(|_| !self.is_source) {
            match given.browser.all_deletions() {
                Ok(marks) => lives.extend(marks.iter().map(|mark| MarkedLife::of(&mark.life))),
                Err(why) => unread(&given.place, &why),
            }
        }
        let other = target.archive()?.filter(|own| !self.given.is_some_and(|given| own.is(given)));
        if let Some(other) = other
            && target.is_upgraded()?
        {
            match target.marked_lives() {
                Ok(marked) => lives.extend(marked),
                Err(why) => unread(&other.place, &why.to_string()),
            }
        }
        Ok(lives)
    }
}
