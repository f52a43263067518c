//! Reads the sessions to restore from the archive, in batches.

use std::sync::mpsc::SyncSender;

use archive::Attachment;
use model::ending::NumberedLife;
use model::fork::is_keeper;
use model::history::RESTORE_JOURNALS;
use model::ids::SessionId;
use model::intent::RESTRICTION_COPIES;
use net::IMPORT_BATCH_SESSIONS_MAX;

use super::Restoring;
use super::subscriptions::Subscriptions;
use crate::base::failure::Failure;
use crate::base::{output, parallel};
use crate::data::import::Sender;

/// What the reader has found beside the sessions.
#[derive(Debug, Default)]
pub(crate) struct Listed {
    /// Keepers, and the journals of restores.
    pub(super) leftovers: Vec<NumberedLife>,
    pub(super) subscriptions: Subscriptions,
    /// Sessions and packs whose descriptions cannot be read.
    pub(crate) damaged: Vec<String>,
    /// Why a named session is not there.
    missing: Vec<String>,
}

impl Listed {
    /// # Errors
    /// If a session was not found.
    pub(super) fn complete(&self) -> Result<(), Failure> {
        if self.missing.is_empty() { Ok(()) } else { Err(Failure::failed(self.missing.join("; "))) }
    }
}

impl Restoring<'_> {
    /// Reads the named sessions, or all. Ends early if the queue closes.
    pub(super) fn read(
        &self,
        named: Option<Vec<SessionId>>,
        queue: &SyncSender<Vec<Attachment>>,
    ) -> (Listed, Sender<'_>) {
        let (mut listed, mut sender) = (Listed::default(), self.sender());
        let read = match named {
            Some(named) => self.read_named(named, queue, &mut listed, &mut sender),
            None => self.read_all(queue, &mut listed),
        };
        if let Err(failure) = read {
            self.target.fail(failure);
        }
        (listed, sender)
    }

    fn read_all(
        &self,
        queue: &SyncSender<Vec<Attachment>>,
        listed: &mut Listed,
    ) -> Result<(), Failure> {
        let mut after = None;
        loop {
            let page =
                self.source.browser.attachments(after.as_deref()).map_err(Failure::failed)?;
            page.damaged.iter().for_each(|text| output::note(text));
            listed.damaged.extend(page.damaged);
            // The archive has each fork whole, so a restore needs no keeper.
            let is_leftover = |id: &str| is_keeper(id) || id.starts_with(RESTORE_JOURNALS);
            let (leftovers, mut sessions): (Vec<_>, Vec<_>) =
                page.sessions.into_iter().partition(|it| is_leftover(it.row.id.as_str()));
            let life =
                |it: &Attachment| NumberedLife::of(&it.row, 0).with_generation(it.generation);
            listed.leftovers.extend(leftovers.iter().map(life));
            // The restore has begun with these.
            sessions.retain(|it| !it.row.id.as_str().starts_with(RESTRICTION_COPIES));
            sessions.retain(|it| !listed.subscriptions.take(&it.row));
            after = page.next;
            if !enqueue(sessions, queue) || after.is_none() {
                return Ok(());
            }
        }
    }

    fn read_named(
        &self,
        mut named: Vec<SessionId>,
        queue: &SyncSender<Vec<Attachment>>,
        listed: &mut Listed,
        sender: &mut Sender<'_>,
    ) -> Result<(), Failure> {
        let browser = &self.source.browser;
        named.sort_unstable();
        named.dedup();
        for ids in named.chunks(IMPORT_BATCH_SESSIONS_MAX) {
            let mut sessions = Vec::new();
            for (id, found) in ids.iter().zip(parallel::map(ids, |id| browser.attachment(id))) {
                match found {
                    Ok(Some(session)) if !is_keeper(id.as_str()) => sessions.push(session),
                    Ok(_) => self.note_missing(id, listed, sender)?,
                    Err(error) => listed.damaged.push(self.note_damaged(id, &error.to_string())?),
                }
            }
            if !enqueue(sessions, queue) {
                break;
            }
        }
        Ok(())
    }

    fn note_missing(
        &self,
        id: &SessionId,
        listed: &mut Listed,
        sender: &mut Sender<'_>,
    ) -> Result<(), Failure> {
        let marks = self.source.browser.deletions(id).map_err(Failure::failed)?;
        match marks.iter().map(|mark| mark.deleted_at).max() {
            None => listed.missing.push(format!("the archive has no session {id}")),
            Some(at) if self.target.takes_deleted => listed.missing.push(format!(
                "the archive has no session {id}: it was deleted at {at}; use a backup, or a copy \
                 of the archive from before that time"
            )),
            Some(at) => {
                output::note(&format!("session {id} was not restored: it was deleted at {at}"));
                sender.count_over();
            }
        }
        Ok(())
    }
}

/// Returns false if the queue is closed.
fn enqueue(sessions: Vec<Attachment>, queue: &SyncSender<Vec<Attachment>>) -> bool {
    let mut sessions = sessions.into_iter().peekable();
    while sessions.peek().is_some() {
        if queue.send(sessions.by_ref().take(IMPORT_BATCH_SESSIONS_MAX).collect()).is_err() {
            return false;
        }
    }
    true
}
