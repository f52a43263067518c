//! The archiver's steps in a deletion or a redaction.

use std::time::Duration;

use model::archived::EraseStep;
use model::ending::NumberedLife;
use model::redaction::{Redaction, TextStep};

use super::Worker;
use crate::archiver::backend::Backend;
use crate::archiver::clock::Clock;
use crate::archiver::status::ArchiveOperation;
use crate::erasure::{deletion_steps, redaction_steps};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::Redactions;

impl<S: Backend, C: Clock> Worker<S, C> {
    /// Refuses all later writes of a deleted session, after those that have begun, and then takes a
    /// step of its deletion.
    pub(super) async fn delete(
        &self,
        incarnation: &NumberedLife,
        what: &EraseStep,
    ) -> ArchiveResult<()> {
        let asked = self.clock.now();
        let _turn = self.turn(incarnation.session()).read().await;
        if self.deleted.lock().add(incarnation, self.clock.now()) || *what == EraseStep::Writes {
            drop(self.packing.write().await);
            self.cache(incarnation).forget(incarnation);
            self.board.dismiss(incarnation);
        }
        let Some(archive) = what.archive() else { return Ok(()) };
        self.check_archive(Some(archive)).await?;
        if let EraseStep::All { waited_micros, deleted_at: Some(_), .. } = *what {
            // This node may not know yet that another one writes packs.
            let moment = asked.saturating_sub(Duration::from_micros(waited_micros));
            if !self.are_packs_gone(moment).await? {
                return Err(ArchiveError::PacksRemain("the session"));
            }
        }
        self.change(async |_| {
            deletion_steps::erase_step(&*self.store, incarnation, what.clone()).await
        })
        .await
    }

    async fn are_packs_gone(&self, moment: Duration) -> ArchiveResult<bool> {
        let are_gone = async |_| {
            let Some(parts) = self.store.parts() else { return Ok(true) };
            let mut packs = self.packs.lock().await;
            packs.are_gone(parts.bucket(), moment, self.settings.check_pause).await
        };
        self.attempts(ArchiveOperation::Read, are_gone).await
    }

    /// Keeps the text out of later writes and of the cache, after the writes that have begun, and
    /// then takes a step in the archive.
    pub(super) async fn redact(
        &self,
        incarnation: &NumberedLife,
        redactions: &[Redaction],
        step: TextStep,
    ) -> ArchiveResult<()> {
        let asked = self.clock.now();
        let _turn = self.turn(incarnation.session()).write().await;
        redactions.iter().for_each(|it| self.redacted.lock().add(incarnation, *it, asked));
        let Some(archive) = step.archive() else {
            drop(self.packing.write().await);
            self.cache(incarnation).forget(incarnation);
            return Ok(());
        };
        self.check_archive(Some(archive)).await?;
        if let TextStep::All { waited_micros, .. } = step
            && !self
                .are_packs_gone(asked.saturating_sub(Duration::from_micros(waited_micros)))
                .await?
        {
            return Err(ArchiveError::PacksRemain("the text"));
        }
        let done = self
            .change(async |_| redaction_steps::redact(&*self.store, incarnation, redactions).await)
            .await;
        // A step compares no events, so it says nothing about a conflict.
        match &done {
            Ok(()) => self.board.accepts(incarnation),
            Err(error) => self.report_conflict(incarnation, Some(error)),
        }
        done
    }

    /// The redactions of an incarnation that this node has erased lately.
    pub(super) fn redactions(&self, incarnation: &NumberedLife) -> Redactions {
        self.redacted.lock().of(incarnation)
    }
}
