//! Runs whose ends the sources lack. A command ends them last: a later file may continue them, and
//! no event can follow a run's end in its place.

use std::collections::BTreeMap;

use archive::Browser;
use model::history::{CutRun, RestoreStep};
use model::ids::Micros;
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
    pub(super) fn add(&mut self, created_at: Micros, cut: CutRun) {
        let life = Life { session: cut.session.clone(), created_at };
        if self.0.get(&life).is_none_or(|known| known.last_seq < cut.last_seq) {
            self.0.insert(life, cut);
        }
    }

    /// Adds those of another sender, which has other sessions.
    pub(crate) fn append(&mut self, mut other: CutRuns) {
        self.0.append(&mut other.0);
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
                    target.end_run(life.created_at, step)?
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
