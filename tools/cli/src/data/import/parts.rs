//! Turns the lines of an export into parts of sessions, and checks them on the way. A damaged
//! line costs only its session: the lines up to the next session are skipped.

use std::collections::VecDeque;

use model::ids::{Seq, SessionId};
use model::intent::Restrictions;

use super::other_forms::WAY_OUT;
use super::{Part, Restrict, Splitter};
use crate::base::failure::Failure;
use crate::data::export_format::{End, Export, FORMAT, Line, Proof, SessionLine, reordered};

/// The beginning of the first line, as `export` writes it.
const OWN_BEGIN: &str = "{\"export\":{\"format\":1";

/// The parts of the sessions read so far.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    /// Those of an export that has just begun.
    restrictions: Option<Restrictions>,
    ready: VecDeque<Part>,
    damaged: Vec<Damaged>,
    current: Option<Current>,
    sum: End,
    has_begun: bool,
    has_ended: bool,
    lacks_damaged: bool,
    /// Whether the lines up to the next session belong to a damaged one.
    is_skipping: bool,
    /// Whether a session was skipped, so that the totals cannot match.
    has_skipped: bool,
    /// Whether another program has rewritten some lines.
    is_rewritten: bool,
    lacks_digests: bool,
}

/// A session whose remaining lines are skipped.
#[derive(Debug)]
pub(crate) struct Damaged {
    /// `None` if the damage hides it.
    pub(crate) session: Option<SessionId>,
    pub(crate) why: String,
}

/// The session whose events are being read.
#[derive(Debug)]
struct Current {
    splitter: Splitter,
    /// The digests of its events.
    proof: Proof,
}

impl Parts {
    /// Hands over what the lines so far have yielded, and returns the damaged sessions among them.
    ///
    /// # Errors
    /// If `restrict` or `give` fails.
    pub(crate) fn pass_on(
        &mut self,
        restrict: &Restrict<'_>,
        give: &mut (impl FnMut(Part) -> Result<(), Failure> + ?Sized),
    ) -> Result<Vec<Damaged>, Failure> {
        self.restrictions.take().map_or(Ok(()), restrict)?;
        self.ready.drain(..).try_for_each(give)?;
        Ok(std::mem::take(&mut self.damaged))
    }

    /// Gives up the present session at a damaged line.
    pub(super) fn skip(&mut self, why: String) {
        let session = self.current.take().map(|it| it.splitter.state().rest.session.clone());
        self.skip_session(session, why);
    }

    fn skip_session(&mut self, session: Option<SessionId>, why: String) {
        (self.has_skipped, self.is_skipping) = (true, true);
        self.damaged.push(Damaged { session, why });
    }

    /// Whether the last line lies between the first and the last one of an export.
    pub(super) fn is_within_export(&self) -> bool {
        self.has_begun && !self.has_ended
    }

    /// Reads a line.
    ///
    /// # Errors
    /// If the input is no export, or not a whole one.
    pub(crate) fn line(&mut self, text: &str) -> Result<(), String> {
        let has_session = self.current.is_some();
        if has_session {
            match self.event(text) {
                Ok(()) => return Ok(()),
                // If events are missing, the line begins the next session.
                Err(why) => self.skip(why),
            }
        }
        let line = match serde_json::from_str(text) {
            Ok(line) => line,
            Err(_) if has_session || (self.is_skipping && reordered(text).is_ok()) => return Ok(()),
            Err(error) if self.is_within_export() => {
                let session = leading_id(text);
                let whose = session.as_ref().map(|id| format!("session {id}: "));
                let whose = whose.unwrap_or_default();
                self.skip_session(
                    session,
                    format!("{whose}it is not a line of an export: {error}"),
                );
                return Ok(());
            }
            Err(error) => {
                // Other programs' files may begin with the names of an export too.
                let way_out = if self.has_begun { String::new() } else { format!("; {WAY_OUT}") };
                return Err(format!("it is not a line of an export: {error}{way_out}"));
            }
        };
        self.is_skipping = false;
        match line {
            Line::Export(Export { format: FORMAT, restrictions })
                if self.has_begun == self.has_ended =>
            {
                // Several exports may follow each other.
                (self.sum, self.has_begun, self.has_ended) = (End::default(), true, false);
                self.has_skipped = false;
                self.is_rewritten |= !text.starts_with(OWN_BEGIN);
                let restrictions =
                    restrictions.as_ref().map_or(Some(Restrictions::default()), |raw| {
                        Restrictions::from_json(raw.as_json())
                    });
                self.restrictions = Some(restrictions.ok_or("`restrictions` is malformed")?);
            }
            Line::Export(Export { format, .. }) if format != FORMAT => {
                return Err(format!("unknown format {format}; this program reads format {FORMAT}"));
            }
            Line::Session(line) if self.is_within_export() => {
                let id = line.id.clone();
                if let Err(why) = self.begin(*line) {
                    let why = format!("session {id}: {why}");
                    self.skip_session(SessionId::new(id), why);
                }
            }
            Line::End(end)
                if self.has_begun
                    && (self.has_skipped || End { damaged: 0, ..end } == self.sum) =>
            {
                self.has_ended = true;
                self.lacks_damaged |= 0 < end.damaged;
            }
            Line::End(_) => return Err("sessions or events before it are missing".to_owned()),
            Line::Export(_) | Line::Session(_) => {
                return Err("an export begins with its format and ends with its totals".to_owned());
            }
        }
        Ok(())
    }

