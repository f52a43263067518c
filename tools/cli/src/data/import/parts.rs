//! Turns the lines of an export into parts of sessions, and checks them on the way.

use std::collections::VecDeque;

use model::ids::Seq;
use model::intent::Restrictions;

use super::other_forms::WAY_OUT;
use super::{Part, Splitter};
use crate::data::export_format::{End, Export, FORMAT, Line, Proof, reordered};

/// The beginning of the first line, as `export` writes it.
const OWN_BEGIN: &str = "{\"export\":{\"format\":1";

/// The parts of the sessions read so far.
#[derive(Debug, Default)]
pub(super) struct Parts {
    /// Those of an export that has just begun.
    pub(super) restrictions: Option<Restrictions>,
    ready: VecDeque<Part>,
    current: Option<Current>,
    sum: End,
    has_begun: bool,
    has_ended: bool,
    lacks_damaged: bool,
    /// Whether another program has rewritten some lines.
    is_rewritten: bool,
    lacks_digests: bool,
}

/// The session whose events are being read.
#[derive(Debug)]
struct Current {
    splitter: Splitter,
    /// The digests of its events.
    proof: Proof,
}

impl Parts {
    /// The next part to send.
    pub(super) fn take(&mut self) -> Option<Part> {
        self.ready.pop_front()
    }

    /// Reads a line.
    ///
    /// # Errors
    /// If the line is malformed or out of order.
    pub(super) fn line(&mut self, text: &str) -> Result<(), String> {
        if let Some(current) = &mut self.current {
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
            return Ok(());
        }
        let line = serde_json::from_str(text);
        // Other programs' files may begin with the names of an export too.
        let way_out = if self.has_begun { String::new() } else { format!("; {WAY_OUT}") };
        match line.map_err(|error| format!("it is not a line of an export: {error}{way_out}"))? {
            Line::Export(Export { format: FORMAT, restrictions })
                if self.has_begun == self.has_ended =>
            {
                // Several exports may follow each other.
                (self.sum, self.has_begun, self.has_ended) = (End::default(), true, false);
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
            Line::Session(mut line) if self.has_begun && !self.has_ended => {
                let proof = line.proof()?;
                self.lacks_digests |= !proof.goes_on() && 0 < line.last_seq;
                let state = line.into_state()?;
                let rest = &state.rest;
                rest.check().map_err(|what| format!("session {}: {what}", rest.session))?;
                // Without digests, any event may have been edited since an earlier import.
                let unchanged = if proof.goes_on() { state.last_seq() } else { Seq(0) };
                let splitter = Splitter::new(state).unchanged_up_to(unchanged);
                self.current = Some(Current { splitter, proof });
                self.sum.sessions += 1;
                self.finish_if_whole();
            }
            Line::End(end) if self.has_begun && End { damaged: 0, ..end } == self.sum => {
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

impl Current {
    fn name(&self) -> &str {
        self.splitter.state().rest.session.as_str()
    }

    fn is_whole(&self) -> bool {
        self.splitter.next() == self.splitter.state().rest.first
    }
}
