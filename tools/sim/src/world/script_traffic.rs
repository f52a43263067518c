//! Runs the scripted clients in the world, and repeats their last reads in the audit.

use histories::verdict::Kind;
use model::api::Reply;
use model::context::ContextReply;
use model::ids::Seq;
use model::request::Request;

use crate::base::count::Reached;
use crate::base::queue::{MILLI, SECOND};
use crate::clients::scripts::{Script, UNANSWERED};
use crate::machines::node::Caller;
use crate::world::World;
use crate::world::event::Event;

/// The number of the first of these clients, far above those of the others.
const FIRST: usize = 1 << 37;
/// Microseconds within which a replica must respond to the audit.
const AUDIT: u64 = 20 * SECOND;

impl World {
    pub(crate) fn start_scripts(&mut self) {
        for place in 0..self.scripts.len() {
            self.queue.plan(self.now() + SECOND, Event::Wake { client: FIRST + place });
        }
    }

    /// Handles an event of a script. Returns any other event.
    pub(crate) fn script_event(&mut self, event: Event) -> Option<Event> {
        let client = match &event {
            Event::Wake { client }
            | Event::Answer(Caller { client, .. }, _)
            | Event::CutOff(Caller { client, .. }) => *client,
            _ => return Some(event),
        };
        let script = client.checked_sub(FIRST).and_then(|place| self.scripts.get_mut(place));
        let Some(script) = script else { return Some(event) };
        let moves = match event {
            Event::Answer(caller, _) | Event::CutOff(caller) if caller.number == UNANSWERED => {
                Ok(Vec::new())
            }
            Event::Answer(_, reply) => script.receive(Some(reply), &mut self.ground),
            Event::CutOff(_) => script.receive(None, &mut self.ground),
            _ if script.has_request() => Ok(script.send(&self.ground)),
            _ => script.resume(&mut self.ground),
        };
        match moves {
            Ok(moves) => self.carry_out(client, moves),
            Err(text) => self.findings.add(script.kind, format!("{text:.600}")),
        }
        None
    }

    /// Repeats the last reads of the scripts at every replica. Each must respond the same.
    pub(crate) fn audit_scripts(&mut self) {
        let reads = self.scripts.iter().flat_map(Script::take_last_reads);
        for (request, wanted) in reads.collect::<Vec<_>>() {
            let session = request.session().expect("scripts read sessions");
            for tag in self.wanted(self.group_of(session.as_str())) {
                let node = self.place_of(tag).expect("a node of the cluster");
                self.compare_replica(node, &request, &wanted);
            }
        }
    }

    fn compare_replica(&mut self, node: usize, request: &Request, wanted: &Reply) {
        let bound = self.now() + AUDIT;
        let found = loop {
            match self.ask_one(node, request.clone()) {
                None | Some(Reply::Refused(_) | Reply::NotLeader { .. }) if self.now() < bound => {
                    self.run_until(self.now() + 50 * MILLI);
                }
                found => break found,
            }
        };
        self.counters.reach(Reached::ReplicaCompared);
        if found.clone().map(without_progress) != Some(without_progress(wanted.clone())) {
            let (found, wanted) = (format!("{found:?}"), format!("{wanted:?}"));
            let text = format!("{request:?}: {wanted:.400} and, at node {node}, {found:.400}");
            self.findings.add(Kind::StateDiffers, text);
        }
    }
}

/// A response without what the archiver changes between two reads.
fn without_progress(mut reply: Reply) -> Reply {
    if let Reply::Context(context) = &mut reply
        && let ContextReply::Record(record) = &mut **context
    {
        record.archived_seq = Seq(0);
    }
    reply
}
