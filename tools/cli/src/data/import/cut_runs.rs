//! Runs whose ends the sources lack. A command ends them last: a later file may continue them, and
//! no event can follow a run's end in its place.

use std::collections::BTreeMap;

use archive::Browser;
use model::history::{CutRun, RestoreStep};
use model::ids::{Micros, SessionId};
use model::life::Life;

use super::Target;
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::operate::ops::Imported;

/// The cut run of each session's longest history.
#[derive(Debug, Default)]
pub(crate) struct CutRuns(BTreeMap<Life, CutRun>);

impl CutRuns {
    pub(crate) fn add(&mut self, created_at: Micros, cut: CutRun) {
        let life = Life { session: cut.session.clone(), created_at };
        let (mut longer, shorter) = match self.0.remove(&life) {
            Some(known) if known.last_seq >= cut.last_seq => (known, Some(cut)),
            known => (cut, known),
        };
        // An archive without the session's record lacks this event.
        let on_lost = shorter.filter(|it| it.run == longer.run).and_then(|it| it.on_lost);
        longer.on_lost = longer.on_lost.take().or(on_lost);
        self.0.insert(life, longer);
    }

    pub(crate) fn append(&mut self, other: CutRuns) {
        other.into_runs().for_each(|(created_at, cut)| self.add(created_at, cut));
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&SessionId) -> bool) {
        self.0.retain(|life, _| is_kept(&life.session));
    }

    /// Each run, and when its session was created.
    pub(crate) fn into_runs(self) -> impl Iterator<Item = (Micros, CutRun)> {
        self.0.into_iter().map(|(life, cut)| (life.created_at, cut))
    }

    /// Has the server end each run as lost after `wait_seconds`, unless `archive` or the server's
    /// archive has later events. Returns how many runs end so.
    ///
    /// # Errors
    /// If the server takes no requests.
    pub(crate) fn end(
        self,
        target: &Target,
        archive: Option<&Browser>,
        wait_seconds: u32,
    ) -> Result<u64, Failure> {
        let mut ended = 0;
        for (life, cut) in self.0 {
            let outcome = match archive.map(|browser| browser.last_seq(&life)) {
                Some(Err(why)) => Err(format!("the archive cannot be read: {why}")),
                Some(Ok(last)) if cut.last_seq < last => {
                    Err("the archive has later events: run `archive restore`".to_owned())
                }
                Some(Ok(_)) | None => {
                    let step = RestoreStep::EndRun(CutRun { wait_seconds, ..cut });
                    target.end_run(life.created_at, step)?.map_err(|refused| refused.why)
                }
            };
            match outcome {
                Ok(imported) => ended += u64::from(imported == Imported::New),
                Err(why) => {
                    let text = format!("the last run of session {} was not ended", life.session);
                    output::note(&escaped(&format!("{text}: {why}")));
                }
            }
        }
        Ok(ended)
    }
}