    fn begin(&mut self, mut line: SessionLine) -> Result<(), String> {
        let proof = line.proof()?;
        self.lacks_digests |= !proof.goes_on() && 0 < line.last_seq;
        let state = line.into_state()?;
        state.rest.check()?;
        // Without digests, any event may have been edited since an earlier import.
        let unchanged = if proof.goes_on() { state.last_seq() } else { Seq(0) };
        let splitter = Splitter::new(state).unchanged_up_to(unchanged);
        self.current = Some(Current { splitter, proof });
        self.sum.sessions += 1;
        self.finish_if_whole();
        Ok(())
    }

    fn event(&mut self, text: &str) -> Result<(), String> {
        let current = self.current.as_mut().expect("a session precedes its events");
        let next = current.splitter.next();
        let must_be = || format!("expected event {next} of session {}", current.name());
        let start = format!("{{\"seq\":{next},\"type\":");
        let (event, at) = reordered(text).map_err(|what| format!("{}; {what}", must_be()))?;
        if !event.starts_with(&start) {
            return Err(must_be());
        }
        self.is_rewritten |= event != text;
        // Only verified events are sent, so a part ends where a digest ends.
        let may_cut = !current.proof.is_open();
        let begins_piece = current.proof.goes_on() && current.splitter.has_events();
        let compared = current.proof.add(next, text, &event);
        compared.map_err(|what| format!("session {}: {what}", current.name()))?;
        if may_cut && (begins_piece || current.splitter.is_full(event.len())) {
            self.ready.push_back(current.splitter.cut());
        }
        current.splitter.add(&event, at);
        self.sum.events += 1;
        self.finish_if_whole();
        Ok(())
    }

    /// Called at the end of the input.
    ///
    /// # Errors
    /// If something is missing.
    pub(super) fn end(&self) -> Result<(), String> {
        if !self.has_begun {
            return Err("it is empty, so nothing was imported from it".into());
        }
        if !self.has_ended {
            return Err("the export is truncated; the sessions before the end were imported".into());
        }
        if self.lacks_damaged {
            return Err("the export lacks damaged sessions or events; the rest was imported".into());
        }
        Ok(())
    }

    /// Whether a program may have changed the export without being detected.
    pub(super) fn is_unproven(&self) -> bool {
        self.is_rewritten && self.lacks_digests
    }

    fn finish_if_whole(&mut self) {
        if let Some(current) = self.current.take_if(|current| current.is_whole()) {
            self.ready.extend(current.splitter.finish());
        }
    }
}

/// The id at the beginning of a session's line, whatever follows it.
fn leading_id(text: &str) -> Option<SessionId> {
    let rest = text.strip_prefix("{\"session\":{\"id\":")?;
    let id = serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?.ok()?;
    SessionId::new(id)
}

impl Current {
    fn name(&self) -> &str {
        self.splitter.state().rest.session.as_str()
    }

    fn is_whole(&self) -> bool {
        self.splitter.next() == self.splitter.state().rest.first
    }
}
