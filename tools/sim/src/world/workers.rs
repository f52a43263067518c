//! Workers in the world, and what they have found.

use histories::verdict::Kind;

use crate::clients::worker::FIRST;
use crate::machines::node::Caller;
use crate::world::World;
use crate::world::event::Event;

impl World {
    /// Handles an event of a worker. Returns any other event.
    pub(crate) fn worker_event(&mut self, event: Event) -> Option<Event> {
        let client = match &event {
            Event::Wake { client }
            | Event::Answer(Caller { client, .. }, _)
            | Event::CutOff(Caller { client, .. }) => *client,
            _ => return Some(event),
        };
        let place = client.checked_sub(FIRST).filter(|place| *place < self.workers.len());
        let Some(place) = place else { return Some(event) };
        let worker = &mut self.workers[place];
        let moves = match event {
            Event::Answer(Caller { number, .. }, reply) => {
                worker.answer(number, reply, &mut self.ground)
            }
            Event::CutOff(Caller { number, .. }) => worker.cut_off(number),
            _ => worker.wake(&self.ground),
        };
        self.carry_out(client, moves);
        None
    }

    /// Reports what the workers have found.
    pub(crate) fn audit_runs(&mut self) {
        for worker in &mut self.workers {
            for text in worker.wrong.drain(..) {
                self.findings.add(Kind::RunsMixed, text);
            }
        }
    }
}
